"""Incremental updates give the same result as recomputing from scratch."""

from __future__ import annotations

from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.agent.network.corrections import Corrections
from swarmpy.core.model.diff import Derived, changed_keys
from swarmpy.core.network.gossip_endpoints import Heard, corrected, tasks_of
from swarmpy.core.network.routing import Here, RoutingTables, routing_table
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_HEALTHY, GOSSIP_HEALTH_STARTING, GossipEndpoint
from swarmpy.pb.objects_pb2 import Network

MAPPINGS = st.dictionaries(st.sampled_from("abcd"), st.lists(st.booleans(), max_size=1))
HERE = Here("n0", {"net": Network(id="net", subnet="10.0.0.0/24")})
TASKS = st.integers(1, 5)
IDS = st.sampled_from("ab")


def balancer(key: str, port: int, tasks: set[int]) -> ServiceEndpoints:
    told = ServiceEndpoints(id=key)
    told.networks.add(network_id="net", virtual_address=f"10.0.0.{ord(key)}")
    frontend = told.frontends.add()
    frontend.port.published, frontend.port.snat = port, key == "b"
    for task in sorted(tasks):
        frontend.backends.add(task_id=f"t{task}", node_id=f"n{task % 3}", host="host", port=task)
        member = told.members.add(task_id=f"t{task}", node_id=f"n{task % 3}")
        member.addresses.add(network_id="net", address=f"10.0.0.{task}/24")
    return told


def endpoint(task: int, is_ready: bool) -> GossipEndpoint:
    return GossipEndpoint(
        network_id="net",
        task_id=f"t{task}",
        service_id="ab"[task % 2],
        address=f"10.0.0.{task}",
        health=GOSSIP_HEALTH_HEALTHY if is_ready else GOSSIP_HEALTH_STARTING,
    )


def after(told: dict[str, ServiceEndpoints], news: Any) -> dict[str, ServiceEndpoints]:
    """Return the managers' endpoints after an update, or after a removal given as an id."""
    if isinstance(news, str):
        return {key: service for key, service in told.items() if key != news}
    return {**told, news.id: news}


TOLD = st.builds(balancer, IDS, st.integers(1, 2), st.sets(TASKS)) | IDS
HEARD = st.lists(st.builds(endpoint, TASKS, st.booleans()), unique_by=lambda one: one.task_id)


@given(MAPPINGS, MAPPINGS)
def test_each_changed_key_is_found_once(old: dict[str, Any], new: dict[str, Any]) -> None:
    for other in (new, old | new):
        differing = [key for key in "abcd" if old.get(key) != other.get(key)]
        assert sorted(changed_keys(old, other)) == differing


@given(st.lists(st.tuples(MAPPINGS, st.integers(1, 2))))
def test_derived_mappings_follow_their_source_and_keep_earlier_results(steps: list[Any]) -> None:
    derived = Derived[str, list[bool], list[bool]](lambda _key, one, times: one * times or None)
    assert [derived.of(source, times) for source, times in steps] == [
        {key: value * times for key, value in source.items() if value} for source, times in steps
    ]


@settings(max_examples=200)
@given(st.lists(TOLD, min_size=6))
def test_a_routing_table_does_not_depend_on_earlier_ones(steps: list[Any]) -> None:
    tables, told = RoutingTables(), dict[str, ServiceEndpoints]()
    for news in steps:
        told = after(told, news)
        assert tables.next(told, HERE) == routing_table(told.values(), HERE)


@settings(max_examples=200)
@given(st.lists(TOLD | st.tuples(HEARD, st.sets(st.just("n1"))), min_size=6))
def test_incremental_gossip_corrections_match_a_full_recomputation(steps: list[Any]) -> None:
    corrections, told = Corrections(), dict[str, ServiceEndpoints]()
    ready: dict[str, list[GossipEndpoint]] = {}
    away, ever, listed = set[str](), set[str](), set[str]()
    for news in steps:
        if isinstance(news, tuple):
            heard, away = news
            corrections.hear({("net", entry.task_id): entry for entry in heard}, {}, away)
            ready = {
                entry.task_id: [entry] for entry in heard if entry.health == GOSSIP_HEALTH_HEALTHY
            }
        else:
            told = after(told, news)
        tasks = set[str]().union(*map(tasks_of, told.values()))
        ever, listed = ready.keys() | (ever & tasks), tasks | (listed & ready.keys())
        anew = corrected(told.values(), Heard(ready, {}, away, ever, listed))
        assert corrections.of(told) == {service.id: service for service in anew}


def test_entries_of_an_unchanged_service_are_reused() -> None:
    corrections, tables = Corrections(), RoutingTables()
    told = {"a": balancer("a", 1, {2}), "b": balancer("b", 2, {1})}
    before = tables.next(corrections.of(told), HERE).virtual
    corrections.hear({("net", "t5"): endpoint(5, is_ready=True)}, {}, frozenset())
    now = tables.next(corrections.of(told), HERE).virtual
    assert [now[key] is before[key] for key in sorted(now)] == [True, False]
