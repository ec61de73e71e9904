"""Each action is written to one transaction, and task states never move backwards."""

import random

import pytest

from swarmpy.core.model.actions import (
    Action,
    AdoptTask,
    AllocatePorts,
    AllocateSubnet,
    AllocateTask,
    AllocateVirtualAddresses,
    AllocateVxlanId,
    AssignTask,
    CreateTask,
    DeleteRow,
    DeleteTask,
    EndTask,
    SetDesiredState,
    SetPendingReason,
    SetRollout,
    StartAt,
)
from swarmpy.core.model.events import RecordEvent
from swarmpy.errors import NotFound
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_ROLLING_BACK,
    Event,
    Network,
    NetworkAddress,
    Revision,
    RolloutStatus,
    Task,
    VirtualAddress,
    Volume,
)
from swarmpy.pb.transaction_pb2 import Transaction as TransactionEntry
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_VOLUME,
    TASK_STATE_ASSIGNED,
    TASK_STATE_NEW,
    TASK_STATE_ORPHANED,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortConfig,
)
from swarmpy.store.apply import prepare_changes
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from tests.manager.manual_clock import ManualClock
from tests.support.builders import service, service_spec, task, task_spec

NOW_MS = 5000


class Harness:
    """A store with one service, one task and one network."""

    def __init__(self) -> None:
        self.ids = IdSource(random.Random(3))
        self.store = Store(ManualClock(), self.ids, guarded=True)
        self._index = 0
        tx = Transaction(self.store.view)
        tx.services.create(service("s1"))
        tx.tasks.create(task("t1"))
        tx.networks.create(Network(id="w1"))
        self.commit(tx)

    def commit(self, tx: Transaction) -> None:
        self._index += 1
        self.store.apply(self._index, tx.entry(self.ids.new_id(), NOW_MS))

    def apply(self, *actions: Action) -> None:
        tx = Transaction(self.store.view)
        apply_actions(tx, actions, self.ids, NOW_MS)
        self.commit(tx)

    def task(self, task_id: str = "t1") -> Task:
        return self.store.view.tasks.get(task_id)


def test_each_created_task_gets_a_unique_id() -> None:
    harness = Harness()
    harness.apply(*(CreateTask(Task(service_id="s1", slot=2)) for _ in range(2)))
    assert [row.slot for row in harness.store.view.tasks if row.id != "t1"] == [2, 2]


@pytest.mark.parametrize("fate", ["changed", "deleted"])
def test_a_task_is_not_created_when_its_service_changed_meanwhile(fate: str) -> None:
    harness = Harness()
    tx = Transaction(harness.store.view)
    apply_actions(tx, [CreateTask(Task(service_id="s1"))], harness.ids, NOW_MS)
    late = TransactionEntry.FromString(tx.entry("late", NOW_MS))
    other = Transaction(harness.store.view)
    if fate == "changed":
        with other.services.edit("s1") as row:
            row.removing = True
    else:
        other.services.delete("s1")
    harness.commit(other)
    view = harness.store.view
    stale = prepare_changes(view, late)
    assert not isinstance(stale, list)
    assert (stale.table, stale.id) == ("services", "s1")


def test_a_task_can_be_created_without_a_service() -> None:
    harness = Harness()
    harness.apply(CreateTask(Task()))
    assert len(harness.store.view.tasks) == 2


def test_delete_actions_remove_objects() -> None:
    harness = Harness()
    harness.apply(DeleteTask("t1"), DeleteRow("networks", "w1"))
    assert not len(harness.store.view.tasks)
    assert not len(harness.store.view.networks)
    with pytest.raises(NotFound):
        harness.apply(DeleteTask("t1"))


def test_a_task_is_allocated_assigned_and_orphaned() -> None:
    harness = Harness()
    harness.apply(SetPendingReason("t1", "no address yet"))
    assert harness.task().pending_reason == "no address yet"
    address = NetworkAddress(network_id="w1", address="10.0.0.2/24")
    harness.apply(AllocateTask("t1", (address,)))
    assert harness.task().status.state == TASK_STATE_PENDING
    assert list(harness.task().addresses) == [address]
    assert harness.task().pending_reason == ""
    harness.apply(AssignTask("t1", "n1"))
    assert harness.task().status.state == TASK_STATE_ASSIGNED
    assert harness.task().status.since_ms == NOW_MS
    assert harness.task().node_id == "n1"
    harness.apply(EndTask("t1", TASK_STATE_ORPHANED, "node n1 was removed"))
    assert harness.task().status.state == TASK_STATE_ORPHANED
    assert harness.task().status.error == "node n1 was removed"


def test_start_time_spec_version_and_desired_state_are_written() -> None:
    harness = Harness()
    harness.apply(StartAt("t1", 77), AdoptTask("t1", 9), SetDesiredState("t1", TASK_STATE_SHUTDOWN))
    row = harness.task()
    assert (row.start_after_ms, row.spec_version, row.desired_state) == (
        77,
        9,
        TASK_STATE_SHUTDOWN,
    )
    assert row.status.state == TASK_STATE_NEW


BACKWARDS: list[tuple[Action, Action]] = [
    (SetDesiredState("t1", TASK_STATE_SHUTDOWN), SetDesiredState("t1", TASK_STATE_RUNNING)),
    (AssignTask("t1", "n1"), AssignTask("t1", "n2")),
    (AssignTask("t1", "n1"), AllocateTask("t1", ())),
    (EndTask("t1", TASK_STATE_SHUTDOWN, ""), EndTask("t1", TASK_STATE_ORPHANED, "")),
    (AdoptTask("t1", 9), AdoptTask("t1", 8)),
]


@pytest.mark.parametrize(
    ("first", "then"), BACKWARDS, ids=["desired", "node", "observed", "end", "version"]
)
def test_backward_transitions_are_rejected(first: Action, then: Action) -> None:
    harness = Harness()
    harness.apply(first)
    with pytest.raises(AssertionError):
        harness.apply(then)


def test_allocated_ports_or_the_allocation_error_are_written() -> None:
    harness = Harness()
    harness.apply(AllocatePorts("s1", (), "port 80 is taken"))
    row = harness.store.view.services.get("s1")
    assert (row.ports_allocated, row.allocation_error) == (False, "port 80 is taken")
    harness.apply(AllocatePorts("s1", (PortConfig(target=80, published=30000),)))
    row = harness.store.view.services.get("s1")
    assert (row.ports_allocated, row.allocation_error) == (True, "")
    assert [port.published for port in row.ports] == [30000]


def test_virtual_addresses_replace_the_previous_ones() -> None:
    harness = Harness()
    harness.apply(AllocateVirtualAddresses("s1", (), "it is full"))
    assert harness.store.view.services.get("s1").virtual_address_error == "it is full"
    address = VirtualAddress(network_id="w1", address="10.128.0.9")
    harness.apply(AllocateVirtualAddresses("s1", (address,)))
    harness.apply(AllocateVirtualAddresses("s1", (address,)))
    row = harness.store.view.services.get("s1")
    assert (list(row.virtual_addresses), row.virtual_address_error) == ([address], "")


def test_a_subnet_is_written_to_its_network() -> None:
    harness = Harness()
    harness.apply(AllocateSubnet("w1", "10.128.0.0/24"))
    assert harness.store.view.networks.get("w1").subnet == "10.128.0.0/24"


def test_a_vxlan_id_is_written_to_its_network() -> None:
    harness = Harness()
    harness.apply(AllocateVxlanId("w1", 4097))
    assert harness.store.view.networks.get("w1").vxlan_id == 4097


def test_a_rollout_status_is_written_and_can_restore_a_revision() -> None:
    harness = Harness()
    status = RolloutStatus(state=ROLLOUT_STATE_ROLLING_BACK, spec_version=2)
    old = service_spec("web", task=task_spec("demo:0"))
    tx = Transaction(harness.store.view)
    tx.revisions.create(Revision(id="r1", service_id="s1", number=1, spec=old))
    harness.commit(tx)
    harness.apply(SetRollout("s1", status))
    assert harness.store.view.services.get("s1").spec_version == 1
    harness.apply(SetRollout("s1", status, revision=1))
    row = harness.store.view.services.get("s1")
    assert row.spec == old
    assert row.rollout == status
    assert row.spec_version == 2
    assert not row.HasField("previous_spec")
    assert not row.ports_allocated, "the restored spec's ports are reallocated"


def test_events_get_ids() -> None:
    harness = Harness()
    harness.apply(RecordEvent(Event(reason="NodeDown")), RecordEvent(Event(reason="NodeDown")))
    assert len({event.id for event in harness.store.view.events}) == 2


def test_a_task_whose_volume_became_unavailable_is_replaced_instead_of_assigned() -> None:
    harness = Harness()
    tx = Transaction(harness.store.view)
    tx.volumes.create(Volume(id="v1", spec={"name": "data"}, missing="its data was removed"))
    with tx.tasks.edit("t1") as row:
        row.spec.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source="data", target="/data")
    harness.commit(tx)
    harness.apply(AssignTask("t1", "n1"))
    [replacement] = [row for row in harness.store.view.tasks if row.id != "t1"]
    assert harness.task().desired_state == TASK_STATE_SHUTDOWN
    assert (replacement.slot, replacement.desired_state) == (
        harness.task().slot,
        TASK_STATE_RUNNING,
    )
