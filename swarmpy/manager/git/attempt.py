"""Tries one commit: loads it, plans it, and then deploys it or records why not.

The deployment and its record are one transaction. A new leader therefore never repeats a commit,
and one that was being loaded cannot undo `--pause`, `--stop` or `stack rm`.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Collection
from copy import deepcopy
from typing import Any, Final

from swarmpy.core.model.kubernetes.kubernetes_object import display_name, key_of
from swarmpy.core.model.volumes import mount_sources
from swarmpy.core.stack.git_source import approval, last_deployed
from swarmpy.core.storage.model import data_of
from swarmpy.errors import (
    Conflict,
    InvalidInput,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    PermissionDenied,
    StateConflict,
    SwarmPyError,
)
from swarmpy.manager.api.stack.stack_changes import StackChanges
from swarmpy.manager.auth.admission import COMMIT_GUARD
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.git.interface import LoadedCommit
from swarmpy.manager.git.owner import OwnerCalls
from swarmpy.manager.git.status import DATA_KINDS, services_of, stored_objects, with_outcomes
from swarmpy.pb.control_pb2 import (
    DeployStackResponse,
    KubernetesWrite,
    WriteKubernetesObjectsRequest,
    WriteKubernetesObjectsResponse,
)
from swarmpy.pb.git_pb2 import (
    COMMIT_STATE_HELD,
    COMMIT_STATE_IN_PROGRESS,
    COMMIT_STATE_REJECTED,
    COMMIT_STATE_SUPERSEDED,
    COMMIT_STATE_WAITING,
    GitCommit,
    GitSource,
)
from swarmpy.pb.objects_pb2 import KubernetesObject, Service
from swarmpy.rpc.call_warnings import Risk, handled_by, warn
from swarmpy.store.transaction import Transaction

COMMITS_KEPT: Final = 10
MESSAGE_MAX_CHARS: Final = 2000
PLAN_LINES: Final = 20
_FINAL_ERRORS: Final = (InvalidInput, PermissionDenied, NotFound, StateConflict)
_SIGNS: Final = {"created": "+", "updated": "~", "removed": "-"}


class SourceChanged(SwarmPyError):
    """The source was changed or removed during an attempt."""


class _Held(SwarmPyError):
    """The deployment has a risk that has not been approved."""


def save(ctx: ManagerContext, tx: Transaction, source: GitSource) -> None:
    """Write a changed copy of a source. Raises SourceChanged if it is not the latest version."""
    stored = next(iter(tx.view.git_sources.by("name", source.name)), GitSource())
    if stored.version != source.version:
        raise SourceChanged(
            f"the settings of {source.name} were changed meanwhile", remedy="repeat the command"
        )
    if not source.version:
        source.stack_id = StackChanges(ctx, tx).ensure_stack(source.name).id
        tx.git_sources.create(deepcopy(source))
    elif source != stored:
        with tx.git_sources.edit(stored.id) as edited:
            edited.CopyFrom(source)


def deletion_of(row: KubernetesObject) -> KubernetesWrite:
    return KubernetesWrite(
        group=row.group, kind=row.kind, namespace=row.namespace, name=row.name, delete=True
    )


def _data_places(service: Service) -> set[tuple[str, str, str]]:
    written = (one for one in data_of(service.spec.task) if one.is_written and one.key)
    return {(one.key, one.mount.target, one.mount.sub_path) for one in written}


class Attempt:
    """`source` is a copy, which may have settings that are not stored yet."""

    def __init__(self, ctx: ManagerContext, source: GitSource, commit: GitCommit) -> None:
        self._ctx = ctx
        self._source = source
        self._commit = commit
        self._head_risks = list(commit.risks)
        commit.ClearField("risks")
        self._owner = OwnerCalls(ctx, source)
        self._accepted: Collection[str] | None = ()
        self._objects: list[str] = []
        self._risks: list[str] = []
        self.warnings: list[str] = []
        self.deployment: DeployStackResponse | None = None
        self.error: SwarmPyError | None = None
        """What `stack deploy` would have failed with."""

    async def run(self, accepted: Collection[str] | None, *, needs_images: bool) -> None:
        """Deploy and record the commit, or else set its state; `record` then stores that.

        It is held if it has a risk that is not in `accepted`. None accepts all.

        Raises:
            WrongState, PermissionDenied: as GitBackend.
            SourceChanged, NotLeader, OutcomeUnknown: the result could not be recorded.
        """
        commit, hosts = self._commit, self._owner.excluded_hosts()
        self._accepted, expected_id = accepted, commit.id
        try:
            loaded = await self._ctx.git_backend().load(self._source, commit, hosts, self)
        except InvalidInput as error:
            self._refuse(error)
            return
        if commit.id != expected_id:  # the branch has moved, and an approval is for one commit
            self._accepted, needs_images = accepted and self._source.accepted_risks, True
        try:
            plan = await self._deploy(loaded, dry_run=True)
            changes = [
                f"{_SIGNS[x.action]} {x.kind} {x.name}" for x in plan.changes if x.action in _SIGNS
            ]
            commit.plan[:] = changes[:PLAN_LINES] + ["..."] * (len(changes) > PLAN_LINES)
            self._require_accepted()
            if needs_images and self._ctx.images and (missing := await loaded.missing_images()):
                commit.state, commit.waits_for_image = COMMIT_STATE_WAITING, True
                commit.message = "; ".join(missing)[:MESSAGE_MAX_CHARS]
                command = approval(GitSource(name=self._source.name, commits=[commit]))
                commit.remedy = f"push the image, or deploy without waiting for it: {command}"
                commit.risks[:] = self._risks
                return
            self.deployment = await self._deploy(loaded, dry_run=False)
        except _Held:
            commit.state, commit.waits_for_image = COMMIT_STATE_HELD, not needs_images
            commit.risks[:] = [
                text for text in self._risks if text not in self._source.accepted_risks
            ]
        except (SourceChanged, NotLeader, OutcomeUnknown):
            raise
        except SwarmPyError as error:
            self._refuse(error)
            if commit.state == COMMIT_STATE_WAITING:
                commit.risks[:] = self._accepted or ()
        else:
            await self._accept_lasting_risks(loaded)

    async def record(self) -> None:
        """Store a commit that was not deployed. Raises SourceChanged."""
        await self._ctx.write(lambda tx: save(self._ctx, tx, self._with_commit(tx, self._commit)))

    def _refuse(self, error: SwarmPyError) -> None:
        """Reject the commit, or let it wait if the cause can pass without a change to it."""
        self.error = None if "migration" in error.fields else error
        is_final = isinstance(self.error, _FINAL_ERRORS) and not isinstance(error, Conflict)
        self._commit.state = COMMIT_STATE_REJECTED if is_final else COMMIT_STATE_WAITING
        self._commit.message, self._commit.remedy = error.message[:MESSAGE_MAX_CHARS], error.remedy

    async def _deploy(self, loaded: LoadedCommit, *, dry_run: bool) -> DeployStackResponse:
        self._risks = [*self._head_risks, *loaded.risks]
        self.warnings = list(loaded.warnings)
        token = COMMIT_GUARD.set(self._check if dry_run else self._guard)
        try:
            with handled_by(self._add_warning):
                return await loaded.deploy(dry_run=dry_run)
        finally:
            COMMIT_GUARD.reset(token)

    def _add_warning(self, text: str) -> None:
        if text not in self.warnings:
            self.warnings.append(str(text))
            self._risks += [str(text)] if isinstance(text, Risk) else []

    def _require_accepted(self) -> None:
        if self._accepted is not None and not set(self._risks) <= set(self._accepted):
            raise _Held("the commit needs an approval")

    def _check(self, tx: Transaction, result: Any) -> None:
        """Unlike a Compose file, Kubernetes objects get no warnings about data when applied."""
        if isinstance(result, WriteKubernetesObjectsResponse):
            for old, new in tx.services.written():
                lost = _data_places(old) - _data_places(new) if old else set()
                for key, target, _ in sorted(lost):
                    warn(Risk(f"{new.spec.name} no longer writes to {key} at {target}"))

    def _guard(self, tx: Transaction, result: Any) -> None:
        """Check the risks again, now that the state is certain, and add the commit's record."""
        if not isinstance(result, DeployStackResponse | WriteKubernetesObjectsResponse):
            return
        self._check(tx, result)
        self._require_accepted()
        commit = deepcopy(self._commit)
        commit.state, commit.deployed_at_ms = COMMIT_STATE_IN_PROGRESS, self._ctx.now_ms
        commit.ClearField("plan")
        if isinstance(result, DeployStackResponse):
            commit.revision = result.revision
        else:
            rows = (row for _, row in tx.services.written() if not row.removing)
            commit.spec_versions.update({row.spec.name: row.spec_version for row in rows})
        source = self._with_commit(tx, commit)
        source.dropped_objects[:] = [key_of(row) for row in self._dropped()]
        source.objects.clear()
        for one in getattr(result, "results", [])[: len(self._objects)]:
            source.objects[key_of(one.object)] = one.object.generation
        source.accepted_risks[:] = [text for text in source.accepted_risks if text in self._risks]
        save(self._ctx, tx, source)

    def _with_commit(self, tx: Transaction, commit: GitCommit) -> GitSource:
        """Return the source with this commit as its newest, and the outcomes of the others."""
        source = with_outcomes(tx.view, self._source, self._ctx.now_ms)
        commits = list(source.commits)
        if commits and commits[-1].id == commit.id and not commits[-1].deployed_at_ms:
            commit.seen_at_ms = commits.pop().seen_at_ms
        pending = {COMMIT_STATE_WAITING, COMMIT_STATE_HELD}
        pending |= {COMMIT_STATE_IN_PROGRESS} if commit.deployed_at_ms else set()
        for other in commits:
            if other.state in pending:
                other.state = COMMIT_STATE_SUPERSEDED
        deployed = last_deployed(source)
        kept = [
            x
            for index, x in enumerate(commits)
            if x is deployed or index > len(commits) - COMMITS_KEPT
        ]
        kept = [*map(deepcopy, kept), commit]
        del source.commits[:]
        source.commits.extend(kept)
        return source

    async def _accept_lasting_risks(self, loaded: LoadedCommit) -> None:
        """Store the risks that a second plan still has: they belong to the stack."""
        if not (risks := self._risks):
            return
        warnings = self.warnings
        try:
            await self._deploy(loaded, dry_run=True)
        except SwarmPyError:
            return  # the next commit is held again
        finally:
            self.warnings = warnings

        def decide(tx: Transaction) -> None:
            for row in tx.view.git_sources.by("name", self._source.name):
                with tx.git_sources.edit(row.id) as edited:
                    edited.accepted_risks[:] = [text for text in self._risks if text in risks]

        await self._ctx.write(decide)

    def _dropped(self) -> list[KubernetesObject]:
        """Return the Kubernetes objects that earlier commits had, and this one does not."""
        keys = {*self._source.objects, *self._source.dropped_objects} - set(self._objects)
        rows = stored_objects(self._ctx.store.view, sorted(keys))
        return [row for row in rows if row.kind not in DATA_KINDS]

    # ControlCalls

    def first_response(self, name: str, request: Any) -> AsyncGenerator[Any, None]:
        return self._owner.first_response(name, request)

    async def call(self, name: str, request: Any) -> Any:
        """Add to a write of Kubernetes objects the deletions that cannot wait for its success."""
        if not isinstance(request, WriteKubernetesObjectsRequest):
            return await self._owner.call(name, request)
        services, count = self._ctx.store.view.services, len(request.writes)
        self._objects = [key_of(write) for write in request.writes]
        for row in self._dropped():
            specs = (x.spec.task for one in services_of(row) for x in services.by("name", one))
            if any(any(mount_sources(spec)) for spec in specs):
                request.writes.append(deletion_of(row))
                warn(
                    Risk(
                        f"{display_name(row)} is deleted at once, also if this commit fails, so "
                        "that it does not write to its volumes together with a successor"
                    )
                )
        response = await self._owner.call(name, request)
        del response.results[count:]
        return response
