"""Polls each followed repository on the leader, and passes every new commit to an Attempt."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from copy import deepcopy
from typing import Final
from weakref import WeakValueDictionary

import structlog

from swarmpy.core.model.kubernetes.kubernetes_object import key_of
from swarmpy.core.stack.git_source import (
    INTERVAL_S,
    all_commits,
    content_hash,
    is_newest,
    last_deployed,
)
from swarmpy.errors import InUse, InvalidInput, NotLeader, OutcomeUnknown, SwarmPyError, WrongState
from swarmpy.manager.api.lookup import reject_if_file_used
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.git.attempt import Attempt, SourceChanged, deletion_of, save, set_refused
from swarmpy.manager.git.builds import Builds
from swarmpy.manager.git.images import TagWatch, look_up
from swarmpy.manager.git.owner import OwnerCalls
from swarmpy.manager.git.rebuilds import rebuild_of, rebuild_target
from swarmpy.manager.git.status import drift, stored_objects, with_outcomes
from swarmpy.pb.control_pb2 import WriteKubernetesObjectsRequest
from swarmpy.pb.git_pb2 import (
    COMMIT_STATE_IN_PROGRESS,
    COMMIT_STATE_REJECTED,
    COMMIT_STATE_SUCCEEDED,
    COMMIT_STATE_WAITING,
    GitCommit,
    GitSource,
)
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.rpc.call_warnings import handled_by
from swarmpy.store.view import View

log = structlog.get_logger()

RETRY_S: Final = 60.0
"""The longest interval after a failed poll, and while a commit waits."""
OUTCOME_CHECK_S: Final = 5.0
EARLIER_COMMITS_MAX: Final = 10


def _is_in_use(view: View, row: KubernetesObject) -> bool:
    """Return whether a workload needs this ConfigMap or Secret to start its next pod."""
    try:
        for part in (part for part in row.derived if part.kind in {"config", "secret"}):
            reject_if_file_used(
                view, part.kind, view.table(f"{part.kind}s").by("family", part.name)
            )
    except InUse:
        return True
    return False


def earlier_approval(source: GitSource, head: GitCommit) -> GitCommit:
    """An approval lasts while its commit waits."""
    is_waiting = is_newest(source, head) and source.commits[-1].state == COMMIT_STATE_WAITING
    return source.commits[-1] if is_waiting else GitCommit()


class Poller:
    def __init__(self, ctx: ManagerContext, transfers: TransferBroker) -> None:
        self._ctx = ctx
        self.builds = Builds(ctx, transfers)
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._earlier: dict[str, tuple[bytes, list[tuple[GitCommit, list[str]]]]] = {}
        """Stack -> a cache key, and each earlier commit with the images that it lacked."""

    def stored(self, name: str) -> GitSource:
        """Return a copy of a stack's source; an empty one if it has none."""
        return deepcopy(next(iter(self._ctx.store.view.git_sources.by("name", name)), GitSource()))

    @asynccontextmanager
    async def turn(self, name: str) -> AsyncIterator[GitSource]:
        """Yield `stored` once nothing else is polling or deploying this stack."""
        async with self._locks.setdefault(name, asyncio.Lock()):
            await self._ctx.read()
            yield self.stored(name)

    async def head(self, source: GitSource) -> GitCommit:
        """Return the commit to deploy, and clear the copy's error. Raises as `GitBackend.head`."""
        hosts = OwnerCalls(self._ctx, source).excluded_hosts()
        stored, tried = self.stored(source.name), deepcopy(source)
        if (stored.spec, stored.secrets) != (source.spec, source.secrets):
            tried.version = 0  # for `how_to_set`: a failure stores none of the new settings
        head = await self._ctx.git_backend().head(tried, hosts)
        head.seen_at_ms = self._ctx.now_ms
        source.error, source.remedy, source.failing_since_ms = "", "", 0
        return head

    async def run(self, name: str) -> None:
        """Poll until cancelled. No error ends this, and each is recorded in the source."""
        clock, due_s, tags = self._ctx.clock, 0.0, TagWatch(self._ctx)
        build_ended = self.builds.ended.setdefault(name, asyncio.Event())
        while True:
            is_due = clock.monotonic() >= due_s or build_ended.is_set()
            build_ended.clear()
            with suppress(SwarmPyError), handled_by(lambda _text: None):  # a write has failed
                async with self.turn(name) as source:
                    if source.version:
                        await self._step(source, tags, is_due=is_due)
            source = self.stored(name)
            states = {commit.state for commit in all_commits(source)}
            if is_due:
                interval_s = source.spec.interval_s or INTERVAL_S
                is_retry = source.error or COMMIT_STATE_WAITING in states
                due_s = clock.monotonic() + (min(interval_s, RETRY_S) if is_retry else interval_s)
            delay_s = max(0.0, due_s - clock.monotonic())
            is_open = COMMIT_STATE_IN_PROGRESS in states
            with suppress(TimeoutError):
                async with asyncio.timeout(min(delay_s, OUTCOME_CHECK_S) if is_open else delay_s):
                    await build_ended.wait()

    async def _step(self, stored: GitSource, tags: TagWatch, *, is_due: bool) -> None:
        ctx = self._ctx
        source = with_outcomes(ctx.store.view, stored, ctx.now_ms)
        try:
            if is_due and self._needs_attempt(source.name, source.rebuild):
                await self._continue_rebuild(source)
                stored, source = self.stored(source.name), self.stored(source.name)
            if is_due and not source.paused and await self._poll(source, tags):
                stored, source = self.stored(source.name), self.stored(source.name)
            await self._prune(source)
        except SourceChanged, NotLeader, OutcomeUnknown:
            raise
        except SwarmPyError as error:
            source.error, source.remedy = error.message, error.remedy
        except Exception:
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise
            log.exception("git_poll_failed", stack=source.name)
            source.error, source.remedy = "internal error", "see the leader's log"
        if source.error:
            source.failing_since_ms = stored.failing_since_ms or ctx.now_ms
        if source != stored:
            await ctx.write(lambda tx: save(ctx, tx, source))

    def _needs_attempt(self, stack: str, commit: GitCommit) -> bool:
        return commit.state == COMMIT_STATE_WAITING and not self.builds.is_running(stack, commit)

    async def _poll(self, source: GitSource, tags: TagWatch) -> bool:
        """Try the newest commit if there is a reason to. Return whether the source was stored."""
        head = await self.head(source)
        is_pending = not is_newest(source, head) or self._needs_attempt(
            source.name, source.commits[-1]
        )
        if not (is_pending or await tags.has_moved(source)):
            return False
        attempt = Attempt(self._ctx, source, head, self.builds)
        await attempt.run(earlier_approval(source, head), needs_images=True)
        if attempt.deployment is None:
            await attempt.store()
            await self.deploy_earlier(source.name)
        return True

    async def try_rebuild(
        self, source: GitSource, requested_at_ms: int, approved: GitCommit, *, needs_images: bool
    ) -> Attempt:
        """Try to deploy a rebuild. Raises as `rebuild_target` and `Attempt.run`."""
        view = self._ctx.store.view
        target = rebuild_target(view, with_outcomes(view, source, self._ctx.now_ms))
        if target.id != approved.id:  # an approval is for one commit
            approved = GitCommit()
        attempt = Attempt(self._ctx, source, rebuild_of(target, requested_at_ms), self.builds)
        await attempt.run(approved, needs_images=needs_images)
        return attempt

    async def _continue_rebuild(self, source: GitSource) -> None:
        """Try the waiting rebuild, and store the source. Its errors do not stop the polls."""
        rebuild = source.rebuild
        try:
            attempt = await self.try_rebuild(
                source, rebuild.rebuilt_at_ms, rebuild, needs_images=True
            )
        except SourceChanged, NotLeader, OutcomeUnknown:
            raise
        except SwarmPyError as error:
            set_refused(rebuild, error)
            await self._ctx.write(lambda tx: save(self._ctx, tx, source))
            return
        if attempt.deployment is None:
            await attempt.store()

    async def deploy_earlier(self, name: str) -> None:
        """If the newest commit waits for an image, deploy the newest earlier one that need not."""
        source = self.stored(name)
        if not any(x.state == COMMIT_STATE_WAITING and x.waits_for_image for x in source.commits):
            return
        try:
            candidates = await self._earlier_commits(source)
            for candidate, images in list(candidates):
                if (await look_up(self._ctx, source, images)).errors:
                    continue
                commit = deepcopy(candidate)
                commit.is_earlier, commit.seen_at_ms = True, self._ctx.now_ms
                attempt = Attempt(self._ctx, source, commit, self.builds)
                await attempt.run(source.commits[-1], needs_images=True)
                if commit.unchanged:
                    await attempt.store()
                if commit.unchanged or attempt.deployment is not None:
                    return
                images[:] = attempt.missing_images
                if commit.state != COMMIT_STATE_WAITING:
                    candidates.remove((candidate, images))
                elif not commit.waits_for_image:
                    return
        except (InvalidInput, WrongState) as error:
            log.warning("git_history_unreadable", stack=name, error=error.message)

    async def _earlier_commits(self, source: GitSource) -> list[tuple[GitCommit, list[str]]]:
        if not last_deployed(source) and self._ctx.store.view.services.by(
            "stack_id", source.stack_id
        ):
            return []  # any of them may be older than what runs
        key = content_hash(source.spec, source.secrets, *(x.id.encode() for x in source.commits))
        if self._earlier.get(source.name, (b"",))[0] != key:
            hosts = OwnerCalls(self._ctx, source).excluded_hosts()
            found = (await self._ctx.git_backend().earlier(source, hosts))[:EARLIER_COMMITS_MAX]
            rejected = {x.id for x in source.commits if x.state == COMMIT_STATE_REJECTED}
            self._earlier[source.name] = key, [(x, []) for x in found if x.id not in rejected]
        return self._earlier[source.name][1]

    async def _prune(self, source: GitSource) -> None:
        """Delete the Kubernetes objects that a successful commit no longer has."""
        commit, view = last_deployed(source), self._ctx.store.view
        if not (source.dropped_objects and commit and commit.state == COMMIT_STATE_SUCCEEDED):
            return
        if source.paused or drift(view, source):  # a manual rollback may need them
            return
        rows = stored_objects(view, source.dropped_objects)
        used = [key_of(row) for row in rows if _is_in_use(view, row)]
        if writes := [deletion_of(row) for row in rows if key_of(row) not in used]:
            request = WriteKubernetesObjectsRequest(writes=writes)
            await OwnerCalls(self._ctx, source).call("WriteKubernetesObjects", request)
        source.dropped_objects[:] = used
