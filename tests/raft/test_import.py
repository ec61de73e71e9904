"""Importing the Raft package has no side effects on the process."""

import subprocess
import sys


def test_import_does_not_patch_the_socket_module() -> None:
    program = (
        "import socket, swarmpy.raft.pysyncobj_adapter; "
        "print(socket.inet_ntop(socket.AF_INET, bytes([10, 0, 0, 1])))"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=60
    )
    assert done.stdout == "10.0.0.1\n"
