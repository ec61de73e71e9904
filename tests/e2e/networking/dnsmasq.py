"""Runs this machine's dnsmasq on port 53 of a test host, and queries it."""

from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

from swarmpy.dataplane.overlay.namespace import inside

LAN_NAME, LAN_ADDRESS = "printer.lan", "192.0.2.9"
DNSMASQ = [
    "/usr/sbin/dnsmasq",
    "-d",
    "--user=",
    "--group=",
    "--no-resolv",
    f"--host-record={LAN_NAME},{LAN_ADDRESS}",
]
WEB = {"image": "swarmpy/hello:1", "restart": "always", "stop_grace_period": "1s"}
HOST_PORT = {"target": 53, "published": 53, "mode": "host"}
FORMS = {
    "published": {"ports": ["53:53", "53:53/udp"]},
    "host-network": {"network_mode": "host"},
    "host-mode": {"ports": [HOST_PORT, {**HOST_PORT, "protocol": "udp"}]},
}

needs_dnsmasq = pytest.mark.skipif(
    not all(Path("/usr/sbin", name).exists() for name in ("dnsmasq", "ufw")),
    reason="needs dnsmasq and ufw",
)


def resolves(namespace, server, name, expected):
    """Return whether a server gives this address by both UDP and TCP."""
    query = dns.message.make_query(name, "A")
    try:
        with inside(namespace):
            responses = [ask(query, server, timeout=3) for ask in (dns.query.udp, dns.query.tcp)]
    except OSError, EOFError, dns.exception.DNSException:
        return False
    return all([str(rrset[0]) for rrset in one.answer] == [expected] for one in responses)


def dnsmasq_service(form):
    return {
        **WEB,
        **FORMS[form],
        "entrypoint": DNSMASQ,
        "healthcheck": {"disable": True},
        "volumes": [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64")],
    }
