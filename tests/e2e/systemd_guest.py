"""A complete host in QEMU, from scripts/systemd-guest."""

import base64
import contextlib
import itertools
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time

import pytest

from tests.e2e.paths import REPO_ROOT
from tests.e2e.systemd_box import SWARMPY

SCRIPT = str(REPO_ROOT / "scripts" / "systemd-guest")
STEP_S = 1200
"""The limit for a boot or a command. On an overloaded machine, a reboot takes 7 minutes."""
PING_S = 10


class SystemdGuest:
    """Runs commands through the guest's second serial port."""

    def __init__(self, connection):
        self._connection = connection
        self._ids = itertools.count(time.time_ns())
        self._received = b""

    def _request(self, command, timeout_s):
        """Return the exit code and output of a shell command. Raises TimeoutError."""
        request_id = next(self._ids)
        self._connection.settimeout(timeout_s)
        self._connection.sendall(b"%d %s\n" % (request_id, base64.b64encode(command.encode())))
        while True:
            while b"\n" not in self._received:
                data = self._connection.recv(65536)
                assert data, "QEMU has exited"
                self._received += data
            line, _, self._received = self._received.partition(b"\n")
            if reply := line.partition(b"reply %d " % request_id)[2]:
                code, _, output = reply.partition(b" ")
                return int(code), base64.b64decode(output).decode(errors="replace")

    def run(self, command):
        """Run a shell command that must succeed, and return its stdout and stderr."""
        code, output = self._request(command, STEP_S)
        print(f"{time.strftime('%X')} $ {command}\n{output}", flush=True)
        assert code == 0, f"{command}: exit {code}\n{output}"
        return output

    def swarmpy(self, *argv):
        return self.run(shlex.join([SWARMPY, *argv]))

    def wait_for_boot(self, previous_boot_id=None):
        """Wait until a boot other than the given one has finished, and return its ID."""
        deadline = time.monotonic() + STEP_S
        while time.monotonic() < deadline:
            with contextlib.suppress(TimeoutError):  # a guest that is booting drops its input
                code, boot_id = self._request("cat /proc/sys/kernel/random/boot_id", PING_S)
                if code == 0 and boot_id != previous_boot_id:
                    self.run("systemctl is-system-running --wait || ! systemctl --failed")
                    return boot_id
                time.sleep(1)
        pytest.fail(f"the guest did not boot within {STEP_S} s")

    def reboot(self):
        boot_id = self.run("cat /proc/sys/kernel/random/boot_id")
        with contextlib.suppress(TimeoutError):  # the shutdown may stop the shell before it replies
            self._request("systemctl reboot", PING_S)
        self.wait_for_boot(boot_id)


def is_supported():
    paths = ("/lib/systemd/systemd", REPO_ROOT / ".tools" / "engine")
    return (
        os.geteuid() == 0 and shutil.which("qemu-system-x86_64") and all(map(os.path.exists, paths))
    )


@contextlib.contextmanager
def systemd_guest(directory, ports):
    """Boot a guest. `ports` maps ports on 127.0.0.1 to ports of the guest."""
    if not is_supported():
        pytest.skip("needs root, QEMU, systemd and .tools/engine: run scripts/test --long as root")
    # Compiling in the guest would take minutes.
    subprocess.run([sys.executable, "-m", "compileall", "-q", REPO_ROOT / "swarmpy"], check=True)
    console = directory / "console.log"
    argv = [SCRIPT, "run", directory, *(f"{host}:{guest}" for host, guest in ports.items())]
    with (
        console.open("w") as log,
        subprocess.Popen(argv, stdout=log, stderr=log) as script,
        socket.socket(socket.AF_UNIX) as connection,
    ):
        try:
            while connection.connect_ex(str(directory / "shell.sock")):
                assert script.poll() is None, "QEMU did not start: run scripts/systemd-guest fetch"
                time.sleep(0.2)
            guest = SystemdGuest(connection)
            guest.wait_for_boot()
            yield guest
        finally:
            try:
                os.kill(int((directory / "qemu.pid").read_text()), signal.SIGTERM)
            except FileNotFoundError, ProcessLookupError:
                script.terminate()
            script.wait()
            (directory / "disk").unlink(missing_ok=True)
            lines = console.read_text(errors="replace").splitlines()
            print(f"The end of {console}:", *lines[-200:], sep="\n")
