"""Which backup counts as the newest, with restic: after a step of the clock, and after damage."""

import re
import time
from pathlib import Path

import pytest

from tests.e2e.backups.test_lost_hosts import PASSWORD, WAIT_S
from tests.e2e.cluster import Cluster, until
from tests.runtime.restic.versions import VERSIONS, use_restic

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600)]

STACK = """
services:
  db: {image: "swarmpy/hello:1", volumes: ["data:/data"]}
volumes: {data: {}}
"""
SCHEDULE = 'x-swarmpy: {backup: {schedule: "@yearly"}}\n'


class Shop:
    """A stack with one volume on a swarm of one host, and a repository in a directory."""

    def __init__(self, hosts, directory, stack, **environment):
        self.cluster, self.host = Cluster(hosts), hosts[0]
        self.repository = directory / "repository"
        (directory / "stack.yaml").write_text(stack)
        (directory / "password").write_text(PASSWORD)
        self.run("init", *self.cluster._flags(self.host))
        if environment:  # only the daemon gets it, because libfaketime breaks the CLI's sleep
            self.cluster.kill_node(self.host)
            self.cluster.start_node(self.host, **environment)
            until(lambda: not self.run("node", "ls", check=False).returncode, WAIT_S, "a start")
        self.run("stack", "deploy", "-c", str(directory / "stack.yaml"), "shop")
        password = ("--password-file", str(directory / "password"))
        added = self.run("repository", "add", "main", str(self.repository), *password)
        self.key = re.search(r"SWMBAK-\S+", added.stdout)[0]
        until(self.last_state, WAIT_S, "the state is backed up")

    def run(self, *argv, **options):
        return self.cluster.swarmpy(self.host, *argv, **options)

    def shell(self, script):
        argv = ("task", "exec", "shop_db.1", "--", "/bin/busybox", "sh", "-c", script)
        return self.run(*argv, check=False).stdout.strip()

    def write(self, text):
        until(lambda: self.shell(f"echo {text} | tee /data/log") == text, WAIT_S, "a write")

    def save(self, text):
        self.write(text)
        self.run("stack", "backup", "shop")

    def wait_for(self, text):
        until(lambda: self.shell("cat /data/log") == text, WAIT_S, f"the volume has {text!r}")

    def last_state(self):
        [row] = self.cluster.json(self.host, "repository", "ls")
        return (row.get("state_backup") or {}).get("snapshot_id")

    def wait_for_next_state(self):
        before = self.last_state()
        until(lambda: self.last_state() != before, WAIT_S, "the state is backed up again")

    def restore(self, *flags, check=True):
        argv = ("restore", "--repository", str(self.repository), *flags)
        return self.run(*argv, stdin=self.key, check=check)

    def damage(self, snapshot_id):
        """Cut the last byte off a snapshot's file, and return that file."""
        [file] = self.repository.glob(f"snapshots/{snapshot_id}*")
        file.write_bytes(file.read_bytes()[:-1])
        for cached in self.cluster.state_dir(self.host).rglob(file.name):
            cached.unlink()
        return file

    def status(self):
        return self.run("status", check=False).stdout


def test_the_last_backup_is_restored_after_the_clock_was_ahead(make_hosts, tmp_path):
    libraries = sorted(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    if not libraries:
        pytest.skip("faketime is not installed: run scripts/test --ci as root")
    offset = tmp_path / "offset"
    offset.write_text("+0")
    old, new = hosts = make_hosts(2)
    shop = Shop(
        hosts,
        tmp_path,
        STACK + SCHEDULE,
        LD_PRELOAD=str(libraries[0]),
        FAKETIME_TIMESTAMP_FILE=str(offset),
        FAKETIME_CACHE_DURATION="1",
        FAKETIME_DONT_FAKE_MONOTONIC="1",
    )
    offset.write_text("+1d")
    shop.wait_for_next_state()
    shop.save("ahead")
    offset.write_text("+0")
    time.sleep(2)  # libfaketime reads the file once a second
    shop.save("last")
    shop.run("volume", "create", "added")
    shop.wait_for_next_state()
    times = [
        int(row["at_ms"]) for row in shop.cluster.json(old, "volume", "snapshots", "shop_data")
    ]
    assert max(times) - min(times) > 20 * 3_600_000

    shop.write("unsaved")
    shop.run("volume", "restore", "shop_data", "--force")
    shop.wait_for("last")
    state_id = shop.last_state()
    old.power_off()

    shop.host = new
    assert state_id[:8] in shop.restore("--drill").stdout
    shop.restore(*shop.cluster._flags(new))
    shop.wait_for("last")
    assert "added" in shop.run("volume", "ls").stdout
    until(shop.last_state, WAIT_S, "the restored swarm has saved its state")
    assert "if that was only a trial" in shop.restore("--drill").stderr


@pytest.mark.parametrize("version", VERSIONS)
def test_an_unreadable_snapshot_is_named_and_the_others_can_be_restored(
    make_hosts, tmp_path, monkeypatch, version
):
    use_restic(version, monkeypatch)
    shop = Shop(make_hosts(1), tmp_path, STACK + SCHEDULE)
    shop.save("first")
    shop.save("second")
    first, second = (
        row["members"][0]["snapshot"] | {"point": row["id"]}
        for row in shop.cluster.json(shop.host, "stack", "backup", "shop", "--list")
    )
    damaged, name = shop.damage(second["id"]), second["id"][:8]

    listed = shop.run("stack", "backup", "shop", "--list")
    assert (first["point"][:8] in listed.stdout, name in listed.stderr) == (True, True)
    until(lambda: name in shop.status(), WAIT_S, "status names the snapshot")
    for refused in (
        shop.run("stack", "restore", "shop", "--force", check=False),
        shop.run("volume", "restore", "shop_data", "--force", check=False),
        shop.restore("--drill", check=False),
    ):
        assert (refused.returncode, name in refused.stderr) == (1, True), refused.stderr
    shop.wait_for("second")

    shop.run("stack", "restore", "shop", first["point"], "--force")
    shop.wait_for("first")
    damaged.rename(tmp_path / damaged.name)
    shop.run("repository", "check", "main")
    until(lambda: name not in shop.status(), WAIT_S, "the problem has ended")
    shop.run("stack", "restore", "shop", "--force")
    shop.wait_for("second")  # the first restore has saved it


def test_a_restore_of_the_swarm_names_an_unreadable_snapshot_first(make_hosts, tmp_path):
    old, new = hosts = make_hosts(2)
    shop = Shop(hosts, tmp_path, STACK + SCHEDULE)
    shop.save("first")
    shop.save("second")
    last_id = shop.cluster.json(old, "volume", "snapshots", "shop_data")[-1]["id"]
    old.power_off()
    shop.damage(last_id)

    shop.host = new
    refused = shop.restore(*shop.cluster._flags(new), check=False)
    assert (refused.returncode, last_id[:8] in refused.stderr) == (1, True)
    assert not shop.cluster.state_dir(new).exists()
    shop.restore(
        *re.search(r"--snapshot \w+", refused.stderr)[0].split(), *shop.cluster._flags(new)
    )
    shop.wait_for("first")


def test_a_manual_backup_does_not_end_the_note_about_the_missing_schedule(make_hosts, tmp_path):
    shop = Shop(make_hosts(1), tmp_path, STACK)
    shop.write("first")
    assert "no backup of shop_data" in shop.status()
    shop.run("volume", "backup", "shop_data")
    until(lambda: "shop_data (last backup" in shop.status(), 20, "the note has the backup's age")
