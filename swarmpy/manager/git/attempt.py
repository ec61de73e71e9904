"""Tries one commit: loads it, plans it, and then deploys it or records why not.

The deployment and its record are one transaction. A new leader therefore never repeats a commit,
and one that was being loaded cannot undo `--pause`, `--stop` or `stack rm`.
"""

from collections.abc import Iterable, Sequence
from copy import deepcopy
from enum import IntEnum
from typing import Any, Final

from swarmpy.core.findings.approvals import Approval, holds, stored_sentence, unapproved
from swarmpy.core.findings.catalogue.git import (
    DELETED_AT_ONCE,
    FAILED_IMAGE_SKIPPED,
    POD_MOUNT_DROPPED,
    ROLLBACK_UNDONE,
    TAG_NOT_CHECKED,
)
from swarmpy.core.findings.catalogue.protection import (
    NO_RESTORE_POINT,
    RESTORE_POINT_MADE,
    RESTORE_POINT_PLANNED,
)
from swarmpy.core.findings.finding import is_risk, merged
from swarmpy.core.findings.policy import unsilenced
from swarmpy.core.model.kubernetes.kubernetes_object import display_name, key_of
from swarmpy.core.model.volumes import mount_sources
from swarmpy.core.stack.git_source import (
    freshest_release,
    how_to_deploy,
    is_newest,
    last_deployed,
    last_release,
    short_id,
)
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
    WrongState,
)
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.manager.git.builds import Builds, built_images
from swarmpy.manager.git.images import failed_digests, look_up, moved_tags, running_digests
from swarmpy.manager.git.interface import LoadedCommit
from swarmpy.manager.git.owner import OwnerCalls
from swarmpy.manager.git.rebuilds import rebuild_target
from swarmpy.manager.git.rollbacks import rollback_since, unchanged_services
from swarmpy.manager.git.settings import keep_rejected
from swarmpy.manager.git.status import (
    DATA_KINDS,
    services_of,
    stored_objects,
    with_outcomes,
    withdrawal,
)
from swarmpy.manager.queries.stack_variables import remove_readable
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    KubernetesWrite,
    WriteKubernetesObjectsRequest,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import (
    COMMIT_STATE_FAILED,
    COMMIT_STATE_HELD,
    COMMIT_STATE_IN_PROGRESS,
    COMMIT_STATE_REJECTED,
    COMMIT_STATE_SUCCEEDED,
    COMMIT_STATE_SUPERSEDED,
    COMMIT_STATE_WAITING,
    GitCommit,
    GitSource,
)
from swarmpy.pb.objects_pb2 import KubernetesObject, Service
from swarmpy.rpc.call_warnings import reported_to
from swarmpy.store.transaction import Transaction

COMMITS_KEPT: Final = 10
MESSAGE_MAX_CHARS: Final = 2000
PLAN_LINES: Final = 20
_FINAL_ERRORS: Final = (InvalidInput, PermissionDenied, NotFound, StateConflict)
_SIGNS: Final = {"created": "+", "updated": "~", "removed": "-"}


class Retries(IntEnum):
    """What a user's command tries again, unlike a poll. Each value includes those before it."""

    NOTHING = 0
    REJECTED = 1
    UNCHANGED = 2
    EVERYTHING = 3
    """Also failed images and rolled-back services: a user approves the deployed commit again."""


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
    if source.secrets.variables != stored.secrets.variables:
        remove_readable(tx, source.name, ctx.git_backend().variable_names(source.secrets.variables))
    if not source.version:
        source.stack_id = StackChanges(ctx, tx).ensure_stack(source.name).id
        tx.git_sources.create(deepcopy(source))
    elif source != stored:
        with tx.git_sources.edit(stored.id) as edited:
            edited.CopyFrom(source)


def set_refused(commit: GitCommit, error: SwarmPyError) -> None:
    """Reject a commit, or let it wait if the cause can pass without a change to it."""
    can_pass = isinstance(error, Conflict) or "migration" in error.fields
    is_final = isinstance(error, _FINAL_ERRORS) and not can_pass
    commit.state = COMMIT_STATE_REJECTED if is_final else COMMIT_STATE_WAITING
    commit.message = error.message[:MESSAGE_MAX_CHARS]
    commit.remedy = error.remedy
    commit.pending_build = ""


def deletion_of(row: KubernetesObject) -> KubernetesWrite:
    return KubernetesWrite(
        group=row.group, kind=row.kind, namespace=row.namespace, name=row.name, delete=True
    )


def _data_places(service: Service) -> set[tuple[str, str, str]]:
    written = (one for one in data_of(service.spec.task) if one.is_written and one.key)
    return {(one.key, one.mount.target, one.mount.sub_path) for one in written}


def _dropped_mounts(tx: Transaction) -> Iterable[Finding]:
    """Unlike a Compose file, Kubernetes objects get no findings about data when applied."""
    for old, new in tx.services.written():
        for key, target, _ in sorted(_data_places(old) - _data_places(new)) if old else ():
            yield POD_MOUNT_DROPPED(new.spec.name, source=key, target=target)


def _add_commit(source: GitSource, commit: GitCommit) -> None:
    """Add a commit, and supersede what it replaces."""
    commits, later = list(source.commits), []
    if commit.is_earlier:  # the newest commit continues to wait
        later.append(commits.pop())
        commits = [x for x in commits if x.deployed_at_ms or x.id != commit.id]
    if commits and commits[-1].id == commit.id and not commits[-1].deployed_at_ms:
        commit.seen_at_ms = commits.pop().seen_at_ms
    pending = {COMMIT_STATE_WAITING, COMMIT_STATE_HELD}
    if commit.deployed_at_ms and not commit.unchanged:
        pending.add(COMMIT_STATE_IN_PROGRESS)
        if source.rebuild.state != COMMIT_STATE_WAITING:
            source.ClearField("rebuild")
    for other in commits:
        if other.state in pending:
            other.state, other.pending_build = COMMIT_STATE_SUPERSEDED, ""
            other.ClearField("remedy")
    _set_commits(source, commits, [commit, *later])


def _set_commits(source: GitSource, older: Sequence[GitCommit], newer: Sequence[GitCommit]) -> None:
    """Of `older`, keep the latest ones and those that later attempts depend on."""
    needed = last_deployed(source), last_release(source), freshest_release(source)
    first_kept = len(older) - COMMITS_KEPT + 1
    kept = [one for index, one in enumerate(older) if one in needed or index >= first_kept]
    commits = deepcopy([*kept, *newer])
    del source.commits[:]
    source.commits.extend(commits)


class Attempt:
    """Implements Origin and ControlCalls. `source` is a copy, whose settings may be new."""

    starts_stopped_services = False

    def __init__(
        self,
        ctx: ManagerContext,
        source: GitSource,
        commit: GitCommit,
        builds: Builds,
        *,
        retries: Retries = Retries.NOTHING,
    ) -> None:
        self._ctx = ctx
        self._source = with_outcomes(ctx.store.view, source, ctx.now_ms)
        self._retries = retries
        self._builds = builds
        self.missing_images: dict[str, str] = {}
        self._commit = commit
        if not commit.is_rebuild:
            commit.rebuilt_at_ms = freshest_release(self._source).rebuilt_at_ms
        self._head_findings = deepcopy([*commit.holds])
        self._set_holds(())
        self._owner = OwnerCalls(ctx, source)
        self._lasting = Approval(source.accepted, source.accepted_risks)
        self._approvals: Sequence[Approval] | None = ()
        self._is_plan = True
        self._objects: list[str] = []
        self._file_findings: Sequence[Finding] = ()
        self.findings: list[Finding] = []
        self._fail_on: Sequence[str] = ()
        self.silence: Sequence[str] = ()
        self.deployment: DeployStackResponse | None = None
        self.error: SwarmPyError | None = None
        """What `stack deploy` would have failed with."""

    async def run(self, approved: GitCommit | None, *, needs_images: bool) -> None:
        """Deploy and record the commit, or else set its state; `store` then stores that.

        It is held if it has a risk that is not among the holds of `approved`.
        None is for a new stack, which only a risk holds.

        Raises:
            WrongState, PermissionDenied: as GitBackend.
            SourceChanged, NotLeader, OutcomeUnknown: the result could not be recorded.
        """
        commit, hosts = self._commit, self._owner.excluded_hosts()
        expected_id, built = commit.id, built_images(self._ctx.store.view, self._source.name)
        try:
            loaded = await self._ctx.git_backend().load(self._source, commit, hosts, self, built)
        except InvalidInput as error:
            self._refuse(error)
            return
        if commit.id != expected_id:  # the branch has moved, and an approval is for one commit
            approved = approved and GitCommit()
            needs_images = True
            self._retries = min(self._retries, Retries.UNCHANGED)
        self._approvals = approved and [self._lasting, Approval(approved.holds, approved.risks)]
        self._file_findings = loaded.findings
        self.findings, self.silence = [*loaded.findings], loaded.silence
        self._match_stopped_release()
        try:
            keep_rejected(self._source, commit)
            moved = await self._choose_digests()
            if not await self._is_new_release(moved):
                return
            for release in self._latest_releases():
                await self._check_rollback(release, loaded, moved)
            plan = await self._deploy(loaded, dry_run=True)
            self._fail_on = plan.fail_on
            changes = [
                f"{_SIGNS[x.action]} {x.kind} {x.name}" for x in plan.changes if x.action in _SIGNS
            ]
            commit.plan[:] = changes[:PLAN_LINES] + ["..."] * (len(changes) > PLAN_LINES)
            self._set_findings()
            self._require_accepted()
            if await self._waits(loaded, needs_images=needs_images):
                self._set_holds(filter(self._holds, self.findings))
                return
            self.deployment = await self._deploy(loaded, dry_run=False)
        except _Held:
            commit.state, commit.waits_for_image = COMMIT_STATE_HELD, not needs_images
            self._set_holds(unapproved(self.findings, [self._lasting], self._holds))
        except SourceChanged, NotLeader, OutcomeUnknown:
            raise
        except SwarmPyError as error:
            self._refuse(error)
            if commit.state == COMMIT_STATE_WAITING and approved:
                commit.MergeFrom(GitCommit(holds=approved.holds, risks=approved.risks))

    def _match_stopped_release(self) -> None:
        """A README in a build context, or a lost image, must not repeat a stopped release."""
        if self._commit.is_rebuild:
            return
        commit, source, last = self._commit, self._source, last_deployed(self._source)
        stopped = [x for x in source.commits[-1:] if x.state == COMMIT_STATE_REJECTED]
        if last and last.input_hash == commit.input_hash:
            is_failed = last.state == COMMIT_STATE_FAILED
            stopped = [last] if is_failed or withdrawal(self._ctx.store.view, source) else []
        for one in (x for x in stopped if x.input_hash == commit.input_hash != b""):
            commit.content_hash = one.content_hash

    async def _waits(self, loaded: LoadedCommit, *, needs_images: bool) -> bool:
        """Return whether the commit waits for a build or a registry. If so, set its state."""
        commit = self._commit
        if loaded.unbuilt is not None:
            with reported_to(self.findings.append):
                self._builds.submit(self._source, commit, loaded.unbuilt)
            return True
        if needs_images and self._ctx.images:
            self.missing_images.update(await loaded.missing_images())
        if needs_images and self.missing_images:
            missing = (f"image {x}: {why}" for x, why in sorted(self.missing_images.items()))
            commit.state, commit.waits_for_image = COMMIT_STATE_WAITING, True
            commit.message = "; ".join(missing)[:MESSAGE_MAX_CHARS]
            command = how_to_deploy(self._source.name, commit)
            commit.remedy = f"push the image, or deploy without waiting for it: {command}"
            return True
        return False

    async def _is_new_release(self, moved: Sequence[str]) -> bool:
        """Return whether to deploy the commit. If not, give it the outcome of its predecessor."""
        commit, source = self._commit, self._source
        last = last_deployed(source)
        newest = source.commits[-1] if source.commits else GitCommit()
        if commit.is_rebuild or self._retries >= Retries.UNCHANGED:
            return True
        is_repeated = (newest.content_hash, newest.images) == (commit.content_hash, commit.images)
        stays_rejected = newest.state == COMMIT_STATE_REJECTED and self._retries < Retries.REJECTED
        if is_repeated and stays_rejected:
            self.findings, commit.build_log = [*newest.findings], newest.build_log
            raise InvalidInput(newest.message, remedy=newest.remedy)
        if last is None or await self._content_hash(last) != commit.content_hash:
            return True
        if moved:
            commit.moved_images[:] = moved
            if len(moved) == 1 and (last.state == COMMIT_STATE_SUCCEEDED or last.new_digest):
                commit.new_digest = commit.images[moved[0]]
            return True
        was_requested = not newest.deployed_at_ms and newest.id == last.id == commit.id
        if was_requested or unapproved(self.findings, [self._lasting]):
            return True
        self.findings += self._head_findings
        self.findings += (TAG_NOT_CHECKED(x, error_text=y) for x, y in self.missing_images.items())
        commit.unchanged, commit.state, commit.message = True, last.state, last.message
        commit.deployed_at_ms, commit.revision = last.deployed_at_ms, last.revision
        commit.new_digest = last.new_digest
        commit.spec_versions.update(last.spec_versions)
        commit.images.update(last.images)
        if last.state == COMMIT_STATE_SUCCEEDED and (
            why := withdrawal(self._ctx.store.view, source)
        ):
            commit.state, commit.message = COMMIT_STATE_SUPERSEDED, why
        return False

    async def _content_hash(self, last: GitCommit) -> bytes:
        """Return the hash of the deployed commit. If 0.4 recorded it, load it again."""
        if not last.content_hash:
            again = self._commit
            if (last.id, last.ref) != (again.id, again.ref):
                again, _ = await self._load_again(last)
            last.content_hash = again.content_hash
            last.images.update(dict.fromkeys(again.images, ""))
        return last.content_hash

    async def _load_again(self, last: GitCommit) -> tuple[GitCommit, LoadedCommit | None]:
        """Load a deployed commit with the current settings, if that is still possible."""
        again = GitCommit(id=last.id, ref=last.ref, is_earlier=True)
        hosts = self._owner.excluded_hosts()
        try:
            return again, await self._ctx.git_backend().load(self._source, again, hosts, self)
        except InvalidInput, WrongState:  # a forced push may have removed it
            return again, None

    def _latest_releases(self) -> list[GitCommit]:
        """Return the last release, and any rebuild of an earlier commit that was deployed since."""
        last = last_release(self._source)
        if last is None or self._commit.is_rebuild:  # a rebuild keeps the versions that run
            return []
        rebuilds = (one for one in self._source.commits if one.is_rebuild)
        latest = max([last, *rebuilds], key=lambda one: one.deployed_at_ms)
        return [last] if latest == last else [last, latest]

    async def _check_rollback(
        self, last: GitCommit, loaded: LoadedCommit, moved: Sequence[str]
    ) -> None:
        """Report the risk if the commit brings back, unchanged, what a user has rolled back."""
        commit, source = self._commit, self._source
        rollback = rollback_since(self._ctx.store.view, source, last, moved)
        if rollback is None:
            return
        old, old_loaded = (commit, loaded) if last.id == commit.id else await self._load_again(last)
        names = unchanged_services(rollback.services, old_loaded, loaded)
        is_same_release = old.input_hash == commit.input_hash and not moved
        if not names and not (rollback.has_other_file and is_same_release):
            return
        finding = ROLLBACK_UNDONE(*(names or [source.name]), commit=short_id(last))
        self._head_findings.append(finding)
        if self._retries == Retries.EVERYTHING and self._approvals is not None:
            self._approvals = [*self._approvals, Approval([finding], ())]

    async def _choose_digests(self) -> list[str]:
        """Set the digests of the commit's `images`, and return the tags that have moved."""
        commit, source = self._commit, self._source
        follows_tags = source.spec.watch_images and not commit.is_rebuild
        found = await look_up(self._ctx, source, commit.images if follows_tags else ())
        self.missing_images.update(found.errors if self._ctx.images else {})
        running = running_digests(self._ctx.store.view, source)
        failed = () if self._retries == Retries.EVERYTHING else failed_digests(source)
        for image in sorted(commit.images):
            commit.images[image] = found.digests.get(image) or running.get(image, "")
            if commit.images[image] in failed and image in running:
                commit.images[image] = running[image]
                skipped = FAILED_IMAGE_SKIPPED(image, stack=source.name, commit=short_id(commit))
                self._head_findings.append(skipped)
        return moved_tags(self._ctx.store.view, source, found.digests)

    def _set_findings(self) -> None:
        shown = (x for x in unsilenced(self.findings, self.silence) if not x.verbose)
        del self._commit.findings[:]
        self._commit.findings.extend(merged(shown)[:PLAN_LINES])

    async def store(self) -> None:
        """Store a commit that was not deployed. Raises SourceChanged."""
        self._set_findings()
        await self._ctx.write(lambda tx: save(self._ctx, tx, self._with_commit(tx, self._commit)))

    def _refuse(self, error: SwarmPyError) -> None:
        self.error = None if "migration" in error.fields else error
        set_refused(self._commit, error)

    async def _deploy(self, loaded: LoadedCommit, *, dry_run: bool) -> DeployStackResponse:
        self.findings, self._is_plan = [*self._head_findings, *loaded.findings], dry_run
        with reported_to(self.findings.append):
            return await loaded.deploy(dry_run=dry_run)

    def _holds(self, finding: Finding) -> bool:
        return holds(finding, () if finding.code in self.silence else self._fail_on)

    def _set_holds(self, findings: Iterable[Finding]) -> None:
        del self._commit.holds[:]
        self._commit.holds.extend(merged(findings))
        self._commit.risks[:] = map(stored_sentence, self._commit.holds)

    def _require_accepted(self) -> None:
        holds = is_risk if self._approvals is None else self._holds
        if unapproved(self.findings, self._approvals or (), holds):
            raise _Held("the commit needs an approval")

    def confirm(self) -> None:
        """Check the risks again, now that the state is certain."""
        if not self._is_plan:
            self._require_accepted()

    def record(self, tx: Transaction, result: Any) -> None:
        """Add the commit's record to its deployment."""
        commit = deepcopy(self._commit)
        commit.state, commit.deployed_at_ms = COMMIT_STATE_IN_PROGRESS, self._ctx.now_ms
        commit.ClearField("plan")
        if isinstance(result, DeployStackResponse):
            commit.revision = result.revision
            self._record_restore_point(commit)
        else:
            self.findings += _dropped_mounts(tx)
            rows = (row for _, row in tx.services.written() if not row.removing)
            commit.spec_versions.update({row.spec.name: row.spec_version for row in rows})
        source = self._with_commit(tx, commit)
        used = set(commit.images.values())
        source.failed_digests[:] = [x for x in failed_digests(self._source) if x not in used]
        source.dropped_objects[:] = [key_of(row) for row in self._dropped()]
        source.objects.clear()
        for one in getattr(result, "results", [])[: len(self._objects)]:
            source.objects[key_of(one.object)] = one.object.generation
        save(self._ctx, tx, source)

    def _record_restore_point(self, commit: GitCommit) -> None:
        """A commit has the findings of its plan. Replace the announced backup with its result."""
        codes = {RESTORE_POINT_MADE.code, NO_RESTORE_POINT.code}
        results = [one for one in unsilenced(self.findings, self.silence) if one.code in codes]
        others = [one for one in self._commit.findings if one.code != RESTORE_POINT_PLANNED.code]
        del commit.findings[:]
        commit.findings.extend(merged([*results, *others]))

    def _with_commit(self, tx: Transaction, commit: GitCommit) -> GitSource:
        """Return the source with this commit, and the outcomes of the others."""
        source = with_outcomes(tx.view, self._source, self._ctx.now_ms)
        if commit.unchanged and is_newest(source, commit) and source.commits[-1].deployed_at_ms:
            return source
        if commit.deployed_at_ms:
            del source.accepted[:]
            source.accepted.extend(filter(self._holds, self._file_findings))
            source.accepted_risks[:] = map(stored_sentence, source.accepted)
        if commit.is_rebuild:
            self._add_rebuild(source, commit)
        else:
            _add_commit(source, commit)
        return source

    def _add_rebuild(self, source: GitSource, rebuild: GitCommit) -> None:
        """A deployed one follows its commit, so later commits stay failed, held or rolled back."""
        if not rebuild.deployed_at_ms:
            source.rebuild.CopyFrom(rebuild)
            return
        target = rebuild_target(self._ctx.store.view, self._source)
        if target.id != rebuild.id:
            raise Conflict(f"{source.name} was rolled back meanwhile", remedy="try it again")
        position = list(self._source.commits).index(target) + 1
        source.ClearField("rebuild")
        _set_commits(source, source.commits[:position], [rebuild, *source.commits[position:]])

    def _dropped(self) -> list[KubernetesObject]:
        """Return the Kubernetes objects that earlier commits had, and this one does not."""
        keys = {*self._source.objects, *self._source.dropped_objects} - set(self._objects)
        rows = stored_objects(self._ctx.store.view, sorted(keys))
        return [row for row in rows if row.kind not in DATA_KINDS]

    # ControlCalls

    async def first_response(self, name: str, request: Any) -> Any:
        return await self._owner.first_response(name, request)

    async def call(self, name: str, request: Any) -> Any:
        """Add to a write of Kubernetes objects the deletions that cannot wait for its success."""
        if isinstance(request, DeployStackRequest):
            return await self._owner.call(name, request, self)
        if not isinstance(request, WriteKubernetesObjectsRequest):
            return await self._owner.call(name, request)
        services, count = self._ctx.store.view.services, len(request.writes)
        self._objects = [key_of(write) for write in request.writes]
        for row in self._dropped():
            specs = (x.spec.task for one in services_of(row) for x in services.by("name", one))
            if any(any(mount_sources(spec)) for spec in specs):
                request.writes.append(deletion_of(row))
                self.findings.append(DELETED_AT_ONCE(display_name(row)))
        with reported_to(self.findings.append):
            response = await self._owner.call(name, request, self)
        del response.results[count:]
        return response
