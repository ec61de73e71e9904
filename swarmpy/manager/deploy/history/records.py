"""Adds a revision whenever a stack's objects differ from its newest one.

A command's transaction gets it here. `RevisionController` adds those of automatic rollbacks.
A manager of 0.7 would take such a revision for a deployment, so none is added while there is one.
"""

from collections.abc import Sequence

from swarmpy.core.cluster.capabilities import RECORDED_REVISIONS
from swarmpy.core.model.file_versions import REFERENCES
from swarmpy.core.model.service import is_restored
from swarmpy.core.release.history import releases_in, restore_stack_spec
from swarmpy.core.release.records import StackObjects, describe, reason_for
from swarmpy.core.release.values import values_in_use
from swarmpy.core.storage.binds.plan import without_node_ids
from swarmpy.manager.auth.admission import ACTOR
from swarmpy.manager.deploy.history.stored import add_revision, revisions_after, rows_after
from swarmpy.manager.version_gate import managers_lacking
from swarmpy.pb.objects_pb2 import (
    REVISION_KIND_AUTOMATIC,
    REVISION_KIND_COMMAND,
    Stack,
    StackRevision,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.ids import IdSource
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

_DESCRIBED_TABLES = ("services", "cron_jobs", "configs", "secrets")


def can_record(view: View, leader_id: str) -> bool:
    return not managers_lacking(view, leader_id, RECORDED_REVISIONS)


def objects_of(tx: Transaction, stack_id: str) -> StackObjects:
    """Return a stack's objects as a transaction leaves them."""
    services, cron_jobs = (
        {
            row.spec.name: row
            for row in rows_after(tx, table, "stack_id", stack_id)
            if not (row.removing or row.standalone)
        }
        for table in ("services", "cron_jobs")
    )
    files = {kind: rows_after(tx, f"{kind}s", "stack_id", stack_id) for kind in REFERENCES}
    stack = tx.stacks.find(stack_id) or Stack()
    return StackObjects(services, cron_jobs, files, stack.restore.stopped_ids)


def running_stack(view: View, releases: Sequence[StackRevision]) -> tuple[StackRevision, StackSpec]:
    """Return a record of a stack's objects, and its spec with the contents of its files."""
    tx = Transaction(view)
    record = _describe(tx, releases, objects_of(tx, releases[-1].stack_id))
    return record, restore_stack_spec(record, view.configs.find, view.secrets.find)


def _describe(
    tx: Transaction, releases: Sequence[StackRevision], objects: StackObjects
) -> StackRevision:
    record, newest = describe(releases, objects), releases[-1]
    oldest = min(newest.rollback.restored.values(), default=newest.number)
    source = next((row for row in releases if row.number == oldest), newest)
    if source is newest:
        if newest.HasField("stored_values"):
            record.stored_values.CopyFrom(newest.stored_values)
    elif source.HasField("stored_values"):
        spec = restore_stack_spec(record, tx.configs.find, tx.secrets.find)
        values = values_in_use(spec, source, newest)
        record.stored_values.SetInParent()
        record.stored_values.values.update(values)
    return record


def next_record(tx: Transaction, stack_id: str) -> StackRevision | None:
    """Return a record of the stack after `tx`, or None if the stack has no history.

    Its reason says how it differs from the newest revision, and is empty if it does not.
    """
    revisions = revisions_after(tx, stack_id)
    if not revisions:
        return None
    objects = objects_of(tx, stack_id)
    record = _describe(tx, releases_in(revisions), objects)
    record.spec.CopyFrom(without_node_ids(record.spec))
    restored = {name for name, row in objects.services.items() if is_restored(row)}
    record.reason = reason_for(revisions[-1], record, restored)
    return record


def is_changeable(stack: Stack | None) -> bool:
    """Return whether a stack gets records. A restore adds its own, and a removal needs none."""
    return stack is not None and not (stack.removing or stack.HasField("restore"))


def record_command(tx: Transaction, ids: IdSource, leader_id: str) -> None:
    """Add a revision to each stack that the call which is being served changes in `tx`."""
    tables = [tx.table(name) for name in _DESCRIBED_TABLES]
    rows = [row for table in tables for _, row in table.written()]
    rows += (row for table in tables for row in table.removed())
    for stack_id in sorted({row.stack_id for row in rows if not row.standalone} - {""}):
        record = next_record(tx, stack_id) if is_changeable(tx.stacks.find(stack_id)) else None
        if record is not None and record.reason and can_record(tx.view, leader_id):
            record.id = ids.new_id()
            if any(x.stack_id == stack_id for old, x in tx.stack_revisions.written() if not old):
                # The call's release says what was asked for, and lacks what it has kept.
                record.kind, record.reason = REVISION_KIND_AUTOMATIC, f"kept: {record.reason}"
            else:
                record.kind, record.deployed_by = REVISION_KIND_COMMAND, ACTOR.get()
            add_revision(tx, record)
