"""Handlers for repositories, and for the snapshots of volumes. None returns a credential."""

import asyncio
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.catalogue import protection
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.volumes import is_discarded
from swarmpy.core.storage.backups import transfers as kinds
from swarmpy.core.storage.backups.repositories import (
    find_repository,
    is_scheduled_to,
    local_path,
    repository_for,
    repository_to_read,
    validate_repository,
    without_credentials,
)
from swarmpy.core.storage.backups.snapshots import (
    FORMAT_TAG,
    visible_snapshots,
    volume_selector,
    volume_snapshot,
)
from swarmpy.core.storage.backups.unreadable import describe_unreadable, repair_remedy
from swarmpy.core.storage.recovery.state_snapshots import (
    needs_recovery_key,
    set_state_backups,
    validate_state_schedule,
)
from swarmpy.errors import (
    AlreadyExists,
    InUse,
    NotFound,
    NotLeader,
    PermissionDenied,
    StorageCorrupt,
    SwarmPyError,
    Unavailable,
    WrongState,
)
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.api.volumes import find_volume
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.server import Send
from swarmpy.manager.storage.backups.attempt import BackupOptions
from swarmpy.manager.storage.backups.listing import list_snapshots
from swarmpy.pb.backups_pb2 import (
    BACKUP_PHASE_WAITING,
    AddRepositoryRequest,
    AddRepositoryResponse,
    BackupProgress,
    ListRepositoriesRequest,
    ListRepositoriesResponse,
    ListVolumeSnapshotsRequest,
    ListVolumeSnapshotsResponse,
    RemoveRepositoryRequest,
    RemoveRepositoryResponse,
    Repository,
    RepositoryAccess,
    RepositoryOutcome,
    SnapshotVolumeRequest,
    VerifyRepositoryRequest,
)
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.rpc import call_warnings
from swarmpy.security.operator_keys import RECOVERY_KEY
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

CHECK_WAIT_S: Final = 300.0
CONCURRENT_LISTINGS: Final = 2
"""Each listing is a restic process on the leader."""


class Repositories:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def add_repository(self, request: AddRepositoryRequest) -> AddRepositoryResponse:
        """Store nothing unless the repository opens. One that is known must be the same again."""
        ctx, name, access = self._ctx, request.repository, request.access
        validate_repository(name, access, node_credentials=request.node_credentials)
        validate_state_schedule(request.state_schedule)
        view = await ctx.read()
        known = view.repositories.by("name", name)
        access.restic_id = known[0].access.restic_id if known else ""
        access.key_hint = known[0].access.key_hint if known else ""
        with not_retried():
            initialized = await self._open_or_init(name, access)
            key = await self._create_recovery_key(request, view)
        new_id = ctx.ids.new_id()

        def decide(tx: Transaction) -> str:
            rows = list(tx.view.repositories)
            for row in rows:
                if (row.name == name) != (row.access.restic_id == access.restic_id):
                    raise AlreadyExists(
                        f"the swarm already has this repository or its name, as {row.name!r}",
                        remedy="see swarmpy repository ls",
                    )
            own = next((row for row in rows if row.name == name), None)
            default = next((row for row in rows if row.is_default), None)
            is_default = request.make_default or default is None or default.name == name
            if is_default and default is not None and default.name != name:
                _replace_default(tx, default, name)
            if own is None:
                new = Repository(id=new_id, name=name, access=access, owner_id=new_id)
                new.is_default, new.append_only = is_default, request.append_only
                set_state_backups(new, request.state_schedule, key)
                tx.repositories.create(new)
                return new_id
            with tx.repositories.edit(own.id) as edited:
                edited.access.CopyFrom(access)
                edited.is_default = is_default
                if request.HasField("append_only"):
                    edited.append_only = request.append_only
                set_state_backups(edited, request.state_schedule, key)
            return own.id

        row_id = await ctx.write(decide)
        row = ctx.store.view.repositories.get(row_id)
        if path := local_path(access.location):
            call_warnings.warn(protection.REPOSITORY_IS_LOCAL(path))
        for problem in await self._node_problems(row):
            call_warnings.warn(problem)
        return AddRepositoryResponse(
            repository=without_credentials(row),
            initialized=initialized,
            updated=bool(known),
            recovery_key=RECOVERY_KEY.format(key) if key else "",
        )

    async def _create_recovery_key(self, request: AddRepositoryRequest, view: View) -> bytes:
        """Return a new key that also opens the repository, or nothing if none is needed."""
        rows = [
            row for row in view.repositories if row.access.restic_id == request.access.restic_id
        ]
        if any(row.name != request.repository for row in rows):
            return b""  # the call is going to be refused
        if not needs_recovery_key(rows[0] if rows else None, request):
            return b""
        key, engine = RECOVERY_KEY.create(self._ctx.rng), self._ctx.backup_engine()
        if not await engine.add_password(request.access, RECOVERY_KEY.format(key)):
            call_warnings.warn(
                "the repository has too many keys for another one, so swarmpy restore needs "
                "--password-file in addition to the recovery key"
            )
        return key

    async def _open_or_init(self, name: str, access: RepositoryAccess) -> bool:
        """Set the repository's id in `access`, and return whether it had to be created."""
        engine = self._ctx.backup_engine()
        try:
            access.restic_id = await engine.open(access)
        except NotFound as error:
            if access.restic_id:
                error.remedy = f"check the location, or remove it: swarmpy repository rm {name}"
                raise
            access.restic_id = await engine.init(access)
            return True
        return False

    async def list_repositories(
        self, _request: ListRepositoriesRequest
    ) -> ListRepositoriesResponse:
        rows = (await self._ctx.read()).repositories
        return ListRepositoriesResponse(repositories=map(without_credentials, rows))

    async def verify_repository(self, request: VerifyRepositoryRequest) -> Repository:
        """Check the repository's data, and that the nodes which use it can open it."""
        ctx, leader = self._ctx, self._leader_state()
        row = find_repository((await ctx.read()).repositories, request.repository)
        failure: SwarmPyError | None = None
        try:
            async with leader.enter(), leader.backups.locks[row.id].exclusive(CHECK_WAIT_S):
                with not_retried():
                    if ids := (await list_snapshots(ctx, row, FORMAT_TAG)).unreadable_ids:
                        message = describe_unreadable(ids, row.name)
                        raise StorageCorrupt(message, remedy=repair_remedy(ids))
                    await ctx.backup_engine().check(row.access, read_data=request.read_data)
            if problems := await self._node_problems(row):
                raise WrongState("; ".join(problems), remedy="repair that, and check again")
        except TimeoutError:
            raise InUse(
                f"backups to repository {row.name} are running",
                remedy="repeat the command when they have finished",
            ) from None
        except NotLeader, InUse:
            raise
        except SwarmPyError as error:
            failure = error
        outcome = RepositoryOutcome(at_ms=ctx.now_ms)
        if failure is not None:
            outcome.error, outcome.remedy = failure.message, failure.remedy

        def decide(tx: Transaction) -> None:
            with tx.repositories.edit(row.id) as edited:
                edited.check.CopyFrom(outcome)

        await ctx.write(decide)
        if failure is not None:
            raise failure
        return without_credentials(ctx.store.view.repositories.get(row.id))

    async def remove_repository(self, request: RemoveRepositoryRequest) -> RemoveRepositoryResponse:
        def decide(tx: Transaction) -> None:
            if not request.repository:
                raise NotFound.named("repository", "")
            row = find_repository(tx.view.repositories, request.repository)
            users = sorted(volume.spec.name for volume in _users(tx.view, row))
            if users and not request.force:
                more = f" and {len(users) - 5} more" if len(users) > 5 else ""
                raise InUse(
                    f"repository {row.name} is used by {', '.join(users[:5])}{more}",
                    remedy="give these volumes another repository first; or add --force, and "
                    "their backups then fail",
                )
            tx.repositories.delete(row.id)
            _forget_backups_in(tx, row)

        await self._ctx.write(decide)
        return RemoveRepositoryResponse()

    async def _node_problems(self, row: Repository) -> list[str]:
        """Try the repository on the nodes that need it. No other node gets its credentials."""
        ctx, transfers = self._ctx, self._leader_state().transfers
        view = ctx.store.view
        ids = {node.id for node in ctx.managers()}
        ids.update(node_id for volume in _users(view, row) for node_id in volume.node_ids)
        nodes = filter(None, map(view.nodes.find, sorted(ids - {ctx.node_id})))

        async def problem_of(node: Node) -> str:
            try:
                async with transfers.open(node.id, kinds.OPEN, row.id) as stream:
                    await stream.send(row.access.SerializeToString())
                    await stream.receive()
            except SwarmPyError as error:
                return f"node {node_display_name(node)} cannot use {row.name}: {error.message}"
            return ""

        return list(filter(None, await asyncio.gather(*map(problem_of, filter(is_ready, nodes)))))


class VolumeSnapshots:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state
        self._listings = asyncio.Semaphore(CONCURRENT_LISTINGS)

    async def snapshot_volume(self, request: SnapshotVolumeRequest, send: Send) -> None:
        view = await self._ctx.read()
        volume = find_volume(view, request.volume)
        repository = repository_for(volume, view.repositories, request.repository)
        options = BackupOptions(is_manual=True, on_progress=send)
        await send(BackupProgress(phase=BACKUP_PHASE_WAITING))
        with not_retried():
            result = await self._leader_state().backups.attempts.run(volume, repository, options)
        await send(result)

    async def list_volume_snapshots(
        self, request: ListVolumeSnapshotsRequest
    ) -> ListVolumeSnapshotsResponse:
        """Select by namespace and name, which also finds the snapshots of earlier volumes."""
        view = await self._ctx.read()
        volume, namespace = snapshot_source(view, request.volume, by_time=False)
        selector = volume_selector(volume.spec.name)
        repository = repository_to_read(volume, view.repositories, request.repository)
        response = ListVolumeSnapshotsResponse(
            repository=repository.name, volume_id=volume.id, swarm_id=view.cluster.id
        )
        async with self._listings:
            with not_retried():
                listing = await list_snapshots(self._ctx, repository, selector)
        listing.warn_if_incomplete()
        readable = listing.for_caller(view, namespace).snapshots
        found = visible_snapshots(readable, namespace, volume.id)
        if not (found or volume.id or listing.unreadable_ids):
            raise NotFound(
                f"no volume is named {request.volume!r}, and repository {repository.name} has no "
                "snapshot of one",
                remedy="swarmpy volume ls",
            )
        response.snapshots.extend(volume_snapshot(item, repository.name) for item in found)
        return response


def snapshot_source(view: View, reference: str, *, by_time: bool) -> tuple[Volume, str]:
    """Return a volume, and the namespace of its snapshots.

    A removed volume has only its name. Administrators search every namespace, which is "", unless
    an existing volume's snapshot is chosen `by_time`: that could pick another namespace's data.
    """
    namespaces, is_administrator = Namespaces(view), caller_may(view, EVERYTHING)
    try:
        if is_discarded(volume := find_volume(view, reference)):
            reference = volume.spec.name
            raise NotFound.named("volume", reference)
    except NotFound:
        if not re.fullmatch(r"[\w.-]+|/[^\0]+" if is_administrator else r"[\w.-]+", reference):
            raise
        namespace = "" if is_administrator else namespaces.candidates(reference)[0]
        return Volume(spec=VolumeSpec(name=reference)), namespace
    return volume, "" if is_administrator and not by_time else namespaces.of_object(volume)


def _replace_default(tx: Transaction, default: Repository, successor: str) -> None:
    with tx.repositories.edit(default.id) as previous:
        previous.is_default = False
    users = (one.spec for one in tx.view.volumes if is_scheduled_to(one, default))
    if moved := [spec.name for spec in users if not spec.backup.repository]:
        call_warnings.warn(
            protection.DEFAULT_REPOSITORY_CHANGED(
                *sorted(moved), repository=successor, previous=default.name
            )
        )


def _forget_backups_in(tx: Transaction, repository: Repository) -> None:
    """No volume may count on a backup that the swarm can no longer reach."""
    rows = [row for row in tx.view.volumes if row.backup.repository == repository.name]
    for row in rows:
        with tx.volumes.edit(row.id) as volume:
            for field in ("repository", "snapshot_id", "snapshot_at_ms"):
                volume.backup.ClearField(field)
    if names := sorted(row.spec.name for row in rows):
        call_warnings.warn(protection.LAST_BACKUP_REMOVED(*names, repository=repository.name))


def _users(view: View, repository: Repository) -> Iterator[Volume]:
    for volume in view.volumes:
        if is_scheduled_to(volume, repository) or volume.restore.repository == repository.name:
            yield volume


@contextmanager
def not_retried() -> Iterator[None]:
    """Keep clients from taking an error of the storage for one of the swarm or of their account."""
    try:
        yield
    except NotLeader:
        raise
    except (Unavailable, PermissionDenied) as error:
        raise WrongState(error.message, remedy=error.remedy) from error
