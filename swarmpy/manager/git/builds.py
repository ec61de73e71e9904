"""Has a node build the images that commits wait for, one commit at a time.

An attempt submits the inputs and stores `GitCommit.pending_build`. The build runs while that field
keeps its value, and the next attempt finds the images or the failure. The inputs are only in
memory: a new leader tries the waiting commit again, and so submits them again. The log of a running
build is only in memory too.
"""

import asyncio
import hashlib
import io
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from weakref import WeakValueDictionary

import structlog

from swarmpy.core.container.platforms import platform_name
from swarmpy.core.container.pushed_images import content_name, parse_config
from swarmpy.core.findings.catalogue.git import BUILD_FAILED, BUILD_NOT_ALLOWED
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_down
from swarmpy.core.stack.builds import Builder, BuildJob, plan_builds
from swarmpy.core.stack.git_builds import (
    LOG_MAX_CHARS,
    TIMEOUT_S,
    BuildLog,
    build_node,
    build_request,
    redacted,
)
from swarmpy.core.stack.git_source import all_commits
from swarmpy.errors import CannotBePlaced, InvalidInput, PermissionDenied, SwarmPyError, Unavailable
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.git.interface import BuildInputs
from swarmpy.manager.git.owner import OwnerCalls
from swarmpy.pb.builds_pb2 import BuildResult
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import COMMIT_STATE_WAITING, GitCommit, GitSource
from swarmpy.pb.images_pb2 import ImageOffer, PushImageRequest, PushImageStart
from swarmpy.pb.objects_pb2 import Node
from swarmpy.rpc.call_warnings import warn
from swarmpy.rpc.transfer_stream import FramedStream, in_background, receive_file, send_file
from swarmpy.store.view import View

log = structlog.get_logger()


def built_images(view: View, namespace: str) -> dict[str, str]:
    """Return the names of the images that can be fetched, by the hash of their inputs."""
    return {
        build_hash: row.name
        for row in sorted(
            view.pushed_images.by("namespace", namespace), key=lambda x: x.pushed_at_ms
        )
        if not (row.superseded or all(is_down(view.nodes.find(one)) for one in row.node_ids))
        for build_hash in row.build_hashes
    }


@dataclass(slots=True)
class _Build:
    id: str
    inputs: BuildInputs
    error: SwarmPyError | None = None
    finding: Finding | None = None
    log: BuildLog = field(default_factory=BuildLog)
    has_started: bool = False


class Builds:
    def __init__(self, ctx: ManagerContext, transfers: TransferBroker) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._builds: dict[tuple[str, bool], _Build] = {}
        """By stack, and whether it is a rebuild."""
        self._submitted = asyncio.Event()
        self._turn = asyncio.Lock()
        self.ended = WeakValueDictionary[str, asyncio.Event]()
        """By stack. Each wakes its poller."""

    def _build_of(self, stack: str, commit: GitCommit) -> _Build | None:
        build = self._builds.get((stack, commit.is_rebuild))
        return build if build and build.id == commit.pending_build else None

    def is_running(self, stack: str, commit: GitCommit) -> bool:
        """Return whether a commit's build is running or queued."""
        build = self._build_of(stack, commit)
        return build is not None and build.error is None

    def add_progress(self, source: GitSource, *, with_log: bool) -> None:
        """Add to a response what is not stored of its builds."""
        for commit in all_commits(source):
            if (build := self._build_of(source.name, commit)) is None:
                continue
            if self._turn.locked() and not build.has_started:
                commit.build_queued = True
                commit.message = "queued behind another build"
            if with_log:
                build.log.copy_to(commit)

    def submit(self, source: GitSource, commit: GitCommit, inputs: BuildInputs) -> None:
        """Let a commit wait for its build. The caller stores it.

        Raises:
            PermissionDenied: the stack may not build.
            InvalidInput: the build has failed. Submitting it once more repeats it.
            SwarmPyError: it was interrupted, or no node can run it now.
        """
        if commit.is_earlier:
            raise InvalidInput("only the newest commit is built")
        services = [f"{source.name}_{one.service}" for one in inputs.builds]
        if not (source.build_allowed or OwnerCalls(self._ctx, source).excluded_hosts() is None):
            warn(found := BUILD_NOT_ALLOWED(*services, stack=source.name))
            fields = {"allow_build": source.name}
            raise PermissionDenied(found.message, remedy=found.remedy, fields=fields)
        build_id = hashlib.sha256(" ".join(x.image for x in inputs.builds).encode()).hexdigest()
        key = source.name, commit.is_rebuild
        build = self._builds.get(key)
        if build is None or build.id != build_id:
            self._plan(inputs)
            self._builds[key] = _Build(build_id, inputs)
            self._submitted.set()
        elif build.error is not None:
            self._builds.pop(key).log.copy_to(commit, LOG_MAX_CHARS)
            if build.finding is not None:
                warn(build.finding)
            raise build.error
        commit.state, commit.pending_build = COMMIT_STATE_WAITING, build_id
        commit.message = f"building {', '.join(services)}"
        commit.remedy = "it is deployed when the build has ended"

    async def run(self, stack: str, commit: GitCommit) -> None:
        """Run a stored commit's build whenever it is submitted, until cancelled."""
        key = stack, commit.is_rebuild
        while True:
            while (build := self._build_of(stack, commit)) is None or build.error:
                self._submitted.clear()
                await self._submitted.wait()
            try:
                async with self._turn, asyncio.timeout(2 * TIMEOUT_S):
                    if self._builds.get(key) is build:  # a cancelled call may have dropped it
                        build.has_started = True
                        await self._build(build)
            except SwarmPyError as error:
                build.error = error
            except Exception:
                if (task := asyncio.current_task()) is not None and task.cancelling():
                    raise
                log.exception("git_build_crashed", stack=stack)
                build.error = InvalidInput(
                    "the build gave no result", remedy="see the leader's log"
                )
            finally:
                if build.error is None and self._builds.get(key) is build:
                    del self._builds[key]
                self.ended.get(stack, asyncio.Event()).set()

    def _plan(self, inputs: BuildInputs) -> tuple[Node, list[BuildJob]]:
        view = self._ctx.store.view
        stacks = view.stacks.by("name", inputs.spec.name)
        services = (row for stack in stacks for row in view.services.by("stack_id", stack.id))
        used = {task.node_id for row in services for task in view.tasks.by("service_id", row.id)}
        node = build_node([*view.nodes], self._ctx.node_id, used)
        builder = Builder(platform_name(node.description.platform))
        try:
            jobs = plan_builds(
                inputs.builds, inputs.spec, [*view.nodes], builder, inputs.dockerfiles
            )
        except CannotBePlaced as error:
            raise InvalidInput(error.message, remedy=error.remedy) from None
        return node, jobs

    async def _build(self, build: _Build) -> None:
        ctx, inputs, stack = self._ctx, build.inputs, build.inputs.spec.name
        node, jobs = self._plan(inputs)
        logins = ctx.store.view.registry_credentials
        request = build_request(stack, jobs, logins, inputs.dockerfiles.values())
        log.info("git_build_started", stack=stack, node=node_display_name(node))
        async with (
            self._transfers.open(node.id, "image.build", stack) as stream,
            in_background(self._watch_node(node, stream)),
        ):
            for file in (io.BytesIO(request.SerializeToString()), inputs.archive):
                await send_file(stream, file, ctx.executor)
            result = await self._receive_result(stream, build)
            if result.error:
                raise _failure(build, node, jobs, result)
            for job, offer in zip(jobs, result.offers, strict=True):
                for one in (one for one in job.builds if one in inputs.builds):
                    await self._push(stack, one.image, offer, node)

    async def _receive_result(self, stream: FramedStream, build: _Build) -> BuildResult:
        """Collect the log until the final result arrives."""
        executor = self._ctx.executor
        while True:
            await receive_file(stream, answer := io.BytesIO(), executor)
            result = BuildResult.FromString(answer.getvalue())
            lines = await executor(partial(redacted, result.log, build.inputs.private_values))
            build.log.append(lines)
            if not result.is_partial:
                return result

    async def _watch_node(self, node: Node, stream: FramedStream) -> None:
        """Interrupt the build if its node is lost, or its disk fills up."""

        def fault(view: View) -> SwarmPyError | None:
            now, prefix = view.nodes.find(node.id), f"the build on {node_display_name(node)} ended"
            if now is None or is_down(now):
                return Unavailable(f"{prefix}: the node is down", remedy="it starts again")
            if pressure := now.status.disk_pressure:
                return InvalidInput(f"{prefix}: {pressure}", remedy="swarmpy system prune")
            return None

        await self._ctx.store.until(lambda view: fault(view) is not None, ("nodes",))
        stream.interrupt(fault(self._ctx.store.view))

    async def _push(self, stack: str, image: str, offer: ImageOffer, node: Node) -> None:
        """Push from the node's own engine, under the name that `stack deploy` would use."""
        repository, _, build_hash = image.rpartition(":")
        name = content_name(repository, parse_config(offer.config).content_id)
        start = PushImageStart(namespace=stack, name=name, offer=offer, built=True)

        async def frames() -> AsyncIterator[PushImageRequest]:
            yield PushImageRequest(start=start)

        async def discard(_response: object) -> None:
            pass

        await self._ctx.control_methods["PushImage"].handler(frames(), discard, node.id, build_hash)


def _failure(
    build: _Build, node: Node, jobs: Sequence[BuildJob], result: BuildResult
) -> InvalidInput:
    stack, failed = build.inputs.spec.name, jobs if result.aborted else [jobs[len(result.offers)]]
    found = BUILD_FAILED(
        *(f"{stack}_{one.service}" for job in failed for one in job.builds),
        stack=stack, node=node_display_name(node), cause_text=result.error,
    )  # fmt: skip
    build.finding = found
    return InvalidInput(found.message, remedy=result.remedy or found.remedy)
