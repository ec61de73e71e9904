"""A trial restore and production both write to a bucket, and a real restore has to choose."""

import re

import pytest

from tests.e2e.backups.test_lost_hosts import PASSWORD, WAIT_S
from tests.e2e.cluster import Cluster, until
from tests.e2e.s3_server import s3_server

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600)]

STACK = """
services:
  db: {image: "swarmpy/hello:1", volumes: ["data:/data"]}
volumes:
  data: {x-swarmpy: {backup: {schedule: "@daily"}}}
"""


def test_a_restore_after_a_trial_asks_and_returns_the_chosen_history(make_hosts, tmp_path):
    production, spare, new = hosts = make_hosts(3)
    cluster = Cluster(hosts)
    for name, text in {"stack.yaml": STACK, "password": PASSWORD}.items():
        (tmp_path / name).write_text(text)

    def shell(host, script):
        argv = ("task", "exec", "shop_db.1", "--", "/bin/busybox", "sh", "-c", script)
        return cluster.swarmpy(host, *argv, check=False).stdout.strip()

    def save(host, text):
        until(lambda: shell(host, f"echo {text} | tee /data/log") == text, WAIT_S, "a write")
        cluster.swarmpy(host, "volume", "backup", "shop_data")

    def has_state(host):
        [row] = cluster.json(host, "repository", "ls")
        return (row.get("state_backup") or {}).get("snapshot_id")

    with s3_server(tmp_path, for_hosts=True) as s3:
        source = (s3.location(), "--env-file", str(s3.env_file))

        def restore(host, *flags, check=True):
            argv = ("restore", "--repository", *source, *flags, *cluster._flags(host))
            return cluster.swarmpy(host, *argv, stdin=key, check=check)

        cluster.init(production)
        cluster.swarmpy(production, "image", "push", "--namespace", "shop", "swarmpy/hello:1")
        cluster.swarmpy(production, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "shop")
        add = ("add", "main", *source, "--password-file", str(tmp_path / "password"))
        key = re.search(r"SWMBAK-\S+", cluster.swarmpy(production, "repository", *add).stdout)[0]
        save(production, "first")
        until(lambda: has_state(production), WAIT_S, "the state is backed up")
        restore(spare)
        save(spare, "trial")
        until(lambda: has_state(spare), WAIT_S, "the trial has saved its state")
        save(production, "real")
        production.power_off()
        spare.power_off()

        refused = restore(new, check=False)
        original, _trial = re.findall(r"--snapshot (\w{8})", refused.stderr)
        assert (refused.returncode, cluster.state_dir(new).exists()) == (1, False)

        def stored():
            """The listing shows a deletion, and the chunks show even a lock that was removed."""
            listing = s3.rclone("lsl", "--use-server-modtime", ":s3:backups")
            return sorted(listing.splitlines()), s3.written_chunks()

        before = stored()
        assert all(before)
        drill = restore(new, "--drill", "--snapshot", original)
        assert drill.stdout.count("verified") == 3
        assert stored() == before
        restore(new, "--snapshot", original)
        until(lambda: shell(new, "cat /data/log") == "real", WAIT_S, "production's data is back")
        until(lambda: has_state(new), WAIT_S, "the restored swarm has saved its state")
        assert "if that was only a trial" in restore(new, "--drill").stderr
