from ipaddress import IPv4Network

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.allocator.subnets import allocate_subnets, overlap_of
from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.records import AddressRecord, Answer, PointerRecord
from swarmpy.core.dns.zone import Zone
from swarmpy.core.model.actions import AllocateSubnet
from swarmpy.core.network.dual_stack import DualStack, ipv6_counterpart, ipv6_subnet_of
from swarmpy.pb.dispatcher_pb2 import Guard, Opening
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec
from tests.core.dns.names import reverse_name
from tests.core.dns.sample_zone import SERVICES, SHOP

BOTH = Network(subnet="10.1.0.0/24", ipv6_subnet="fd00:1::/64")
NETWORKS = DualStack.of([Network(subnet="10.2.0.0/24"), BOTH, Network()])


def test_the_ipv6_address_has_the_same_offset() -> None:
    assert ipv6_counterpart("10.20.0.254", "10.20.0.0/24", "fd00:5::/64") == "fd00:5::fe"
    assert NETWORKS.ipv6("10.1.0.7") == "fd00:1::7"
    assert NETWORKS.ipv6("10.2.0.7") == ""
    assert NETWORKS.ipv4("fd00:2::7") == ""
    assert NETWORKS.ipv4("fd00:1::100") == "", "outside the /24"


@given(number=st.integers(0, 2**24 - 1))
def test_address_mapping_round_trips(number: int) -> None:
    networks = DualStack((("10.0.0.0/8", "fd00::/104"),))
    address = str(IPv4Network("10.0.0.0/8")[number])
    assert networks.ipv4(networks.ipv6(address)) == address


def test_a_network_without_a_requested_subnet_gets_a_unique_local_one() -> None:
    first, second = (Network(id=one, spec=NetworkSpec(ipv6=True)) for one in ("a", "b"))
    assert ipv6_subnet_of(first).startswith("fd")
    assert ipv6_subnet_of(first).endswith("::/64")
    assert ipv6_subnet_of(first) != ipv6_subnet_of(second)
    assert ipv6_subnet_of(Network(id="a")) == ""
    assert list(allocate_subnets([first], [])) == [
        AllocateSubnet("a", "10.48.0.0/24", ipv6_subnet_of(first))
    ]


@pytest.mark.parametrize(
    ("requested", "expected"),
    [
        ("fd00:1::/48", ("fd00:1::/48", "fd00:1::/64")),
        ("fd00:2::/64", None),
    ],
)
def test_no_two_networks_share_ipv6_addresses(
    requested: str, expected: tuple[str, str] | None
) -> None:
    assert overlap_of(NetworkSpec(name="other", ipv6_subnet=requested), BOTH) == expected


def test_aaaa_records_exist_on_dual_stack_networks() -> None:
    def resolve(name: str, kind: str = "AAAA") -> Answer | None:
        return answer(Zone(SERVICES, dual_stack=NETWORKS), SHOP, name, kind)

    tasks = Answer(tuple(AddressRecord(f"fd00:1::{number}") for number in ("b", "c", "d")))
    assert resolve("tasks.web") == tasks
    assert resolve("web") == tasks, "VIPs are IPv4 only"
    assert resolve("store") == Answer(), "on a network without IPv6"
    assert resolve(reverse_name("fd00:1::15"), "PTR") == Answer(
        (PointerRecord("db-0.db.shop.svc.cluster.local"),)
    )


@pytest.mark.parametrize(
    ("ipv4", "ipv6"),
    [
        ("0.0.0.0/0", ["::/0"]),
        ("10.0.0.0/8", ["fd00:1::/64"]),
        ("10.1.0.0/24", ["fd00:1::/64"]),
        ("10.1.0.7/32", ["fd00:1::7/128"]),
        ("10.1.0.8/30", ["fd00:1::8/126"]),
        ("10.2.0.7/32", []),
        ("192.0.2.0/24", []),
    ],
)
def test_policies_include_the_corresponding_ipv6_addresses(ipv4: str, ipv6: list[str]) -> None:
    guard = Guard(addresses=["10.1.0.1", "10.2.0.1"], ingress=[Opening(subnets=[ipv4])])
    both = NETWORKS.extend_guard(guard)
    assert both.addresses == ["10.1.0.1", "10.2.0.1", "fd00:1::1"]
    assert both.ingress[0].subnets == [ipv4, *ipv6]
    assert DualStack().extend_guard(guard) == guard
