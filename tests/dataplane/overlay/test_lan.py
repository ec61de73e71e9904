from collections.abc import Sequence

import pytest

from swarmpy.dataplane.overlay.lan import subnets_of

InterfaceCidrs = Sequence[tuple[str, str]]


@pytest.mark.parametrize(
    ("addresses", "routes", "expected"),
    [
        ([("eth0", "10.0.0.7/24")], [("eth0", "10.0.0.0/24")], {"10.0.0.0/24": "eth0"}),
        ([("eth0", "10.128.0.11/32")], [("eth0", "10.128.0.1/32")],
         {"10.128.0.1/32": "eth0", "10.128.0.11/32": "eth0"}),
        ([("eth0", "10.0.0.7/8")], [("eth0", "10.0.0.0/8")], {"10.0.0.7/32": "eth0"}),
        ([], [("tun0", "0.0.0.0/1"), ("tun0", "10.20.0.0/16")], {"10.20.0.0/16": "tun0"}),
        ([], [("wan", "10.1.0.0/24"), ("wan", "10.1.0.0/16"), ("lan", "10.1.2.0/24")],
         {"10.1.0.0/16": "wan"}),
        ([("eth0", "fd00::2/64"), ("eth0", "fe80::1/64")], [("eth0", "fd00::/64")],
         {"fd00::/64": "eth0"}),
        ([("lo", "127.0.0.1/8"), ("lo", "10.7.7.7/32"), ("swarmpy-nodes", "169.254.83.83/32")], [],
         {"10.7.7.7/32": "lo"}),
        ([("swb4097", "10.48.0.254/24"), ("swb4097", "fd00::fe/64")],
         [("swb4097", "10.48.0.0/24"), ("swb4097", "fd00::/64")], {}),
        ([("br-8f64e9c08c67", "10.48.0.254/24")], [("br-8f64e9c08c67", "10.48.0.0/24")], {}),
        ([("br-8f64e9c08c67", "172.19.0.1/16")], [("br-8f64e9c08c67", "172.19.0.0/16")],
         {"172.19.0.0/16": "br-8f64e9c08c67"}),
    ],
    ids=[
        "lan", "google", "wide-lan", "default-routes", "nested", "ipv6", "loopback", "overlay",
        "swarm-bridge", "foreign-bridge",
    ],
)  # fmt: skip
def test_host_subnets_exclude_swarm_networks(
    addresses: InterfaceCidrs, routes: InterfaceCidrs, expected: dict[str, str]
) -> None:
    assert {subnet.subnet: subnet.interface for subnet in subnets_of(addresses, routes)} == expected


def test_own_addresses_and_nested_container_bridges_are_reported() -> None:
    addresses = [("eth0", "172.20.0.7/24"), ("eth0", "172.20.0.8/24"), ("docker0", "172.17.0.1/16")]
    found = subnets_of(addresses, [("eth0", "172.16.0.0/12"), ("docker0", "172.17.0.0/16")])
    assert [(one.subnet, one.interface, list(one.addresses)) for one in found] == [
        ("172.16.0.0/12", "eth0", ["172.17.0.1", "172.20.0.7", "172.20.0.8"]),
        ("172.17.0.0/16", "docker0", ["172.17.0.1"]),
    ]
