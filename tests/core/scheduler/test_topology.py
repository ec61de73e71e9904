"""Affinity, anti-affinity and topology spread."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import pytest

from swarmpy.core.model.actions import AssignTask, SetPendingReason
from swarmpy.core.scheduler.constraint import find_value
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.scheduler.node_info import build_node_infos
from swarmpy.core.scheduler.place import Placement as Placed
from swarmpy.core.scheduler.place import place
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TaskAffinity,
    TopologySpread,
)
from tests.core.scheduler.placement_builders import node, service, task
from tests.core.scheduler.test_place import nodes_of

RUNNING = TASK_STATE_RUNNING
ZONE = "node.labels.zone"
HOST = "node.hostname"


def zoned(*zones: str, **fields: Any) -> list[Node]:
    """Return nodes "a", "b"... in these zones; "" is none."""
    return [
        node("abcdefgh"[i], labels={"zone": zone} if zone else {}, **fields)
        for i, zone in enumerate(zones)
    ]


def services(*names: str, **labelled: Mapping[str, str]) -> dict[str, Service]:
    rows = {name: service(name) for name in (*names, *labelled)}
    for name, labels in labelled.items():
        rows[name].spec.labels.update(labels)
    return rows


SERVICES = services("web", "db", cache={"tier": "back"}, queue={"tier": "back"})


def affinity_to(target: str = "", key: str = HOST, weight: int = 0, **labels: str) -> Placement:
    return Placement(
        affinity=[TaskAffinity(service=target, labels=labels, topology_key=key, weight=weight)]
    )


def anti_affinity_to(
    target: str = "", key: str = HOST, weight: int = 0, **labels: str
) -> Placement:
    [term] = affinity_to(target, key, weight, **labels).affinity
    return Placement(anti_affinity=[term])


def spread_over(key: str, most: int = 1, *, anyway: bool = False) -> Placement:
    rule = TopologySpread(topology_key=key, max_skew=most, schedule_anyway=anyway)
    return Placement(topology_spread=[rule])


def group(count: int, placement: Placement, name: str = "web", **fields: Any) -> list[Task]:
    return [
        task(f"{name}{i:02}", service=name, placement=placement, slot=i + 1, **fields)
        for i in range(count)
    ]


def on(node_id: str, name: str, **fields: Any) -> Task:
    return task(f"{name}@{node_id}", service=name, on=node_id, state=RUNNING, **fields)


def placed(
    waiting: Sequence[Task],
    nodes: Sequence[Node],
    others: Iterable[Task] = (),
    rows: Mapping[str, Service] = SERVICES,
) -> list[Placed]:
    return list(
        place(
            waiting,
            build_node_infos(nodes, [*others, *waiting], 0),
            SchedulingContext(services=rows),
        )
    )


def where(actions: Iterable[Placed]) -> Counter[str]:
    return Counter(nodes_of(actions))


# --- required


@pytest.mark.parametrize(
    ("placement", "expected"),
    [
        (affinity_to("db"), {"b"}),
        (affinity_to("db", ZONE), {"a", "b"}),
        (affinity_to(tier="back"), {"c"}),
        (affinity_to("queue"), set()),
        (anti_affinity_to("db"), {"a", "c", "d"}),
        (anti_affinity_to("db", ZONE), {"c", "d"}),
        (anti_affinity_to(tier="back"), {"a", "b", "d"}),
        (anti_affinity_to("queue"), {"a", "b", "c", "d"}),
    ],
    ids=[
        "host", "zone", "labels", "nowhere",
        "not-host", "not-zone", "not-labels", "not-nowhere",
    ],
)  # fmt: skip
def test_required_affinity_and_anti_affinity_restrict_the_nodes(
    placement: Placement, expected: set[str]
) -> None:
    nodes = zoned("x", "x", "y", "")
    others = [on("b", "db"), on("c", "cache")]
    assert set(where(placed(group(8, placement), nodes, others))) == expected


def test_a_stopping_task_does_not_count_for_affinity() -> None:
    leaving = on("a", "db", desired=TASK_STATE_SHUTDOWN)
    assert not nodes_of(placed(group(1, affinity_to("db")), zoned("x"), [leaving]))
    assert nodes_of(placed(group(1, anti_affinity_to("db")), zoned("x"), [leaving])) == ["a"]


def test_anti_affinity_is_symmetric() -> None:
    exclusive = on("a", "db", placement=anti_affinity_to("web", ZONE))
    nodes = zoned("x", "x", "y")
    assert where(placed(group(3, Placement()), nodes, [exclusive])) == {"c": 3}
    waiting = [*group(1, anti_affinity_to("web", ZONE), "db"), *group(3, Placement())]
    actions = placed(waiting, nodes)
    assert nodes_of(actions)[0] == "a"
    assert set(nodes_of(actions)[1:]) == {"c"}, "also what the same decision places"


def test_the_self_anti_affinity_of_an_older_version_does_not_block_the_new_one() -> None:
    old = on("a", "web", placement=anti_affinity_to("web"))
    assert nodes_of(placed(group(1, Placement()), zoned("x"), [old])) == ["a"]


def test_self_anti_affinity_allows_one_task_per_domain() -> None:
    nodes = zoned("x", "x", "y", "y", "")
    actions = placed(group(6, anti_affinity_to("web", ZONE)), nodes)
    zone_of = {one.id: find_value(ZONE, one) or "" for one in nodes}
    zones = [zone_of[node_id] for node_id in nodes_of(actions)]
    assert sorted(zones) == ["", "", "", "", "x", "y"], "a node without a zone is in no domain"
    assert where(placed(group(6, anti_affinity_to("web")), nodes)) == dict.fromkeys("abcde", 1)


def test_a_first_task_may_go_anywhere_and_the_others_follow_it() -> None:
    nodes = zoned("x", "y", "y", cpus=2)
    assert set(where(placed(group(4, affinity_to("web", ZONE), cpus=1), nodes))) == {"a"}
    others = [on("b", "web")]
    assert where(placed(group(4, affinity_to("web", ZONE), cpus=1), nodes, others)) == {
        "b": 2,
        "c": 2,
    }


def test_affinity_targets_are_placed_first_in_any_input_order() -> None:
    chain = [*group(2, affinity_to("db"), "web"), *group(1, affinity_to("cache"), "db")]
    chain += group(1, Placement(constraints=["node.id==b"]), "cache")
    actions = placed(chain, zoned("x", "x", "y"))
    assert [(a.task_id, a.node_id) for a in actions if isinstance(a, AssignTask)] == [
        ("cache00", "b"), ("db00", "b"), ("web00", "b"), ("web01", "b"),
    ]  # fmt: skip


def test_mutual_required_affinities_stay_pending() -> None:
    waiting = [*group(1, affinity_to("db"), "web"), *group(1, affinity_to("web"), "db")]
    actions = placed(waiting, zoned("x"))
    assert actions == [
        SetPendingReason(
            "web00",
            "no suitable node; needs a task of db on the same node.hostname (missing on 1 of 1); "
            "closest match is host-a: run db there, or give the affinity a weight",
        ),
        SetPendingReason(
            "db00",
            "no suitable node; needs a task of web on the same node.hostname (missing on 1 of 1); "
            "closest match is host-a: run web there, or give the affinity a weight",
        ),
    ]


def test_a_global_task_checks_its_affinity_only_on_its_own_node() -> None:
    waiting = [
        task("ta", on="a", placement=affinity_to("db")),
        task("tb", on="b", placement=affinity_to("db")),
        *group(1, Placement(constraints=["node.id==b"]), "db"),
    ]
    actions = placed(waiting, zoned("x", "x"))
    assert [a.task_id for a in actions if isinstance(a, AssignTask)] == ["db00", "tb"]


# --- preferred


def test_a_preferred_affinity_is_followed_while_there_is_capacity() -> None:
    nodes = zoned("x", "x", "y", cpus=2)
    waiting = group(5, affinity_to("db", ZONE, weight=1), cpus=1)
    assert where(placed(waiting, nodes, [on("a", "db")])) == {"a": 2, "b": 2, "c": 1}


def test_a_preferred_anti_affinity_is_followed_while_there_is_capacity() -> None:
    nodes = zoned("x", "y", "z", cpus=2)
    waiting = group(5, anti_affinity_to("db", weight=1), cpus=1)
    assert where(placed(waiting, nodes, [on("a", "db")])) == {"b": 2, "c": 2, "a": 1}


def test_the_preference_with_the_higher_weight_wins() -> None:
    preferences = Placement(
        affinity=affinity_to("db", weight=40).affinity,
        anti_affinity=anti_affinity_to("cache", ZONE, weight=60).anti_affinity,
    )
    others = [on("a", "db"), on("b", "cache")]
    assert nodes_of(placed(group(1, preferences), zoned("x", "x", "y"), others)) == ["c"]


def test_preferred_self_affinity_packs_and_self_anti_affinity_spreads() -> None:
    nodes = zoned("x", "x", "y", "y", "z")
    assert set(where(placed(group(6, affinity_to("web", ZONE, weight=5)), nodes))) == {"a", "b"}
    first_three = nodes_of(placed(group(6, anti_affinity_to("web", ZONE, weight=5)), nodes))[:3]
    assert {find_value(ZONE, one) for one in nodes if one.id in first_three} == {"x", "y", "z"}


# --- topology spread


@pytest.mark.parametrize(
    ("most", "count", "expected"),
    [
        (1, 9, {"x": 2, "y": 2, "z": 1}),
        (2, 9, {"x": 3, "y": 3, "z": 1}),
        (9, 9, {"x": 4, "y": 4, "z": 1}),
    ],
)
def test_no_zone_exceeds_the_minimum_by_more_than_the_max_skew(
    most: int, count: int, expected: dict[str, int]
) -> None:
    nodes = [node("a", labels={"zone": "x"}, cpus=4), node("b", labels={"zone": "y"}, cpus=4)]
    nodes.append(node("c", labels={"zone": "z"}, cpus=1))
    actions = placed(group(count, spread_over(ZONE, most), cpus=1), nodes)
    zones = {one.id: str(find_value(ZONE, one)) for one in nodes}
    assert Counter(zones[node_id] for node_id in nodes_of(actions)) == expected


def test_schedule_anyway_minimizes_the_skew() -> None:
    nodes = [node("a", labels={"zone": "x"}, cpus=9), node("b", labels={"zone": "y"}, cpus=1)]
    actions = placed(group(5, spread_over(ZONE, anyway=True), cpus=1), nodes)
    assert where(actions) == {"a": 4, "b": 1}
    liked = Placement(topology_spread=spread_over(ZONE, anyway=True).topology_spread)
    liked.preferences.add(constraint="node.id==a", weight=100)
    nodes[1].description.resources.nano_cpus *= 9
    assert where(placed(group(6, liked, cpus=1), nodes)) == {"a": 3, "b": 3}


@pytest.mark.parametrize("anyway", [False, True])
def test_a_skew_over_hosts_is_kept_against_a_preference(anyway: bool) -> None:
    nodes = zoned("x", "x", "y", cpus=9)
    preferred = spread_over(HOST, 2, anyway=anyway)
    preferred.preferences.add(constraint="node.id==b", weight=100)
    taken = nodes_of(placed(group(9, preferred, cpus=1), nodes))
    assert taken[:2] == ["b", "b"]
    assert max(Counter(taken).values()) - min(Counter(taken).values()) <= 2
    assert len(set(taken)) == 3


def test_a_zone_without_a_feasible_node_does_not_set_the_minimum() -> None:
    nodes = [*zoned("x", "y"), node("c", labels={"zone": "z"}, state=NODE_STATE_DOWN)]
    assert where(placed(group(6, spread_over(ZONE)), nodes)) == {"a": 3, "b": 3}


def test_a_node_without_the_label_takes_none_or_comes_last() -> None:
    nodes = zoned("", "x", cpus=2)
    assert where(placed(group(3, spread_over(ZONE), cpus=1), nodes)) == {"b": 2}
    assert where(placed(group(3, spread_over(ZONE, anyway=True), cpus=1), nodes)) == {
        "b": 2,
        "a": 1,
    }
