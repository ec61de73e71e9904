"""An sshd on the loopback interface, behind a relay that delays and counts its traffic."""

import asyncio
import contextlib
import shutil
import subprocess
import threading
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from bench.node.systems import until

SSHD_PORT, RELAY_PORT = 2222, 2223
ADDRESS = f"ssh://127.0.0.1:{RELAY_PORT}"
ROUND_TRIP_S = 0.05
SSHD_CONFIG = """
ListenAddress 127.0.0.1:{port}
HostKey {directory}/key
AuthorizedKeysFile {directory}/key.pub
PidFile {directory}/sshd.pid
StrictModes no
UsePAM no
LogLevel ERROR
SetEnv {environment}
"""
SSH = """#!/bin/sh
exec {ssh} -F /dev/null -o BatchMode=yes -o UserKnownHostsFile={directory}/known_hosts \\
    -o ControlMaster=auto -o ControlPath={directory}/control -o ControlPersist=yes \\
    -i {directory}/key "$@"
"""
"""It shares one connection, as Docker's manual advises. Both systems use it."""


@dataclass
class Relay:
    """Forwards connections to sshd, and delays each direction by half a round trip."""

    round_trips: int = 0
    """How often a client received data after it had sent some, in all connections."""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.round_trips += 1
        await asyncio.sleep(ROUND_TRIP_S)  # the TCP handshake
        sshd_reader, sshd_writer = await asyncio.open_connection("127.0.0.1", SSHD_PORT)
        loop, has_sent = asyncio.get_running_loop(), False

        def deliver(target: asyncio.StreamWriter, data: bytes) -> None:
            nonlocal has_sent
            if not data:
                target.close()
            elif not target.is_closing():
                self.round_trips += has_sent and target is writer
                has_sent = target is sshd_writer
                target.write(data)

        async def copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError):
                while data := await source.read(1 << 20):
                    loop.call_later(ROUND_TRIP_S / 2, deliver, target, data)
            loop.call_later(ROUND_TRIP_S / 2, deliver, target, b"")

        await asyncio.gather(copy(reader, sshd_writer), copy(sshd_reader, writer))


@contextlib.contextmanager
def slow_ssh(directory: Path, programs: Path, environment: Mapping[str, str]) -> Iterator[Relay]:
    """Serve `ADDRESS` with `environment`, and write an `ssh` that logs in there to `programs`."""
    key = directory / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    (directory / "known_hosts").write_text(f"* {key.with_suffix('.pub').read_text()}")
    (programs / "ssh").write_text(SSH.format(ssh=shutil.which("ssh"), directory=directory))
    (programs / "ssh").chmod(0o755)
    variables = " ".join(f'"{name}={value}"' for name, value in environment.items())
    config = directory / "sshd_config"
    config.write_text(
        SSHD_CONFIG.format(port=SSHD_PORT, directory=directory, environment=variables)
    )
    Path("/run/sshd").mkdir(exist_ok=True)
    relay, loop = Relay(), asyncio.new_event_loop()
    with contextlib.ExitStack() as stack:
        argv = [shutil.which("sshd") or "/usr/sbin/sshd", "-De", "-f", str(config)]
        stack.callback(stack.enter_context(subprocess.Popen(argv)).terminate)
        until((directory / "sshd.pid").exists)
        server = loop.run_until_complete(asyncio.start_server(relay.serve, "127.0.0.1", RELAY_PORT))
        stack.callback(loop.call_soon_threadsafe, server.close)
        threading.Thread(target=loop.run_forever, daemon=True).start()
        end_sharing = [programs / "ssh", "-q", "-O", "exit", ADDRESS]
        stack.callback(subprocess.run, end_sharing, check=False)
        yield relay
