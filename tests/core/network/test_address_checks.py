"""Which joining nodes are refused behind NAT, and when IPv6 clients are hidden."""

import pytest

from swarmpy.core.network.address_checks import (
    hides_ipv6_clients,
    require_own_nat_address,
)
from swarmpy.errors import WrongState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY, PUBLISH_MODE_ROUTED

OUTER = "203.0.113.7"


def node(state=NODE_STATE_READY, subnet="192.168.1.0/24", interface="eth0"):
    subnets = [{"subnet": subnet, "interface": interface, "addresses": ["192.168.1.2"]}]
    description = {"hostname": "one", "encryption": "WireGuard", "subnets": subnets}
    return Node(status={"address": OUTER, "state": state}, description=description)


def test_only_another_host_behind_the_address_of_a_ready_node_is_refused():
    require_own_nat_address([node()], OUTER, "192.168.1.2")  # it joins again
    require_own_nat_address([node(NODE_STATE_DOWN)], OUTER, "192.168.1.3")
    require_own_nat_address([node()], "203.0.113.8", "192.168.1.3")
    require_own_nat_address([node()], "", "")
    with pytest.raises(WrongState, match=f"one already advertises {OUTER}"):
        require_own_nat_address([node()], OUTER, "192.168.1.3")


@pytest.mark.parametrize(
    ("port", "expected"),
    [
        ({}, True),
        ({"address": "2001:db8::1"}, True),
        ({"address": "192.0.2.1"}, False),
        ({"proxy_protocol": True}, False),
        ({"snat": True}, False),
        ({"mode": PUBLISH_MODE_ROUTED}, False),
    ],
)
def test_which_ports_hide_ipv6_clients(port, expected):
    spec = ServiceSpec(endpoint={"ports": [{"target": 80, "published": 2525, **port}]})
    assert hides_ipv6_clients(spec) == expected
