"""The daemon, `doctor` and the manual agree on the ports of a node."""

import re
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from swarmpy.core.network.routing import RoutingTable
from swarmpy.daemon.diagnostics import doctor
from swarmpy.daemon.diagnostics.firewall_advice import required_ports
from swarmpy.daemon.roles.listeners import INGRESS, all_ports, node_listeners
from swarmpy.daemon.settings import OPTIONAL_PORTS, REQUIRED_PORTS, Settings

DEFAULTS = Settings(Path("/state"), "10.0.0.1")
EVERYTHING = replace(DEFAULTS, metrics_port=9323, metrics_tls_port=9324)


def names(ports):
    return {f"{one.port}/{one.protocol}" for one in ports}


def test_every_port_setting_is_listed_reserved_and_checked_in_the_firewall():
    ports = all_ports(EVERYTHING, is_manager=True, has_tunnels=True)
    configured = {getattr(EVERYTHING, name) for name in (*REQUIRED_PORTS, *OPTIONAL_PORTS)}
    assert configured <= {one.port for one in ports}
    table = RoutingTable(endpoints=dict.fromkeys(ports, ()))
    publishable, _ = node_listeners(EVERYTHING, is_manager=True).withhold(table)
    assert {ports[one] for one in publishable.endpoints} == {INGRESS}
    checked = required_ports(EVERYTHING, ["10.0.0.2"], is_manager=True, has_tunnels=True)
    assert {f"{one.number}/{one.protocol}" for one in checked} == names(ports) - {"9323/tcp"}


def test_the_manual_lists_the_default_ports():
    page = (Path(__file__).parents[3] / "docs/operations/ports.md").read_text()
    cells = [row.split("|")[1] for row in page.splitlines() if re.match(r"\| \d", row)]
    text = " ".join(cell for cell in cells if "off by default" not in cell)
    documented = re.findall(r"\d+/\w+", re.sub(r"(\d+)/tcp and udp", r"\1/tcp \1/udp", text))
    assert set(documented) == names(all_ports(DEFAULTS, is_manager=True, has_tunnels=True))


@pytest.mark.parametrize(
    ("setting", "kind", "is_ok"),
    [
        ("gossip_port", socket.SOCK_DGRAM, False),
        ("api_port", socket.SOCK_STREAM, False),
        ("docker_port", socket.SOCK_STREAM, True),
        ("metrics_port", socket.SOCK_STREAM, True),
    ],
)
def test_doctor_names_a_port_that_another_program_has(tmp_path, setting, kind, is_ok):
    with socket.socket(type=kind) as holder:
        holder.bind(("127.0.0.1", 0))
        port = holder.getsockname()[1]
        settings = Settings(tmp_path, "127.0.0.1", "127.0.0.1", **{setting: port})
        found = [one for one in doctor._ports(settings, None) if str(port) in one.name]
    assert [one.ok for one in found if one.needs_attention] == [is_ok]
