"""Each action writes what it says, into one transaction, and only forward in time."""

from __future__ import annotations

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
from swarmpy.core.model.events import Tell
from swarmpy.errors import NotFound
from swarmpy.ids import IdSource
from swarmpy.manager.controllers.apply_actions import perform
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_ROLLING_BACK,
    Event,
    Network,
    NetworkAddress,
    Revision,
    RolloutStatus,
    Task,
    VirtualAddress,
)
from swarmpy.pb.transaction_pb2 import Transaction as TransactionEntry
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_NEW,
    TASK_STATE_ORPHANED,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortConfig,
)
from swarmpy.store.apply import runs_of
from swarmpy.store.store import Store
from swarmpy.store.transaction import Editor
from swarmpy.testing.builders import service, service_spec, task, task_spec
from tests.manager.hand_clock import HandClock

NOW_MS = 5000


class World:
    """One service, one task, one network."""

    def __init__(self) -> None:
        self.ids = IdSource(random.Random(3))
        self.store = Store(HandClock(), self.ids, guarded=True)
        self._index = 0
        tx = Editor(self.store.view)
        tx.services.create(service("s1"))
        tx.tasks.create(task("t1"))
        tx.networks.create(Network(id="w1"))
        self.commit(tx)

    def commit(self, tx: Editor) -> None:
        self._index += 1
        self.store.apply(self._index, tx.entry(self.ids.new_id(), NOW_MS))

    def do(self, *actions: Action) -> None:
        tx = Editor(self.store.view)
        perform(tx, actions, self.ids, NOW_MS)
        self.commit(tx)

    def task(self, task_id: str = "t1") -> Task:
        return self.store.view.tasks.get(task_id)


def test_a_created_task_gets_an_id_of_its_own() -> None:
    world = World()
    world.do(*(CreateTask(Task(service_id="s1", slot=2)) for _ in range(2)))
    assert [row.slot for row in world.store.view.tasks if row.id != "t1"] == [2, 2]


@pytest.mark.parametrize("fate", ["changed", "deleted"])
def test_a_task_is_not_created_when_its_service_changed_meanwhile(fate: str) -> None:
    world = World()
    tx = Editor(world.store.view)
    perform(tx, [CreateTask(Task(service_id="s1"))], world.ids, NOW_MS)
    late = TransactionEntry.FromString(tx.entry("late", NOW_MS))
    other = Editor(world.store.view)
    if fate == "changed":
        with other.services.edit("s1") as row:
            row.removing = True
    else:
        other.services.delete("s1")
    world.commit(other)
    view = world.store.view
    stale = runs_of(view, late)
    assert not isinstance(stale, list)
    assert (stale.table, stale.id) == ("services", "s1")


def test_a_task_of_no_service_needs_none() -> None:
    world = World()
    world.do(CreateTask(Task()))
    assert len(world.store.view.tasks) == 2


def test_deleting_removes_the_row() -> None:
    world = World()
    world.do(DeleteTask("t1"), DeleteRow("networks", "w1"))
    assert not len(world.store.view.tasks)
    assert not len(world.store.view.networks)
    with pytest.raises(NotFound):
        world.do(DeleteTask("t1"))


def test_a_task_goes_its_way_through_allocation_and_assignment() -> None:
    world = World()
    world.do(SetPendingReason("t1", "no address yet"))
    assert world.task().pending_reason == "no address yet"
    address = NetworkAddress(network_id="w1", address="10.0.0.2/24")
    world.do(AllocateTask("t1", (address,)))
    assert world.task().status.state == TASK_STATE_PENDING
    assert list(world.task().addresses) == [address]
    assert world.task().pending_reason == ""
    world.do(AssignTask("t1", "n1"))
    assert world.task().status.state == TASK_STATE_ASSIGNED
    assert world.task().status.since_ms == NOW_MS
    assert world.task().node_id == "n1"
    world.do(EndTask("t1", TASK_STATE_ORPHANED, "node n1 was removed"))
    assert world.task().status.state == TASK_STATE_ORPHANED
    assert world.task().status.error == "node n1 was removed"


def test_managers_say_when_a_task_starts_what_it_counts_as_and_when_it_stops() -> None:
    world = World()
    world.do(StartAt("t1", 77), AdoptTask("t1", 9), SetDesiredState("t1", TASK_STATE_SHUTDOWN))
    row = world.task()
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
def test_nothing_goes_back_in_time(first: Action, then: Action) -> None:
    world = World()
    world.do(first)
    with pytest.raises(AssertionError):
        world.do(then)


def test_ports_are_filled_in_or_the_reason_why_not() -> None:
    world = World()
    world.do(AllocatePorts("s1", (), "port 80 is taken"))
    row = world.store.view.services.get("s1")
    assert (row.ports_allocated, row.allocation_error) == (False, "port 80 is taken")
    world.do(AllocatePorts("s1", (PortConfig(target=80, published=30000),)))
    row = world.store.view.services.get("s1")
    assert (row.ports_allocated, row.allocation_error) == (True, "")
    assert [port.published for port in row.ports] == [30000]


def test_virtual_addresses_replace_those_of_before() -> None:
    world = World()
    world.do(AllocateVirtualAddresses("s1", (), "it is full"))
    assert world.store.view.services.get("s1").virtual_address_error == "it is full"
    one = VirtualAddress(network_id="w1", address="10.128.0.9")
    world.do(AllocateVirtualAddresses("s1", (one,)))
    world.do(AllocateVirtualAddresses("s1", (one,)))
    row = world.store.view.services.get("s1")
    assert (list(row.virtual_addresses), row.virtual_address_error) == ([one], "")


def test_a_subnet_is_written_to_its_network() -> None:
    world = World()
    world.do(AllocateSubnet("w1", "10.128.0.0/24"))
    assert world.store.view.networks.get("w1").subnet == "10.128.0.0/24"


def test_the_number_of_an_overlay_is_written_to_it() -> None:
    world = World()
    world.do(AllocateVxlanId("w1", 4097))
    assert world.store.view.networks.get("w1").vxlan_id == 4097


def test_a_rollout_is_recorded_and_may_put_the_service_back() -> None:
    world = World()
    status = RolloutStatus(state=ROLLOUT_STATE_ROLLING_BACK, spec_version=2)
    old = service_spec("web", task=task_spec("demo:0"))
    tx = Editor(world.store.view)
    tx.revisions.create(Revision(id="r1", service_id="s1", number=1, spec=old))
    world.commit(tx)
    world.do(SetRollout("s1", status))
    assert world.store.view.services.get("s1").spec_version == 1
    world.do(SetRollout("s1", status, revision=1))
    row = world.store.view.services.get("s1")
    assert row.spec == old
    assert row.rollout == status
    assert row.spec_version == 2
    assert not row.HasField("previous_spec")
    assert not row.ports_allocated, "the ports of that spec are looked at again"


def test_events_get_ids() -> None:
    world = World()
    world.do(Tell(Event(reason="NodeDown")), Tell(Event(reason="NodeDown")))
    assert len({event.id for event in world.store.view.events}) == 2
