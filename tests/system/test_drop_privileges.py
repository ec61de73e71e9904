"""Dropping privileges works for root, and for a daemon that runs as another user."""

import os
import subprocess
import sys

import pytest

from tests.support.privileges import assert_unprivileged

pytestmark = pytest.mark.system

KEEP_CAPABILITIES = """
if os.geteuid() == 0:
    for module in linux._LAZY_MODULES:
        __import__(module)
    linux._prctl(8, 1)  # PR_SET_KEEPCAPS, like a unit with User= and AmbientCapabilities=
    os.setresuid(1234, 1234, 1234)
"""


@pytest.mark.parametrize("as_root", [True, False])
def test_no_capability_remains(as_root):
    setup = "" if as_root else KEEP_CAPABILITIES
    imports = "import os\nfrom swarmpy.system import linux"
    code = f"{imports}\n{setup}\nlinux.drop_privileges()\nprint()\ninput()"
    command = [sys.executable, "-u", "-c", code]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"\n"
        assert_unprivileged(process.pid, None if as_root or os.geteuid() else 1234)
        process.communicate(b"\n")
