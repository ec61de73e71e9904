"""Runs Knot DNS on the local host, as an authoritative server that accepts RFC 2136 updates."""

import base64
import contextlib
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import dns.exception
import dns.message
import dns.query

from swarmpy.pb.specs_pb2 import AcmeDnsSettings
from tests.support.servers.pebble import TIMEOUT_S, free_ports

KNOTD = shutil.which("knotd", path=f"{os.environ['PATH']}:/usr/sbin")
SECRET = base64.b64encode(b"the TSIG secret of the test zones").decode()
WRONG_SECRET = base64.b64encode(b"a secret that Knot does not know.").decode()
CONFIG = """
server:
  rundir: {root}
  listen: 127.0.0.1@{port}
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
database:
  storage: {root}
key:
  - id: swarmpy
    algorithm: hmac-sha256
    secret: {secret}
acl:
  - id: update
    key: swarmpy
    action: update
zone:
"""


@dataclass(frozen=True)
class Knot:
    port: int

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def credentials(self, secret: str = SECRET) -> dict[str, str]:
        return {"ddns_server": self.address, "auth_token": f"hmac-sha256:swarmpy:{secret}"}

    def settings(self, *domains: str, secret: str = SECRET) -> AcmeDnsSettings:
        return AcmeDnsSettings(
            provider="rfc2136",
            credentials=self.credentials(secret),
            domains=domains,
            resolver=self.address,
        )

    def values(self, name: str, record_type: str = "TXT") -> set[str]:
        query = dns.message.make_query(name, record_type)
        answer = dns.query.tcp(query, "127.0.0.1", TIMEOUT_S, self.port).answer
        found = (one for rrset in answer for one in rrset if one.rdtype.name == record_type)
        return {one.to_text().strip('"') for one in found}


@contextlib.contextmanager
def knot(zones: dict[str, str], read_only: tuple[str, ...] = ()) -> Iterator[Knot]:
    """Serve zones, each with its records in zone file syntax."""
    assert KNOTD
    with tempfile.TemporaryDirectory() as directory:  # short, because it holds a Unix socket
        root, server = Path(directory), Knot(*free_ports(1))
        config = CONFIG.format(root=root, port=server.port, secret=SECRET)
        for zone, records in zones.items():
            head = "$TTL 60\n@ SOA ns admin 1 60 60 600 1\n@ NS ns\nns A 127.0.0.1\n"
            (root / zone).write_text(f"{head}{records}\n")
            config += f"  - domain: {zone}\n    file: {root / zone}\n"
            config += "" if zone in read_only else "    acl: update\n"
        (root / "knot.conf").write_text(config)
        with subprocess.Popen([KNOTD, "-c", str(root / "knot.conf")]) as process:
            try:
                deadline = time.monotonic() + TIMEOUT_S
                while not _serves(server, zones):
                    assert time.monotonic() < deadline, "Knot did not load its zones"
                    time.sleep(0.02)
                yield server
            finally:
                process.kill()


def _serves(server: Knot, zones: dict[str, str]) -> bool:
    with contextlib.suppress(OSError, EOFError, dns.exception.DNSException):
        return all(server.values(zone, "SOA") for zone in zones)
    return False
