"""Lists a repository's snapshots, and records those that cannot be read, for `status`."""

from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.catalogue.protection import SNAPSHOT_NOT_LISTED
from swarmpy.core.model.service import NO_STACK
from swarmpy.core.storage.backups.snapshots import Snapshot, for_members
from swarmpy.core.storage.backups.unreadable import (
    describe_unreadable,
    newest_unknown,
    repair_remedy,
)
from swarmpy.errors import SwarmPyError
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.auth.leftovers import volumes_in
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class Listing(NamedTuple):
    repository: str
    snapshots: list[Snapshot]
    """Oldest first."""
    unreadable_ids: list[str]

    def for_members(self, view: View, namespace: str) -> Listing:
        """Return it without the snapshots of earlier namespaces that had this name."""
        stack = Namespaces(view).named(namespace)
        if stack is None or namespace == NO_STACK:
            return self  # only a role in every namespace applies to one that does not exist
        volume_ids = {row.id for row in volumes_in(view, namespace)}
        return self._replace(snapshots=for_members(self.snapshots, stack, volume_ids))

    def for_caller(self, view: View, namespace: str) -> Listing:
        return self if caller_may(view, EVERYTHING) else self.for_members(view, namespace)

    def warn_if_incomplete(self) -> None:
        if self.unreadable_ids:
            reason = describe_unreadable(self.unreadable_ids, self.repository)
            remedy = repair_remedy(self.unreadable_ids)
            warn(SNAPSHOT_NOT_LISTED(self.repository, reason_text=reason, remedy_text=remedy))

    def require_complete(self, choice: str) -> None:
        """Raise StorageCorrupt unless the newest is known. `choice` says how to name a backup."""
        if self.unreadable_ids:
            raise newest_unknown(self.unreadable_ids, self.repository, choice)


async def list_snapshots(
    ctx: ManagerContext, repository: Repository, tags: Mapping[str, str]
) -> Listing:
    """Return the snapshots that have these tags. Raises as `BackupEngine.snapshots`."""
    unreadable: set[str] = set()
    snapshots = await ctx.backup_engine().snapshots(repository.access, tags, unreadable.add)
    ids = sorted(unreadable)

    def record(tx: Transaction) -> None:
        with tx.repositories.edit(repository.id) as row:
            row.unreadable_snapshot_ids[:] = ids

    current = ctx.store.view.repositories.find(repository.id)
    if current is not None and current.unreadable_snapshot_ids != ids:
        with suppress(SwarmPyError):  # the next listing records them
            await ctx.write(record)
    return Listing(repository.name, snapshots, ids)
