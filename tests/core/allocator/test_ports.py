from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.allocator.ports import DYNAMIC_PORTS, allocate_ports, holders_of, is_allocated
from swarmpy.core.model.actions import AllocatePorts
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import PROTOCOL_UDP, PortConfig
from tests.core.scheduler.placement_builders import host, mesh, routed, service


def written(*services: Service) -> dict[str, AllocatePorts]:
    return {action.service_id: action for action in allocate_ports(services, holders_of(services))}


def published(action: AllocatePorts) -> list[int]:
    return [port.published for port in action.ports]


def udp(number: int) -> PortConfig:
    port = mesh(number)
    port.protocol = PROTOCOL_UDP
    return port


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        ([], []),
        ([mesh(80)], [80]),
        ([mesh()], [30000]),
        ([mesh(), mesh(target=81)], [30000, 30001]),
        ([mesh(), mesh(30000, target=81)], [30001, 30000]),
        ([host()], [30000]),
        ([mesh(53), udp(53)], [53, 53]),
        ([routed(80), mesh()], [0, 30000]),
    ],
    ids=["none", "given", "dynamic", "two", "given-first", "host", "protocols", "routed"],
)
def test_a_service_gets_its_requested_ports(
    requests: list[PortConfig], expected: list[int]
) -> None:
    action = written(service("web", *requests))["web"]
    assert published(action) == expected
    assert not action.error


def test_a_conflict_names_the_owner_and_allocates_no_port() -> None:
    owner = service("db", mesh(5432), holds=[mesh(5432)])
    action = written(owner, service("web", mesh(80), mesh(5432)))["web"]
    assert action.error == "port 5432/tcp is already published by service db"
    assert action.ports == ()


def test_an_error_that_is_known_is_not_written_again() -> None:
    owner = service("db", mesh(80), holds=[mesh(80)])
    late = service("web", mesh(80))
    late.allocation_error = "port 80/tcp is already published by service db"
    assert written(owner, late) == {}


def test_a_port_is_free_again_when_its_service_is_gone() -> None:
    late = service("web", mesh(80))
    late.allocation_error = "port 80/tcp is already published by service db"
    assert not written(late)["web"].error


def test_the_older_of_two_services_gets_a_contested_port() -> None:
    actions = written(service("old", mesh(80)), service("new", mesh(80)))
    assert not actions["old"].error
    assert actions["new"].error == "port 80/tcp is already published by service old"


def test_a_service_that_is_being_removed_keeps_its_ports_and_gets_no_new_ones() -> None:
    leaving = service("old", mesh(80), holds=[mesh(80)])
    leaving.removing = True
    asking = service("older", mesh(90))
    asking.removing = True
    actions = written(leaving, asking, service("new", mesh(80)))
    assert list(actions) == ["new"]
    assert "service old" in actions["new"].error


@pytest.mark.parametrize(
    ("held", "requested", "clash"),
    [
        (host(80), host(80), False),
        (host(80), mesh(80), True),
        (mesh(80), host(80), True),
        (mesh(80), mesh(80), True),
        (mesh(80), udp(80), False),
    ],
    ids=["host-host", "host-mesh", "mesh-host", "mesh-mesh", "other-protocol"],
)
def test_only_host_ports_may_be_shared(
    held: PortConfig, requested: PortConfig, clash: bool
) -> None:
    action = written(service("a", held, holds=[held]), service("b", requested))["b"]
    assert bool(action.error) is clash


def test_a_dynamic_port_stays_when_other_ports_are_added() -> None:
    row = service("web", mesh(8080, target=90), mesh(), holds=[mesh(30007)])
    assert published(written(row)["web"]) == [8080, 30007]


def test_an_update_to_a_taken_port_keeps_what_the_service_had() -> None:
    owner = service("db", mesh(80), holds=[mesh(80)])
    row = service("web", mesh(80), holds=[mesh(8080)])
    action = written(owner, row)["web"]
    assert published(action) == [8080]
    assert action.error


def test_an_exhausted_dynamic_range_is_reported() -> None:
    full = service("full", *map(mesh, DYNAMIC_PORTS), holds=list(map(mesh, DYNAMIC_PORTS)))
    action = written(full, service("web", mesh()))["web"]
    assert action.error == "no port from 30000 to 32767 is free for port 80"


ASKS = st.lists(
    st.builds(
        lambda make, number, target: make(number, target=target),
        st.sampled_from([mesh, host]),
        st.sampled_from([0, 0, 80, 81, 30000, 30001]),
        st.integers(1, 3),
    ),
    max_size=3,
    unique_by=lambda port: port.published or -port.target,
)


def write(services: Sequence[Service]) -> None:
    for action in allocate_ports(services, holders_of(services)):
        row = next(row for row in services if row.id == action.service_id)
        del row.ports[:]
        row.ports.extend(action.ports)
        row.ports_allocated = not action.error
        row.allocation_error = action.error


@given(requests=st.lists(ASKS, max_size=5))
def test_no_mesh_port_is_ever_given_twice(requests: list[list[PortConfig]]) -> None:
    services = [service(f"s{i}", *of_one) for i, of_one in enumerate(requests)]
    write(services)
    write(services)
    held: dict[int, list[PortConfig]] = {}
    for row in services:
        assert is_allocated(row) or row.allocation_error
        for port in row.ports:
            assert port.published
            held.setdefault(port.published, []).append(port)
    for ports in held.values():
        assert len(ports) == 1 or all(port.mode == host().mode for port in ports)
    assert not written(*services), "allocation converges"


def test_two_services_may_publish_one_port_at_different_addresses() -> None:
    def at(address: str) -> PortConfig:
        port = mesh(80)
        port.address = address
        return port

    here, there = service("here", at("10.0.0.1")), service("there", at("10.0.0.2"))
    everywhere, again = service("everywhere", mesh(80)), service("again", at("10.0.0.2"))
    actions = written(here, there, everywhere, again)
    assert not actions["here"].error
    assert not actions["there"].error
    assert actions["everywhere"].error == "port 80/tcp is already published by service here"
    assert actions["again"].error == "port 80/tcp is already published by service there"
