"""Records what nodes report about volumes: their identities, and who else holds their data."""

from collections.abc import Iterator
from functools import partial

from swarmpy.core.model.actions import Action, SetDesiredState, SetVolumeIdentity
from swarmpy.core.model.events import node_name
from swarmpy.core.model.volumes import (
    data_kind,
    engine_name,
    has_identity,
    is_derived,
    is_moving,
)
from swarmpy.core.storage.standby.leftovers import is_former_source
from swarmpy.core.storage.volumes import copy_check
from swarmpy.core.storage.volumes.identity import is_known, observe, observe_storage
from swarmpy.core.storage.volumes.reattach import can_be_reattached, owner_id, replaces
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.manager.storage.anonymous import reported_changes
from swarmpy.pb.dispatcher_pb2 import VolumeInventory
from swarmpy.pb.objects_pb2 import Task, TaskStatus, Volume
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


async def record_inventory(
    ctx: ManagerContext, sessions: SessionRegistry, node_id: str, inventory: VolumeInventory
) -> None:
    """Check a node's own volumes, and make it a candidate of exactly the others that it reports.

    The result also depends on the stored volumes, so this is repeated with the same inventory.
    """

    def decide(tx: Transaction) -> None:
        apply_actions(tx, _checks(tx.view, node_id, inventory), ctx.ids, ctx.now_ms)
        apply_actions(tx, reported_changes(tx.view, node_id, inventory), ctx.ids, ctx.now_ms)
        for row, identity in _candidate_changes(tx.view, node_id, inventory):
            with tx.volumes.edit(row.id) as volume:
                volume.found_identities.pop(node_id, None)
                if identity:
                    volume.found_identities[node_id] = identity
                if identity is None:
                    volume.candidate_node_ids.remove(node_id)
                elif node_id not in row.candidate_node_ids:
                    _add_candidate(tx.view, volume)
        _record_names(tx, node_id, inventory)
        _record_options(tx, node_id, inventory)
        _advance_copy_checks(tx, node_id, inventory)

    def _add_candidate(view: View, volume: Volume) -> None:
        node, owner = view.nodes.get(node_id), view.nodes.find(owner_id(volume))
        volume.candidate_node_ids.append(node_id)
        if owner is not None and owner.id in sessions and not replaces(node, owner):
            volume.confirmed_at_ms = ctx.now_ms

    view = ctx.store.view
    searches = (
        _checks,
        _candidate_changes,
        _name_changes,
        _option_changes,
        reported_changes,
        _due_copy_checks,
    )
    if any(any(search(view, node_id, inventory)) for search in searches):
        await ctx.write(decide)


def _checks(view: View, node_id: str, inventory: VolumeInventory) -> Iterator[Action]:
    on_node, of_service = partial(view.tasks.by, "node_id"), partial(view.tasks.by, "service_id")
    replaced: set[str] = set()

    def not_replaced(key: str) -> Iterator[Task]:
        return (task for task in on_node(key) if task.id not in replaced)

    for volume_id, expected in sorted(inventory.expected.items()):
        row = view.volumes.find(volume_id)
        # An inventory that expected another identity is older than a move or a restore.
        if row is None or not _is_checked_on(row, node_id) or row.identity != expected:
            continue
        if row.hold.purpose == "restore" or row.restore.is_committing:
            continue  # it records the identity itself
        if row.HasField("copy_check"):
            continue
        found = inventory.identities.get(engine_name(row), "")
        named = view.volumes.by("name", row.spec.name)
        if not is_known(expected) and any(old.removing and old.identity == found for old in named):
            continue  # a shared engine still has the data of its predecessor
        if found and engine_name(row) not in inventory.external_storage:
            yield from observe_storage(row, found, in_pool=engine_name(row) in inventory.subvolumes)
        for action in observe(row, view.nodes.get(node_id), found, not_replaced, of_service):
            if isinstance(action, SetDesiredState):
                replaced.add(action.task_id)  # a task can have several missing volumes
            yield action


def _due_copy_checks(view: View, node_id: str, _inventory: VolumeInventory) -> Iterator[Volume]:
    """Yield the volumes whose check awaits this inventory, or has another result by now."""
    for row in view.volumes.by("has_copy_check", "yes"):
        is_awaited = copy_check.awaits(row, node_id, node_name(view.nodes.find(node_id), node_id))
        if is_awaited or row.missing != copy_check.doubt(row, view.nodes.by_id()):
            yield row


def _advance_copy_checks(tx: Transaction, node_id: str, inventory: VolumeInventory) -> None:
    for row in _due_copy_checks(tx.view, node_id, inventory):
        with tx.volumes.edit(row.id) as volume:
            nodes = tx.view.nodes.by_id()
            copy_check.advance(volume, nodes, node_id, node_name(nodes.get(node_id), node_id))


def declare_lost(tx: Transaction, hostname: str) -> None:
    """End the wait for a former manager after a restore of the swarm."""
    for row in awaiting(tx.view, hostname):
        with tx.volumes.edit(row.id) as volume:
            copy_check.advance(volume, tx.view.nodes.by_id(), "", hostname)


def awaiting(view: View, hostname: str) -> list[Volume]:
    """Return the volumes that wait for a former manager."""
    rows = view.volumes.by("has_copy_check", "yes")
    return [row for row in rows if hostname in row.copy_check.removed_hostnames]


def _option_changes(
    view: View, node_id: str, inventory: VolumeInventory
) -> Iterator[tuple[Volume, str]]:
    """Yield a volume with how the node's differs from its spec now, or "" if it no longer does."""
    for row in view.volumes.by("node_id", node_id):
        difference = inventory.other_options.get(row.id, "")
        if difference != row.other_options.get(node_id, ""):
            yield row, difference


def _record_options(tx: Transaction, node_id: str, inventory: VolumeInventory) -> None:
    for row, difference in _option_changes(tx.view, node_id, inventory):
        with tx.volumes.edit(row.id) as volume:
            volume.other_options.pop(node_id, None)
            if difference:
                volume.other_options[node_id] = difference


def _candidate_changes(
    view: View, node_id: str, inventory: VolumeInventory
) -> Iterator[tuple[Volume, str | None]]:
    """Yield a volume with the identity that the node now has, or with None if it has no data."""
    held = {row.id: row for row in _held(view, inventory)}
    for row in view.volumes.by("candidate_node_id", node_id):
        # Those of a volume without a node come from a survey, which may be newer than this.
        if row.id not in held and row.node_ids and not data_kind(row).is_host_path:
            yield row, None
    for row in held.values():
        left_by_moves = (copy.node_id for copy in row.copies if copy.has_volume)
        if not can_be_reattached(row) or node_id in (*row.node_ids, *left_by_moves):
            continue
        if is_former_source(row, view.nodes.get(node_id), view.nodes.by_id()):
            continue
        identity = inventory.identities.get(engine_name(row), "")
        if node_id not in row.candidate_node_ids or identity != row.found_identities.get(
            node_id, ""
        ):
            yield row, identity


def _record_names(tx: Transaction, node_id: str, inventory: VolumeInventory) -> None:
    for row, name in _name_changes(tx.view, node_id, inventory):
        with tx.volumes.edit(row.id) as volume:
            volume.found_engine_names.pop(node_id, None)
            if name:
                volume.found_engine_names[node_id] = name


def _name_changes(
    view: View, node_id: str, inventory: VolumeInventory
) -> Iterator[tuple[Volume, str]]:
    """Yield a volume with the other name that the node now has it under, or with "" for none.

    That is a copy from before a conversion, or after a restore of the swarm one from after it.
    """
    names = {value.partition(":")[0]: name for name, value in sorted(inventory.identities.items())}
    indexes = (view.volumes.by(index, node_id) for index in ("node_id", "candidate_node_id"))
    for row in (row for rows in indexes for row in rows if not is_derived(row)):
        is_other = engine_name(row) not in inventory.identities and not is_moving(row)
        is_recorded = any(copy.node_id == node_id and copy.has_volume for copy in row.copies)
        name = names.get(row.id, "") if is_other and not is_recorded else ""
        if name != row.found_engine_names.get(node_id, ""):
            yield row, name


def _held(view: View, inventory: VolumeInventory) -> Iterator[Volume]:
    """Yield the volumes that were created with their id, or whose plain name the node has.

    The name does not count for an unused volume, whose first task would otherwise wait.
    """
    yield from filter(None, map(view.volumes.find, inventory.volume_ids))
    for name in sorted(set(inventory.identities).difference(inventory.used_elsewhere)):
        for row in view.volumes.by("name", name):
            if (row.node_ids or row.candidate_node_ids) and engine_name(row) == name:
                yield row


def adopt_identities(view: View, task: Task, status: TaskStatus) -> Iterator[Action]:
    """Yield the actions that record the identities which a task reports for the first time."""
    for row in filter(None, map(view.volumes.find, sorted(task.volumes.values()))):
        name = engine_name(row)
        is_new = name in status.volume_identities and name not in task.status.volume_identities
        if is_new and _is_checked_on(row, task.node_id) and not is_known(row.identity):
            yield SetVolumeIdentity(row.id, status.volume_identities[name])


def _is_checked_on(volume: Volume, node_id: str) -> bool:
    return has_identity(volume) and owner_id(volume) == node_id and not volume.removing
