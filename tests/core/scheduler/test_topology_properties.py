"""Property test: placements obey all topology rules, and a task is only pending if it must be."""

from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.actions import AssignTask, SetPendingReason
from swarmpy.core.scheduler.constraint import find_value
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import TaskAffinity, TopologySpread
from tests.core.scheduler.placement_builders import node, task
from tests.core.scheduler.test_topology import HOST, RUNNING, ZONE, group, placed

KEYS = st.sampled_from([ZONE, HOST, "node.labels.rack"])
NAMES = ["web", "db", "cache"]
TERMS = st.builds(
    TaskAffinity,
    service=st.sampled_from(NAMES),
    topology_key=KEYS,
    weight=st.sampled_from([0, 0, 7]),
)
RULES = st.builds(
    TopologySpread, topology_key=KEYS, max_skew=st.integers(1, 2), schedule_anyway=st.booleans()
)
PLACEMENTS = st.builds(
    Placement,
    affinity=st.lists(TERMS, max_size=1),
    anti_affinity=st.lists(TERMS, max_size=1),
    topology_spread=st.lists(RULES, max_size=2),
    spread=st.sampled_from([[], [ZONE]]),
)
LABELS = st.fixed_dictionaries(
    {}, optional={"zone": st.sampled_from("xy"), "rack": st.sampled_from("pq")}
)


def domain_of(key: str, one: Node, nodes: Sequence[Node]) -> set[str]:
    """Return the ids of the nodes in a node's domain for a key."""
    value = find_value(key, one)
    return {other.id for other in nodes if value is not None and find_value(key, other) == value}


def respects_skew(row: Task, one: Node, nodes: Sequence[Node], assigned: Sequence[Task]) -> bool:
    for rule in (rule for rule in row.spec.placement.topology_spread if not rule.schedule_anyway):
        own = [r.node_id for r in assigned if r.service_name == row.service_name]
        counts = {
            value: sum(i in domain_of(rule.topology_key, n, nodes) for i in own)
            for n in nodes
            if (value := find_value(rule.topology_key, n)) is not None
        }
        value = find_value(rule.topology_key, one)
        if value is None or counts[value] + 1 - min(counts.values()) > rule.max_skew:
            return False
    return True


def is_allowed(row: Task, one: Node, nodes: Sequence[Node], assigned: Sequence[Task]) -> bool:
    """Return whether a task may run on a node, by a naive reference implementation."""

    def has(term: TaskAffinity, ids: set[str]) -> bool:
        return any(r.service_name == term.service and r.node_id in ids for r in assigned)

    placements = row.spec.placement
    for term in (term for term in placements.affinity if not term.weight):
        keyed = {n.id for n in nodes if find_value(term.topology_key, n) is not None}
        is_first = term.service == row.service_name and not has(term, keyed)
        if not has(term, domain_of(term.topology_key, one, nodes)) and not (
            is_first and one.id in keyed
        ):
            return False
    for term in (term for term in placements.anti_affinity if not term.weight):
        if has(term, domain_of(term.topology_key, one, nodes)):
            return False
    for other in (r for r in assigned if r.service_name != row.service_name):
        for term in (term for term in other.spec.placement.anti_affinity if not term.weight):
            if term.service == row.service_name and other.node_id in domain_of(
                term.topology_key, one, nodes
            ):
                return False
    if not respects_skew(row, one, nodes, assigned):
        return False
    used = sum(r.spec.reservations.nano_cpus for r in assigned if r.node_id == one.id)
    return used + row.spec.reservations.nano_cpus <= one.description.resources.nano_cpus


@given(
    labels=st.lists(LABELS, min_size=1, max_size=5),
    placements=st.lists(PLACEMENTS, min_size=3, max_size=3),
    counts=st.lists(st.integers(0, 5), min_size=3, max_size=3),
    present=st.lists(st.tuples(st.sampled_from(NAMES), st.integers(0, 4)), max_size=4),
    room=st.integers(1, 3),
)
def test_every_placement_is_allowed_and_no_placeable_task_stays_pending(
    labels: list[dict[str, str]],
    placements: list[Placement],
    counts: list[int],
    present: list[tuple[str, int]],
    room: int,
) -> None:
    nodes = [node("abcde"[i], labels=has, cpus=room + 4) for i, has in enumerate(labels)]
    assigned = [
        task(f"p{i}", service=name, on=nodes[at % len(nodes)].id, state=RUNNING, cpus=1,
             placement=placements[NAMES.index(name)])
        for i, (name, at) in enumerate(present)
    ]  # fmt: skip
    waiting = [
        row for i, name in enumerate(NAMES) for row in group(counts[i], placements[i], name, cpus=1)
    ]
    by_id = {row.id: row for row in waiting}
    node_by_id = {one.id: one for one in nodes}
    actions = placed(waiting, nodes, assigned)
    assert {action.task_id for action in actions} == set(by_id)
    assert actions == placed(waiting, nodes, assigned), "equal states give equal decisions"
    for action in actions:
        if isinstance(action, AssignTask):
            row = by_id[action.task_id]
            assert is_allowed(row, node_by_id[action.node_id], nodes, assigned)
            row.node_id = action.node_id
            assigned.append(row)
    for action in actions:
        if isinstance(action, SetPendingReason):
            row = by_id[action.task_id]
            assert not any(is_allowed(row, one, nodes, assigned) for one in nodes)
