"""Checks that a helper process has dropped its privileges, and imports nothing afterwards."""

import os
from pathlib import Path

from swarmpy.system.linux import NOBODY

NO_IMPORTS = """
import sys

class RefuseAfterDrop:
    @staticmethod
    def find_spec(name, path=None, target=None):
        with open("/proc/self/status") as status:
            if "CapPrm:\\t0000000000000000\\nCapEff" in (text := status.read()):
                if "NoNewPrivs:\\t1" in text:
                    raise SystemExit(f"{name} was imported after privileges were dropped")

sys.meta_path.insert(0, RefuseAfterDrop)
"""


def forbid_late_imports(monkeypatch, directory):
    """Make child processes exit if they import a module after dropping their privileges."""
    (directory / "sitecustomize.py").write_text(NO_IMPORTS)
    monkeypatch.setenv("PYTHONPATH", str(directory), prepend=os.pathsep)


def assert_unprivileged(pid, started_by=None):
    """Every thread has an unprivileged user, no capabilities and no_new_privs."""
    uid = started_by or os.geteuid()
    is_root = uid == 0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        lines = (line.partition(":") for line in (thread / "status").read_text().splitlines())
        status = {name: value.split() for name, _, value in lines}
        assert status["Uid"] == [str(NOBODY if is_root else uid)] * 4
        assert status["NoNewPrivs"] == ["1"]
        for name in ("CapInh", "CapPrm", "CapEff", "CapAmb"):
            assert int(status[name][0], 16) == 0, name
        if is_root:
            assert (status["Gid"], status["Groups"]) == ([str(NOBODY)] * 4, [])
            assert int(status["CapBnd"][0], 16) == 0
