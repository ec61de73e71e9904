"""Adds a revision when the swarm itself has changed a stack, as in an automatic rollback.

The history of 0.7 lacks the changes of commands, so it gets one revision for them in the same way.
"""

from collections.abc import Iterable
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, AddRecord, Decision
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.deploy.history.records import can_record, is_changeable, next_record
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.pb.objects_pb2 import (
    REVISION_KIND_AUTOMATIC,
    REVISION_OUTCOME_IN_PROGRESS,
    ROLLOUT_STATE_ROLLING_BACK,
    Service,
)
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class StackRecordController(Controller):
    """One key per stack."""

    tables: ClassVar[tuple[str, ...]] = ("stacks", "stack_revisions", "services", "nodes")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._deferred: set[str] = set()
        """The stacks that wait for the upgrade of a manager."""

    def keys(self, view: View) -> Iterable[str]:
        self._deferred.clear()
        return [stack.id for stack in view.stacks]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            return list(self._deferred)
        if change.table == "stacks":
            return [change.id] if change.old and change.old.HasField("restore") else []
        if change.table == "services" and not _is_relevant(change.old, change.new):
            return []
        stack_id = (change.new or change.old).stack_id
        return [stack_id] if stack_id else []

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        self._deferred.discard(key)
        releases = releases_of(view, key)
        if not (releases and is_changeable(view.stacks.find(key))):
            return NO_ACTION
        release = releases[-1]
        if release.outcome == REVISION_OUTCOME_IN_PROGRESS or release.rollback.is_running:
            return NO_ACTION
        services = view.services.by("stack_id", key)
        if any(row.rollout.state == ROLLOUT_STATE_ROLLING_BACK for row in services):
            return NO_ACTION  # the rest of its stack may follow
        if not can_record(view, self.leader_id):
            self._deferred.add(key)
            return NO_ACTION
        record = next_record(Transaction(view), key)
        if record is None or not record.reason:
            return NO_ACTION
        record.kind = REVISION_KIND_AUTOMATIC
        return Decision((AddRecord(record),))


def _is_relevant(old: Service | None, new: Service | None) -> bool:
    if old is None or new is None:
        return False  # a deployment or a command has done that, and has added its revision
    return old.spec_version != new.spec_version or old.rollout.state != new.rollout.state
