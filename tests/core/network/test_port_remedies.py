"""The remedy for a closed port depends on what holds it."""

from dataclasses import fields

import pytest

from swarmpy.core.network import reserved_ports as reserved
from swarmpy.core.network.port_remedies import published_port_remedy
from swarmpy.daemon.roles.listeners import node_ports
from swarmpy.daemon.settings import Settings
from swarmpy.pb.objects_pb2 import ClosedPort

PORT_SETTINGS = {one.name for one in fields(Settings) if one.name.endswith("_port")}


@pytest.mark.parametrize("setting", sorted(PORT_SETTINGS - {"http_port", "https_port"}))
def test_a_port_of_the_node_names_the_setting_that_moves_it(setting, tmp_path):
    settings = Settings(state_dir=tmp_path, advertise_address="192.0.2.1", **{setting: 4000})
    ports = node_ports(settings, is_manager=True)
    [purpose] = {purpose for listener, purpose in ports.items() if listener.port == 4000}
    assert setting in published_port_remedy(ClosedPort(port=4000, conflict=purpose))


@pytest.mark.parametrize(
    ("port", "conflict", "expected"),
    [
        (80, reserved.INGRESS_CONFLICT, "http_port"),
        (9443, reserved.DASHBOARD, "dashboard enable --port"),
        (7948, reserved.OVERLAYS, "publish another port"),
        (7951, reserved.SWARMPY, "publish another port"),
        (53, reserved.SWARMPY, "nftables"),
        (53, reserved.RESOLVED, "DNSStubListener=no"),
        (53, reserved.OTHER_CONFLICT, "free the port"),
    ],
)
def test_the_remedy_fits_the_code(port, conflict, expected):
    remedy = published_port_remedy(
        ClosedPort(port=port, conflict=conflict, reason="reserved for gossip")
    )
    assert expected in remedy
    assert ("free the port" in remedy) == (conflict == reserved.OTHER_CONFLICT)
