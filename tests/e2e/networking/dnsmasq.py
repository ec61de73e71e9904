"""Compose services that run this machine's dnsmasq on port 53 of a test host."""

from pathlib import Path

import pytest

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
ENGINE_RESOLVER = "127.0.0.11"
PID_AND_ADDRESS = "{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
LAST_RELEASE_ON_PORT_53 = "0.5.0"

needs_dnsmasq = pytest.mark.skipif(
    not all(Path("/usr/sbin", name).exists() for name in ("dnsmasq", "ufw")),
    reason="needs dnsmasq and ufw",
)


def dnsmasq_service(form):
    return {
        **WEB,
        **FORMS[form],
        "entrypoint": DNSMASQ,
        "healthcheck": {"disable": True},
        "volumes": [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64")],
    }
