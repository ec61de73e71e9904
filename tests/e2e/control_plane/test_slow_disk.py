"""Real nodes name a disk that has stalled or is slow, and recover with it."""

import json
import os
import subprocess
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.hosts import run

SLOW_SYNC = """
import os, time
from swarmpy.raft.storage.kernel_sync import KernelSync

def slowly(sync):
    def delayed(descriptor):
        if os.path.exists({flag!r}):
            time.sleep(4)
        sync(descriptor)
    return delayed

os.fsync, os.fdatasync = slowly(os.fsync), slowly(os.fdatasync)
KernelSync.open = lambda: None
"""
THAW_AFTER_S = 150


def status(swarm, number):
    args = ("status", "--state-dir", str(swarm.dir(number)), "--format", "json")
    return json.loads(swarm.swarmpy(number, *args, code=None).stdout)


def problems(swarm, number):
    found = (status(swarm, number)["swarm"] or {}).get("problems", ())
    return {one["reason"]: one for one in found}


def start_three_managers(swarm):
    swarm.init(1)
    swarm.join(2, "manager")
    swarm.join(3, "manager")
    swarm.until_ready(1, managers=3, nodes=3)


def until_healthy(swarm, *numbers):
    with suppress(AssertionError):  # the assertion below shows the problems
        until(lambda: all(status(swarm, one)["healthy"] for one in numbers), 60, "all is healthy")
    for number in numbers:
        assert (found := status(swarm, number))["healthy"], found


@pytest.fixture
def own_disk(swarm, tmp_path):
    """Put the state directory of node 1 on a file system of its own, and return that."""
    if os.geteuid() != 0 or not Path("/dev/loop-control").exists():
        pytest.skip("a loop device needs root")
    image, mount_point = tmp_path / "disk.img", swarm.root / "disk"
    run("truncate", "-s", "16G", str(image))
    run("mkfs.ext4", "-q", str(image))
    mount_point.mkdir()
    run("mount", "-o", "loop", str(image), str(mount_point))
    (mount_point / "state").mkdir(mode=0o700)
    swarm.dir(1).mkdir()
    run("mount", "--bind", str(mount_point / "state"), str(swarm.dir(1)))
    yield mount_point
    swarm.end()
    run("umount", "--lazy", str(swarm.dir(1)), str(mount_point))


@contextmanager
def frozen(mount_point):
    """Another process thaws it when its input ends or its time is up, also if the test dies."""
    script = f'timeout {THAW_AFTER_S} cat; fsfreeze --unfreeze "$0"'
    with subprocess.Popen(["sh", "-c", script, str(mount_point)], stdin=subprocess.PIPE):
        run("fsfreeze", "--freeze", str(mount_point))
        yield


def test_the_only_manager_names_its_stalled_disk(swarm, own_disk):
    swarm.init(1)
    until_healthy(swarm, 1)
    with frozen(own_disk):
        until(lambda: "disk_slow" in swarm.log_tail(1), 40, "the log names the disk")
        until(lambda: "NoLeader" in problems(swarm, 1), 40, "the manager cannot lead")
        node = status(swarm, 1)["node"]
        assert node["conditions"][0]["reason"] == "SlowDisk"
        assert f"{swarm.dir(1)} is stalled: a write has taken" in node["conditions"][0]["message"]
        assert str(swarm.dir(1)) in swarm.swarmpy(1, "network", "create", "x", code=1).stderr
        assert status(swarm, 1)["node"]["state"] == "not-ready", "the write has blocked nothing"
    until_healthy(swarm, 1)


def test_the_other_managers_name_the_stalled_disk_of_their_former_leader(swarm, own_disk):
    start_three_managers(swarm)
    with frozen(own_disk):
        until(lambda: "SlowDisk" in problems(swarm, 2), 60, "another manager names the disk")
        until(lambda: "QuorumAtRisk" in problems(swarm, 2), 60, "the manager is missed")
        found = problems(swarm, 2)
        assert found["SlowDisk"]["name"] == "n1"
        assert found["QuorumAtRisk"]["caused_by"] == found["SlowDisk"]["id"]
        assert "NodeDown" not in found
    until_healthy(swarm, 1, 2, 3)


def test_managers_name_their_slow_disks_during_and_after_an_election(swarm):
    flag, injected = swarm.root / "slow", swarm.root / "injected"
    injected.mkdir()
    (injected / "sitecustomize.py").write_text(SLOW_SYNC.format(flag=str(flag)))
    swarm.environment["PYTHONPATH"] = str(injected)
    start_three_managers(swarm)
    flag.touch()
    swarm.kill(1)

    def names_the_disks():
        printed = json.dumps(status(swarm, 2))
        causes = (f"{swarm.dir(one)} is slow: a write has taken 4 s" for one in (2, 3))
        is_named = all(cause in printed for cause in causes)
        assert not (is_named and "firewall" in printed), printed
        return is_named

    until(names_the_disks, 90, "status names both disks")
    flag.unlink()
    swarm.start(1)
    until_healthy(swarm, 1, 2, 3)
