"""Volumes outlive their tasks, and tasks stay where their volumes are."""

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from swarmpy.core.model.task import is_live
from swarmpy.core.orchestrator.reaper import reap_volume
from swarmpy.core.validation.volumes import validate_volume
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import Service, Volume
from swarmpy.pb.specs_pb2 import (
    VOLUME_RETENTION_DELETE,
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    ServiceSpec,
    TaskSpec,
    VolumeScope,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    NODE_STATE_READY,
    TASK_STATE_RUNNING,
)
from tests.core.toy_cluster import ToyCluster
from tests.support.builders import service, service_spec, stateful_spec, task_spec
from tests.support.examples import examples


def with_data(image: str = "db:1") -> TaskSpec:
    spec = task_spec(image)
    spec.containers[0].mounts.add(source="data", target="/data")
    return spec


def db(replicas: int = 3, image: str = "db:1", *, parallel: bool = True) -> ServiceSpec:
    return stateful_spec("db", replicas=replicas, task=with_data(image), parallel=parallel)


def declare(
    cluster: ToyCluster, scope: VolumeScope.ValueType = VOLUME_SCOPE_SLOT, **spec: int
) -> None:
    with cluster.change() as tx:
        row = Volume(id="v-data", spec=VolumeSpec(name="data", scope=scope))
        for field, value in spec.items():
            setattr(row.spec, field, value)
        tx.volumes.create(row)


def volume_nodes(cluster: ToyCluster) -> dict[str, str]:
    """Return the node of each slot volume, by volume name."""
    return {row.spec.name: row.node_ids[0] for row in cluster.view.volumes if row.service_id}


def assert_tasks_are_with_their_volumes(cluster: ToyCluster) -> None:
    """Assert that every live task is on the node of its pinned or slot volumes."""
    for task in cluster.view.tasks:
        for volume_id in task.volumes.values():
            row = cluster.view.volumes.find(volume_id)
            if row is not None and is_live(task) and row.spec.scope != VOLUME_SCOPE_NODE:
                assert list(row.node_ids) == [task.node_id]


def test_each_slot_has_a_volume_of_its_own_where_its_first_task_was_placed() -> None:
    cluster = ToyCluster(on_commit=assert_tasks_are_with_their_volumes)
    declare(cluster)
    cluster.deploy(db())
    cluster.settle()
    on = {f"data-{task.name}": task.node_id for task in cluster.running()}
    assert volume_nodes(cluster) == on
    assert len(set(on.values())) == 3


def test_a_replacement_goes_where_the_volume_is_and_nowhere_else() -> None:
    cluster = ToyCluster(on_commit=assert_tasks_are_with_their_volumes)
    declare(cluster)
    cluster.deploy(db())
    cluster.settle()
    before = volume_nodes(cluster)
    for task in cluster.running():
        cluster.kill(task)
    cluster.settle()
    assert {f"data-{task.name}": task.node_id for task in cluster.running()} == before


def test_a_slot_on_a_drained_node_waits_and_records_its_volume() -> None:
    cluster = ToyCluster(on_commit=assert_tasks_are_with_their_volumes)
    declare(cluster)
    cluster.deploy(db())
    cluster.settle()
    moved = next(task for task in cluster.running() if task.name == "db-1")
    with cluster.node(moved.node_id) as row:
        row.spec.availability = AVAILABILITY_DRAIN
    cluster.settle(60_000)
    assert sorted(task.name for task in cluster.running()) == ["db-0", "db-2"]
    waiting = next(task for task in cluster.holders() if task.name == "db-1")
    assert (waiting.node_id, waiting.bound_by) == (moved.node_id, "data-db-1")
    with cluster.node(moved.node_id) as row:
        row.spec.availability = AVAILABILITY_ACTIVE
    cluster.settle()
    assert sorted(task.name for task in cluster.running()) == ["db-0", "db-1", "db-2"]


def test_a_task_with_data_on_a_down_node_is_left_alone() -> None:
    cluster = ToyCluster(on_commit=assert_tasks_are_with_their_volumes)
    declare(cluster)
    cluster.deploy(db())
    cluster.settle()
    away = next(task for task in cluster.running() if task.name == "db-1")
    cluster.crash(away.node_id)
    cluster.settle(60_000)
    cluster.revive(away.node_id)
    cluster.settle()
    assert away.id in {task.id for task in cluster.running()}, "a short outage causes no restart"


def test_volumes_survive_scale_down_and_removal_and_are_reused() -> None:
    cluster = ToyCluster(on_commit=assert_tasks_are_with_their_volumes)
    declare(cluster)
    cluster.deploy(db())
    cluster.settle()
    before = volume_nodes(cluster)
    cluster.deploy(db(replicas=1))
    cluster.settle()
    assert volume_nodes(cluster) == before
    cluster.deploy(db())
    cluster.settle()
    cluster.remove()
    cluster.settle()
    assert volume_nodes(cluster) == before
    cluster.deploy(db(), service_id="s2")
    cluster.settle()
    assert {f"data-{task.name}": task.node_id for task in cluster.running("s2")} == before
    assert {row.service_id for row in cluster.view.volumes if row.service_id} == {"s2"}


@pytest.mark.parametrize("field", ["when_scaled", "when_deleted"])
def test_a_volume_is_removed_only_by_its_retention_policy(field: str) -> None:
    cluster = ToyCluster()
    retention = {field: int(VOLUME_RETENTION_DELETE)}
    declare(cluster, VOLUME_SCOPE_SLOT, **retention)
    cluster.deploy(db())
    cluster.settle()
    if field == "when_scaled":
        cluster.deploy(db(replicas=1))
    else:
        cluster.remove()
    cluster.settle()
    leaving = sorted(row.spec.name for row in cluster.view.volumes if row.removing)
    gone = ["data-db-0", "data-db-1", "data-db-2"]
    assert leaving == (gone[1:] if field == "when_scaled" else gone)


def test_tasks_of_a_pinned_volume_run_together_wherever_the_first_was_placed() -> None:
    cluster = ToyCluster(on_commit=assert_tasks_are_with_their_volumes)
    declare(cluster, VOLUME_SCOPE_PINNED)
    cluster.deploy(service_spec("web", replicas=4, task=with_data()))
    cluster.deploy(service_spec("job", replicas=2, task=with_data()), service_id="s2")
    cluster.settle()
    nodes = {task.node_id for task in (*cluster.running(), *cluster.running("s2"))}
    assert len(cluster.running()) + len(cluster.running("s2")) == 6
    assert nodes == set(cluster.view.volumes.get("v-data").node_ids)


def test_two_services_do_not_share_a_volume_when_their_names_collide() -> None:
    cluster = ToyCluster()
    with cluster.change() as tx:
        for name in ("a", "a-b"):
            declared = VolumeSpec(name=name, scope=VOLUME_SCOPE_SLOT)
            tx.volumes.create(Volume(id=f"v-{name}", spec=declared))
    for service_id, name, source in (("s1", "c", "a-b"), ("s2", "b-c", "a")):
        spec = stateful_spec(name, replicas=1)
        spec.task.containers[0].mounts.add(source=source, target="/data")
        cluster.deploy(spec, service_id)
        cluster.settle(1000)
    assert volume_nodes(cluster).keys() == {"a-b-c-0"}
    assert len(cluster.running("s1")) == 1
    assert cluster.running("s2") == []


def test_a_node_scoped_volume_does_not_restrict_placement() -> None:
    cluster = ToyCluster()
    declare(cluster, VOLUME_SCOPE_NODE, per_node=True)
    cluster.deploy(service_spec("web", replicas=3, task=with_data()))
    cluster.settle()
    assert sorted(cluster.view.volumes.get("v-data").node_ids) == ["n1", "n2", "n3"]


@pytest.mark.parametrize(
    ("volume", "nodes", "owner", "what"),
    [
        (Volume(id="v", removing=True, node_ids=["n1"]), {"n1"}, None, ()),
        (Volume(id="v", removing=True, node_ids=["n9"]), {"n1"}, None, ("DeleteRow",)),
        (Volume(id="v", removing=True), {"n1"}, None, ("DeleteRow",)),
        (Volume(id="v", node_ids=["n9"]), set(), None, ()),
        (Volume(id="v", service_id="s1", slot=9, node_ids=["n1"]), {"n1"}, service(), ()),
    ],
    ids=["removal pending", "its node is gone", "was nowhere", "kept", "kept beyond its slot"],
)
def test_a_volume_is_deleted_once_its_nodes_have_removed_it(
    volume: Volume, nodes: set[str], owner: Service | None, what: tuple[str, ...]
) -> None:
    actions = reap_volume(volume, nodes, owner, []).actions
    assert tuple(type(action).__name__ for action in actions) == what


@pytest.mark.parametrize(
    ("change", "field"),
    [
        ({"name": "a b"}, "name"),
        ({"scope": 9}, "scope"),
        ({"options": {"": "x"}}, "options"),
        ({"labels": {"a": "x" * 20_000}}, "labels"),
        ({"when_deleted": VOLUME_RETENTION_DELETE}, "when_deleted"),
        ({"scope": VOLUME_SCOPE_SLOT, "when_scaled": 7}, "when_scaled"),
    ],
    ids=["name", "scope", "options", "labels", "retention", "unknown retention"],
)
def test_an_invalid_volume_is_rejected_with_its_field(
    change: dict[str, object], field: str
) -> None:
    with pytest.raises(InvalidInput, match=field):
        validate_volume(VolumeSpec(**{"name": "data", **change}))  # type: ignore[arg-type]


ACTS = st.lists(
    st.tuples(
        st.sampled_from(["scale", "crash", "revive", "drain", "kill", "update", "wait"]),
        st.integers(1, 4),
    ),
    max_size=12,
)


@pytest.mark.slow
@given(acts=ACTS, parallel=st.booleans())
@settings(max_examples=examples(80), deadline=None, suppress_health_check=list(HealthCheck))
def test_slots_stay_with_their_volumes_and_converge_after_random_events(
    acts: list[tuple[str, int]], parallel: bool
) -> None:
    cluster = ToyCluster(node_count=3, on_commit=assert_tasks_are_with_their_volumes)
    declare(cluster)
    spec = db(parallel=parallel)
    cluster.deploy(spec)
    cluster.settle(5000)
    first = volume_nodes(cluster)
    for act, value in acts:
        _apply_event(cluster, spec, act, value)
    for node_id in ("n1", "n2", "n3"):
        with cluster.node(node_id) as row:
            row.status.state = NODE_STATE_READY
            row.spec.availability = AVAILABILITY_ACTIVE
    cluster.settle()
    running = [t for t in cluster.view.tasks if t.status.state == TASK_STATE_RUNNING]
    assert sorted(t.slot for t in running) == list(range(1, spec.stateful.replicas + 1))
    assert first.items() <= volume_nodes(cluster).items(), "no volume ever moved or was deleted"


def _apply_event(cluster: ToyCluster, spec: ServiceSpec, act: str, value: int) -> None:
    node_id = f"n{min(value, 3)}"
    match act:
        case "scale":
            spec.stateful.replicas = value
            cluster.deploy(spec)
        case "update":
            spec.task.containers[0].image = f"db:{value}"
            cluster.deploy(spec)
        case "crash":
            cluster.crash(node_id)
        case "revive":
            cluster.revive(node_id)
        case "drain":
            with cluster.node(node_id) as row:
                row.spec.availability = AVAILABILITY_DRAIN
        case "kill":
            for task in cluster.running()[:1]:
                cluster.kill(task)
        case _:
            cluster.settle(value * 300)
