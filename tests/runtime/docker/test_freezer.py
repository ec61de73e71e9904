"""The pause holder finds, thaws and freezes a container's cgroup, in either cgroup version."""

import os
import secrets
import select
import subprocess
from pathlib import Path

import psutil
import pytest

from swarmpy.runtime.pause import holder_main
from swarmpy.runtime.pause.holder_main import Freezer, frozen_cgroup


@pytest.mark.system
@pytest.mark.parametrize(
    ("hierarchy", "control"), [("freezer", "freezer.state"), ("cgroup2", "cgroup.freeze")]
)
def test_processes_run_only_while_their_cgroup_is_thawed(hierarchy, control):
    roots = [
        mount.mountpoint
        for mount in psutil.disk_partitions(all=True)
        if hierarchy in (mount.fstype, *mount.opts.split(","))
    ]
    if not roots or not os.access(roots[-1], os.W_OK):
        pytest.skip(f"needs a writable {hierarchy} hierarchy")
    container_id = secrets.token_hex(32)
    cgroup = Path(roots[-1], f"docker-{container_id}.scope")
    cgroup.mkdir()
    freezer = Freezer(cgroup / control)
    process = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
    try:
        (cgroup / "cgroup.procs").write_text(str(process.pid))
        assert frozen_cgroup(container_id) is None
        freezer.freeze()
        process.stdin.write(b"x")
        assert not select.select([process.stdout], [], [], 0.1)[0]
        frozen_cgroup(container_id).thaw()
        assert process.stdout.read(1) == b"x"
    finally:
        freezer.thaw()
        process.communicate()
        cgroup.rmdir()


class StuckControl:
    """The control file of a v1 cgroup that freezes only after it has been thawed `thaws` times."""

    name, state = "freezer.state", "THAWED"

    def __init__(self, thaws):
        self.thaws = thaws

    def with_name(self, _name):
        return self

    def read_text(self):
        return f"{self.state}\n"

    def write_text(self, state):
        self.thaws -= state == "THAWED"
        self.state = "FREEZING" if state == "FROZEN" and self.thaws > 0 else state


def test_a_freeze_that_is_stuck_starts_again():
    control = StuckControl(thaws=1)
    Freezer(control).freeze()
    assert control.state == "FROZEN"


def test_a_cgroup_that_never_freezes_is_left_thawed(monkeypatch):
    monkeypatch.setattr(holder_main, "FREEZE_TIMEOUTS_S", (0.02,))
    control = StuckControl(thaws=99)
    with pytest.raises(TimeoutError):
        Freezer(control).freeze()
    assert control.state == "THAWED"


def test_a_cgroup_that_is_still_freezing_is_found(tmp_path, monkeypatch):
    monkeypatch.setattr(holder_main, "CGROUP_ROOT", tmp_path)
    (tmp_path / "abc").mkdir()
    (tmp_path / "abc/freezer.state").write_text("FREEZING\n")
    assert not frozen_cgroup("abc").is_frozen()
