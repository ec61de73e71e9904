"""The pause holder finds, thaws and freezes a container's cgroup, in either cgroup version."""

import os
import secrets
import select
import subprocess
from pathlib import Path

import psutil
import pytest

from swarmpy.runtime.pause.holder_main import Freezer, frozen_cgroup

pytestmark = pytest.mark.system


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
