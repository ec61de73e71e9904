"""Runs Pebble, the Let's Encrypt ACME test server, on the local host.

Source: https://github.com/letsencrypt/pebble
"""

import contextlib
import json
import os
import shutil
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from http.client import HTTPSConnection
from pathlib import Path

from swarmpy.pb.specs_pb2 import AcmeSettings
from swarmpy.security.certificates import Authority

TIMEOUT_S = 20.0
WITH_PROFILES = Path(__file__).parents[3] / ".tools/pebble/usr/bin/pebble"
"""A newer one than the system's."""


def is_installed() -> bool:
    return shutil.which("pebble") is not None and shutil.which("pebble-challtestsrv") is not None


@contextlib.contextmanager
def pebble(
    directory: Path,
    tls_port: int,
    address: str = "127.0.0.1",
    *,
    http_port: int = 1,
    external_accounts: dict[str, str] | None = None,
    resolver: str = "",
    profiles: dict[str, int] | None = None,
) -> Iterator[AcmeSettings]:
    """Run Pebble and yield its ACME settings. It validates on these ports of `address`.

    With `external_accounts`, HMAC keys by key id, it requires external account binding.
    With `resolver`, an address and port, it asks that DNS server instead of a fake one.
    With `profiles`, lifetimes in seconds by name, it picks one at random unless an order does.
    """
    api, admin, dns, dns_admin = free_ports(4)
    authority = Authority.create("pebble", time.time())
    chain, key = authority.sign_host("localhost", ttl_s=3600, now_s=time.time())
    (directory / "pebble.crt").write_bytes(chain)
    (directory / "pebble.key").write_bytes(key)
    config = {
        "listenAddress": f"127.0.0.1:{api}",
        "managementListenAddress": f"127.0.0.1:{admin}",
        "certificate": str(directory / "pebble.crt"),
        "privateKey": str(directory / "pebble.key"),
        "httpPort": http_port,
        "tlsPort": tls_port,
        "externalAccountBindingRequired": bool(external_accounts),
        "externalAccountMACKeys": external_accounts or {},
    }
    if profiles:
        config["profiles"] = {name: {"validityPeriod": life} for name, life in profiles.items()}
    program = str(WITH_PROFILES) if profiles else "pebble"
    (directory / "pebble.json").write_text(json.dumps({"pebble": config}))
    servers = [
        ["pebble-challtestsrv", "-defaultIPv4", address, "-defaultIPv6", "", "-dns01", f":{dns}",
         "-http01", "", "-https01", "", "-tlsalpn01", "", "-management", f":{dns_admin}"],
        [program, "-config", str(directory / "pebble.json"),
         "-dnsserver", resolver or f"127.0.0.1:{dns}"],
    ]  # fmt: skip
    environment = {**os.environ, "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0"}
    with contextlib.ExitStack() as running, (directory / "pebble.log").open("wb") as log:
        for argv in servers[1:] if resolver else servers:
            process = subprocess.Popen(argv, stdout=log, stderr=log, env=environment)
            running.callback(process.wait, TIMEOUT_S)
            running.callback(process.terminate)
        wait_for_port(api)
        yield AcmeSettings(
            directory=f"https://localhost:{api}/dir",
            email="ann@example.com",
            ca_certificates_pem=authority.ca_certificate_pem,
        )


def issuing_root(directory: Path, settings: AcmeSettings) -> str:
    """Return, as PEM, the root of the certificates that the Pebble in `directory` issues."""
    config = json.loads((directory / "pebble.json").read_text())["pebble"]
    port = config["managementListenAddress"].rpartition(":")[2]
    tls = ssl.create_default_context(cadata=settings.ca_certificates_pem.decode())
    with contextlib.closing(HTTPSConnection(f"localhost:{port}", context=tls)) as connection:
        connection.request("GET", "/roots/0")
        return connection.getresponse().read().decode()


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for sock in sockets:
            sock.bind(("127.0.0.1", 0))
        return [sock.getsockname()[1] for sock in sockets]


def wait_for_port(port: int) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            socket.create_connection(("127.0.0.1", port), 1).close()
        except OSError:
            assert time.monotonic() < deadline, f"nothing listens on port {port}"
            time.sleep(0.05)
        else:
            return
