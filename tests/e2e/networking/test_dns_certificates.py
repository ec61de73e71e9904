"""A wildcard certificate from Pebble through Knot, from the first deployment to a new leader."""

import http.client
import socket
import ssl
import sys

import pytest

from tests.e2e.cluster import until
from tests.e2e.loopback import loopback_swarm
from tests.support.servers.knot import KNOTD, SECRET, WRONG_SECRET, knot
from tests.support.servers.pebble import is_installed, issuing_root, pebble

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(not (KNOTD and is_installed()), reason="needs Debian's pebble and knot"),
]

HTTPS, NODES, TIMEOUT_S = 8443, (1, 2, 3), 120
STACK = """
services:
  web:
    image: process
    entrypoint: ["{python}", "-m", "swarmpy.testing.hello"]
    deploy: {{mode: global}}
    x-swarmpy: {{ingress: {{host: {hosts}, tls: acme}}}}
"""


def answers(swarm, node, host, root):
    """Return whether a node serves the site with a certificate that is valid for the host."""
    tls = ssl.create_default_context(cadata=root)
    try:
        with (
            socket.create_connection((swarm.address(node), HTTPS), timeout=10) as plain,
            tls.wrap_socket(plain, server_hostname=host) as connection,
        ):
            connection.sendall(f"GET / HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
            with http.client.HTTPResponse(connection) as response:
                response.begin()
                return response.status == 200
    except OSError, http.client.HTTPException:
        return False


def test_a_wildcard_is_issued_once_the_credentials_are_right_and_by_the_next_leader(tmp_path):
    stack, ca_file = tmp_path / "stack.yaml", tmp_path / "ca.pem"
    zones = {"shop.test": "", "other.test": "www A {address}"}

    def deploy(node, *hosts):
        stack.write_text(STACK.format(python=sys.executable, hosts=list(hosts)))
        return swarm.swarmpy(node, "stack", "deploy", "-c", str(stack), "shop").stderr

    def status():
        return " ".join(swarm.swarmpy(1, "status", code=None).stdout.split())

    def set_credentials(secret, *flags):
        text = "".join(f"{key}={value}\n" for key, value in server.credentials(secret).items())
        (tmp_path / "dns").write_text(text)
        file = ("--acme-dns-credentials-file", str(tmp_path / "dns"))
        assert secret not in swarm.swarmpy(1, "cluster", "update", *file, *flags).stdout

    with (
        loopback_swarm() as swarm,
        knot({key: text.format(address=swarm.address(2)) for key, text in zones.items()}) as server,
        pebble(tmp_path, HTTPS, resolver=server.address) as acme,
    ):
        ports = ("--http-port", "8000", "--https-port", str(HTTPS))
        swarm.init(1, *ports)
        for node in NODES[1:]:
            swarm.join(node, "manager", *ports)
        swarm.until_ready(1, managers=3, nodes=3)
        root = issuing_root(tmp_path, acme)
        ca_file.write_bytes(acme.ca_certificates_pem)
        swarm.swarmpy(
            1, "ingress", "acme", "--directory", acme.directory, "--ca-file", str(ca_file)
        )

        assert "a wildcard needs a DNS provider" in " ".join(deploy(1, "*.shop.test").split())
        assert "a wildcard needs a DNS provider" in status()
        set_credentials(
            WRONG_SECRET,
            *("--acme-dns-provider", "rfc2136", "--acme-dns-domain", "shop.test"),
            *("--acme-dns-resolver", server.address),
        )
        deploy(1, "*.shop.test", "shop.test", "www.other.test")
        until(lambda: "could not create the TXT" in status(), TIMEOUT_S, "status has the failure")
        print(swarm.swarmpy(1, "status", code=None).stdout)
        until(lambda: answers(swarm, 3, "www.other.test", root), TIMEOUT_S, "TLS-ALPN-01 works")

        set_credentials(SECRET)
        for host in ("any.shop.test", "shop.test"):
            until(lambda: answers(swarm, 2, host, root), TIMEOUT_S, f"{host} is served")  # noqa: B023
        until(
            lambda: not server.values("_acme-challenge.shop.test"), TIMEOUT_S, "no record is left"
        )
        assert "RouteProblem" not in status()
        assert SECRET not in swarm.swarmpy(1, "cluster", "inspect").stdout

        name = "_acme-challenge.eu.shop.test"
        stack.write_text(STACK.format(python=sys.executable, hosts=["*.eu.shop.test"]))
        swarm.swarmpy(1, "stack", "deploy", "-d", "-c", str(stack), "eu")
        until(lambda: server.values(name), TIMEOUT_S, "the leader has created the record")
        swarm.kill(1)
        until(lambda: answers(swarm, 2, "a.eu.shop.test", root), TIMEOUT_S, "the next one finishes")
        until(lambda: not server.values(name), TIMEOUT_S, "no record is left")

        files = [path for node in NODES for path in swarm.dir(node).rglob("*") if path.is_file()]
        for secret in (SECRET, WRONG_SECRET):
            assert not [path for path in files if secret.encode() in path.read_bytes()]
