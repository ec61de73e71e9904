from collections.abc import Sequence
from ipaddress import IPv4Interface, IPv4Network

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.allocator.addresses import RESERVED, AddressPool
from swarmpy.core.allocator.subnets import allocate_subnets, clashing_network
from swarmpy.core.model.actions import AllocateSubnet
from swarmpy.core.model.events import RecordEvent
from swarmpy.pb.objects_pb2 import Network
from tests.core.scheduler.placement_builders import network


def subnets(
    networks: Sequence[Network], pools: Sequence[str] = (), held: Sequence[str] = ()
) -> list[str]:
    return [
        action.subnet if isinstance(action, AllocateSubnet) else action.event.message
        for action in allocate_subnets(networks, pools, held)
        if isinstance(action, AllocateSubnet | RecordEvent)
    ]


@pytest.mark.parametrize(
    ("networks", "pools", "held", "expected"),
    [
        ([network("a"), network("b")], [], [], ["10.48.0.0/24", "10.48.1.0/24"]),
        ([network("a", subnet="10.48.0.0/24"), network("b")], [], [], ["10.48.1.0/24"]),
        ([network("a", subnet="10.48.0.0/23"), network("b")], [], [], ["10.48.2.0/24"]),
        ([network("a", subnet="10.48.1.0/26"), network("b")], [], [], ["10.48.0.0/24"]),
        ([network("a")], [], ["10.48.0.0/24"], ["10.48.1.0/24"]),
        (
            [network("a"), network("b", requested="10.48.0.0/16")],
            [],
            [],
            ["10.48.0.0/16", "10.49.0.0/24"],
        ),
        ([network("a", driver="host")], [], [], []),
        (
            [network("a"), network("b"), network("c")],
            ["10.9.0.0/24", "10.8.0.0/24"],
            [],
            [
                "10.9.0.0/24",
                "10.8.0.0/24",
                "network c has no subnet: every /24 of 10.9.0.0/24, 10.8.0.0/24 is in use "
                "by a network or a node",
            ],
        ),
        (
            [network("a", subnet="10.5.0.0/24"), network("b", requested="10.5.0.0/16")],
            [],
            [],
            ["network b has no subnet: 10.5.0.0/16 overlaps with a subnet that is in use"],
        ),
    ],
    ids=["two", "next", "larger", "gap", "held", "asked-first", "host", "exhausted", "overlap"],
)
def test_each_network_gets_its_own_subnet_or_an_event(
    networks: list[Network], pools: list[str], held: list[str], expected: list[str]
) -> None:
    assert subnets(networks, pools, held) == expected


@given(
    taken=st.lists(
        st.builds(
            lambda number, bits: str(IPv4Network((10 << 24 | number << 8, bits), strict=False)),
            st.integers(0, 15),
            st.integers(22, 26),
        ),
        max_size=6,
    ),
    count=st.integers(1, 6),
)
def test_subnets_from_a_pool_never_overlap(taken: list[str], count: int) -> None:
    networks = [network(f"n{i}") for i in range(count)]
    pool = IPv4Network("10.0.0.0/21")
    given_out = [
        IPv4Network(action.subnet)
        for action in allocate_subnets(networks, [str(pool)], taken)
        if isinstance(action, AllocateSubnet)
    ]
    others = [IPv4Network(subnet) for subnet in taken]
    for i, one in enumerate(given_out):
        assert one.subnet_of(pool)
        assert not any(one.overlaps(other) for other in (*others, *given_out[:i]))
    free = [s for s in pool.subnets(new_prefix=24) if not any(s.overlaps(o) for o in others)]
    assert len(given_out) == min(count, len(free)), "nothing free is left unused"


def test_a_subnet_overlap_is_detected_before_the_network_is_created() -> None:
    rows = [network("a", subnet="10.1.0.0/16"), network("b", requested="10.2.0.0/16")]
    assert clashing_network(network("c", requested="10.1.2.0/24").spec, rows) == rows[0]
    assert clashing_network(network("c", requested="10.2.2.0/24").spec, rows) == rows[1]
    assert clashing_network(network("b", requested="10.2.2.0/24").spec, rows) is None
    assert clashing_network(network("c").spec, rows) is None


def test_gateways_and_the_ends_of_a_subnet_are_never_given() -> None:
    free = AddressPool("10.0.0.0/26", [], gateway="10.0.0.62")
    given_out = [address for _ in range(64) if (address := free.allocate())]
    assert given_out == [f"10.0.0.{i}/26" for i in range(1, 64 - RESERVED)]
    assert free.size == len(given_out) == 61


def test_a_freed_address_is_given_again_last() -> None:
    free = AddressPool("10.0.0.0/26", ["10.0.0.1/26", "10.0.0.60/26"], gateway="10.0.0.62")
    assert [free.allocate(), free.allocate()] == ["10.0.0.61/26", "10.0.0.2/26"]
    free.release("10.0.0.61/26")
    assert free.allocate() == "10.0.0.3/26"


def test_a_reserved_address_is_only_allocated_on_request() -> None:
    free = AddressPool(
        "10.0.0.0/29", ["10.0.0.1/29"], reserved=["10.0.0.2", "10.9.9.9"], gateway="10.0.0.6"
    )
    assert [free.allocate(), free.allocate(), free.allocate(), free.allocate()] == [
        "10.0.0.3/29", "10.0.0.4/29", "10.0.0.5/29", None,
    ]  # fmt: skip
    assert free.unavailable_reason("10.0.0.2") == ""
    assert free.allocate_specific("10.0.0.2") == "10.0.0.2/29"
    assert free.unavailable_reason("10.0.0.2") == "is already in use"
    assert free.unavailable_reason("10.0.0.6") == "is not an assignable address in 10.0.0.0/29"
    free.release("10.0.0.2/29")
    assert free.allocate() is None


@given(taken=st.sets(st.integers(1, 62)), prefix=st.just(26))
def test_every_free_address_is_given_exactly_once(taken: set[int], prefix: int) -> None:
    free = AddressPool(
        f"10.0.0.0/{prefix}", [f"10.0.0.{i}/{prefix}" for i in taken], gateway="10.0.0.62"
    )
    given_out = []
    while (address := free.allocate()) is not None:
        given_out.append(int(IPv4Interface(address).ip) & 0xFF)
    assert sorted(given_out) == sorted(set(range(1, 62)) - taken)


def test_another_gateway_leaves_the_default_one_to_the_task_that_requests_it() -> None:
    free = AddressPool("10.0.0.0/29", [], gateway="10.0.0.1")
    given_out = [address for _ in range(8) if (address := free.allocate())]
    assert given_out == [f"10.0.0.{i}/29" for i in (2, 3, 4, 5)]
    assert "not an assignable address" in free.unavailable_reason("10.0.0.1")
    assert free.allocate_specific("10.0.0.6") == "10.0.0.6/29"
    free.release("10.0.0.6/29")
    assert free.allocate() is None


def test_a_task_at_the_last_address_does_not_cause_the_reuse_of_freed_ones() -> None:
    free = AddressPool("10.0.0.0/24", ["10.0.0.9", "10.0.0.254"], gateway="10.0.0.1")
    assert free.allocate() == "10.0.0.10/24"
