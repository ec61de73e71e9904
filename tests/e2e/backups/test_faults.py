"""A wrong key, an unreachable or full bucket and a killed daemon give errors and lose nothing."""

import random
import re
import sys
from concurrent.futures import ThreadPoolExecutor

import psutil
import pytest

from swarmpy.security.operator_keys import RECOVERY_KEY
from tests.e2e.cluster import Cluster, until
from tests.e2e.s3_server import s3_server

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600)]

WAIT_S = 120
STACK = """
services:
  app: {image: swarmpy/hello:1, stop_grace_period: 1s, volumes: ["data:/data"]}
volumes:
  data: {}
"""


def test_a_restore_survives_faults_of_the_bucket_and_the_daemon(make_hosts, tmp_path):
    [host] = hosts = make_hosts(1)
    cluster = Cluster(hosts)
    (tmp_path / "stack.yaml").write_text(STACK)
    (tmp_path / "password").write_text("repository password")

    def in_task(line):
        argv = ("task", "exec", "shop_app.1", "sh", "-c", line)
        return cluster.swarmpy(host, *argv, check=False).stdout

    def refused(*argv, stdin=""):
        result = cluster.swarmpy(host, *argv, check=False, stdin=stdin, timeout_s=300)
        assert result.returncode, result.stdout
        return result.stderr

    def volume():
        return cluster.json(host, "volume", "inspect", "shop_data")["volume"]

    with s3_server(tmp_path, for_hosts=True) as s3:
        location, credentials = s3.location(), ("--env-file", str(s3.env_file))
        cluster.init(host)
        cluster.swarmpy(host, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "shop")
        add = ("add", "main", location, "--password-file", str(tmp_path / "password"))
        added = cluster.swarmpy(host, "repository", *add, *credentials)
        key = re.search(r"SWMBAK-\S+", added.stdout).group()
        saved = in_task("head -c 150000000 /dev/urandom >/data/file; md5sum /data/*")
        assert "/data/file" in saved
        cluster.swarmpy(host, "volume", "backup", "shop_data")
        in_task("echo later >/data/later")

        # A restore only reads, so it also works from a full bucket.
        s3.set_full()
        start = "from swarmpy import SyncClient; import sys; SyncClient.connect(sys.argv[1])"
        start += ".restore_snapshot('shop_data', force=True, wait=False)"
        host.exec(sys.executable, "-c", start, f"unix://{cluster.state_dir(host)}/swarmpy.sock")
        staged = "data/volumes/*/_data/tree/file"
        until(lambda: any(host.root.glob(staged)), WAIT_S, "the download has begun")
        cluster.kill_node(host)
        assert (host.root / "data/volumes/shop_data/_data/later").exists()
        cluster.start_node(host)
        until(lambda: in_task("md5sum /data/*") == saved, WAIT_S, "the restore has finished")
        assert not volume()["last_restore"].get("error")

        in_task("echo later >/data/later")
        other_key = RECOVERY_KEY.format(RECOVERY_KEY.create(random.Random(1)))
        elsewhere = tmp_path / "state"
        restore = ("restore", "--repository", location, *credentials, "--state-dir", str(elsewhere))
        ports = ("--cluster-port", "3377", "--api-port", "3378", "--gossip-port", "3379")
        restore += (*ports, "--advertise-addr", host.address)
        cluster.kill_node(host)
        assert "recovery key" in refused(*restore, stdin=other_key)
        s3.stop()
        assert location in refused(*restore, stdin=key)
        assert not elsewhere.exists()
        cluster.start_node(host)
        until(lambda: in_task("cat /data/later") == "later\n", WAIT_S, "the node runs")
        assert location in refused("volume", "restore", "shop_data", "--force")
        assert in_task("cat /data/later") == "later\n"


def test_failed_backups_leave_the_last_good_one(make_hosts, tmp_path):
    [host] = hosts = make_hosts(1)
    cluster, backup = Cluster(hosts), ("volume", "backup", "shop_data")
    (tmp_path / "stack.yaml").write_text(STACK)
    (tmp_path / "password").write_text("repository password")

    def run(*argv):
        return cluster.swarmpy(host, *argv, check=False, timeout_s=300)

    def write(megabytes):
        line = f"head -c {megabytes}000000 /dev/urandom >/data/file"
        cluster.swarmpy(host, "task", "exec", "shop_app.1", "sh", "-c", line)

    def snapshot_ids():
        return [row["id"] for row in cluster.json(host, "volume", "snapshots", "shop_data")]

    def is_uploading():
        lines = (one.info["cmdline"] or [""] for one in psutil.process_iter(["cmdline"]))
        return any(line[0].endswith("restic") and "backup" in line for line in lines)

    with s3_server(tmp_path, for_hosts=True) as s3:
        location = s3.location()
        cluster.init(host)
        cluster.swarmpy(host, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "shop")
        flags = ("--password-file", str(tmp_path / "password"), "--env-file", str(s3.env_file))
        cluster.swarmpy(host, "repository", "add", "main", location, *flags, "--state-schedule=off")
        write(1)
        cluster.swarmpy(host, *backup)
        good = snapshot_ids()

        write(150)
        with ThreadPoolExecutor() as pool:
            killed = pool.submit(run, *backup)
            until(is_uploading, WAIT_S, "the upload has begun")
            cluster.kill_node(host)
        assert killed.result().returncode
        cluster.start_node(host)
        ready = ("task", "exec", "shop_app.1", "true")
        until(lambda: run(*ready).returncode == 0, WAIT_S, "the node runs")
        assert snapshot_ids() == good

        write(1)
        s3.set_full()
        full = run(*backup)
        print(full.stderr)
        assert (full.returncode != 0, location in full.stderr) == (True, True)
        s3.set_full(is_full=False)
        assert snapshot_ids() == good

        cluster.swarmpy(host, *backup)
        cluster.swarmpy(host, "repository", "check", "--read-data", timeout_s=300)
        assert len(snapshot_ids()) == 2
        s3.stop()
        assert "the storage is unreachable" in run(*backup).stderr
