"""Incremental updates give the same result as recomputing from scratch."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.agent.network.endpoint_merger import EndpointMerger
from swarmpy.core.model.diff import DerivedMapping, changed_keys
from swarmpy.core.network.endpoints import service_endpoints
from swarmpy.core.network.gossip_endpoints import GossipedEndpoints, apply_gossip, tasks_of
from swarmpy.core.network.routing import LocalNode, RoutingTableBuilder, routing_table
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_HEALTHY, GOSSIP_HEALTH_STARTING, GossipEndpoint
from swarmpy.pb.objects_pb2 import Network, Service, Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_ORPHANED, TASK_STATE_STARTING
from tests.support.examples import examples

MAPPINGS = st.dictionaries(st.sampled_from("abcd"), st.lists(st.booleans(), max_size=1))
LOCAL_NODE = LocalNode("n0", {"net": Network(id="net", subnet="10.0.0.0/24")})
TASKS = st.integers(1, 5)
IDS = st.sampled_from("ab")


def balancer(key: str, port: int, tasks: set[int]) -> ServiceEndpoints:
    services = ServiceEndpoints(id=key)
    services.networks.add(network_id="net", virtual_address=f"10.0.0.{ord(key)}")
    frontend = services.frontends.add()
    frontend.port.published, frontend.port.snat = port, key == "b"
    for task in sorted(tasks):
        frontend.backends.add(task_id=f"t{task}", node_id=f"n{task % 3}", host="host", port=task)
        member = services.members.add(task_id=f"t{task}", node_id=f"n{task % 3}")
        member.addresses.add(network_id="net", address=f"10.0.0.{task}/24")
    return services


def endpoint(task: int, is_ready: bool) -> GossipEndpoint:
    return GossipEndpoint(
        network_id="net",
        task_id=f"t{task}",
        service_id="ab"[task % 2],
        address=f"10.0.0.{task}",
        health=GOSSIP_HEALTH_HEALTHY if is_ready else GOSSIP_HEALTH_STARTING,
    )


def after(services: dict[str, ServiceEndpoints], update: Any) -> dict[str, ServiceEndpoints]:
    """Return the managers' endpoints after an update, or after a removal given as an id."""
    if isinstance(update, str):
        return {key: service for key, service in services.items() if key != update}
    return {**services, update.id: update}


MANAGER_UPDATES = st.builds(balancer, IDS, st.integers(1, 2), st.sets(TASKS)) | IDS
GOSSIP_UPDATES = st.lists(
    st.builds(endpoint, TASKS, st.booleans()), unique_by=lambda one: one.task_id
)


@given(MAPPINGS, MAPPINGS)
def test_each_changed_key_is_found_once(old: dict[str, Any], new: dict[str, Any]) -> None:
    for other in (new, old | new):
        differing = [key for key in "abcd" if old.get(key) != other.get(key)]
        assert sorted(changed_keys(old, other)) == differing


@given(st.lists(st.tuples(MAPPINGS, st.integers(1, 2))))
def test_derived_mappings_follow_their_source_and_keep_earlier_results(steps: list[Any]) -> None:
    derived = DerivedMapping[str, list[bool], list[bool]](
        lambda _key, one, times: one * times or None
    )
    assert [derived.update(source, times) for source, times in steps] == [
        {key: value * times for key, value in source.items() if value} for source, times in steps
    ]


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(st.lists(MANAGER_UPDATES, min_size=6))
def test_a_routing_table_does_not_depend_on_earlier_ones(steps: list[Any]) -> None:
    tables, services = RoutingTableBuilder(), dict[str, ServiceEndpoints]()
    for update in steps:
        services = after(services, update)
        assert tables.next(services, LOCAL_NODE) == routing_table(services.values(), LOCAL_NODE)


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(st.lists(MANAGER_UPDATES | st.tuples(GOSSIP_UPDATES, st.sets(st.just("n1"))), min_size=6))
def test_incremental_gossip_corrections_match_a_full_recomputation(steps: list[Any]) -> None:
    corrections, services = EndpointMerger(), dict[str, ServiceEndpoints]()
    ready: dict[str, list[GossipEndpoint]] = {}
    down, ever, listed = set[str](), set[str](), set[str]()
    for update in steps:
        if isinstance(update, tuple):
            gossiped, down = update
            corrections.apply_gossip(
                {("net", entry.task_id): entry for entry in gossiped}, {}, down
            )
            ready = {
                entry.task_id: [entry]
                for entry in gossiped
                if entry.health == GOSSIP_HEALTH_HEALTHY
            }
        else:
            services = after(services, update)
        tasks = set[str]().union(*map(tasks_of, services.values()))
        ever, listed = ready.keys() | (ever & tasks), tasks | (listed & ready.keys())
        recomputed = apply_gossip(
            services.values(), GossipedEndpoints(ready, {}, down, ever, listed)
        )
        assert corrections.merge(services) == {service.id: service for service in recomputed}


def test_entries_of_an_unchanged_service_are_reused() -> None:
    corrections, tables = EndpointMerger(), RoutingTableBuilder()
    services = {"a": balancer("a", 1, {2}), "b": balancer("b", 2, {1})}
    before = tables.next(corrections.merge(services), LOCAL_NODE).virtual
    corrections.apply_gossip({("net", "t5"): endpoint(5, is_ready=True)}, {}, frozenset())
    now = tables.next(corrections.merge(services), LOCAL_NODE).virtual
    assert [now[key] is before[key] for key in sorted(now)] == [True, False]


def test_gossip_does_not_add_a_task_whose_volume_has_failed_over() -> None:
    service = Service(id="b")
    old, new = (
        Task(id=key, volumes={"data": "v"}, status=TaskStatus(state=state))
        for key, state in (("t1", TASK_STATE_ORPHANED), ("t3", TASK_STATE_STARTING))
    )
    assigned, merger = balancer("b", 1, set()), EndpointMerger()
    assigned.orphaned_task_ids.extend(service_endpoints(service, [old, new], {}).orphaned_task_ids)
    merger.merge({"b": assigned})
    merger.apply_gossip({("net", f"t{task}"): endpoint(task, True) for task in (1, 3)}, {}, ())
    assert tasks_of(merger.merge({"b": assigned})["b"]) == {"t3"}


def test_gossip_adds_a_task_only_without_a_leader() -> None:
    assigned, merger = {"b": balancer("b", 1, {1})}, EndpointMerger()
    merger.apply_gossip({("net", f"t{task}"): endpoint(task, True) for task in (1, 3)}, {}, ())
    for has_leader, expected in ((True, {"t1"}), (False, {"t1", "t3"}), (True, {"t1"})):
        merger.set_connected(has_leader=has_leader)
        assert tasks_of(merger.merge(assigned)["b"]) == expected
