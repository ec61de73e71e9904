"""Keeps the standby copy of each volume current: chooses the node, and runs the rounds.

The jobs follow from the stored volumes, so a new leader continues where the last one stopped. Only
the history of failures is in memory; losing it delays a rebuild.
"""

import math
from collections.abc import Hashable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import structlog

from swarmpy.core.model.actions import Action
from swarmpy.core.model.events import node_display_name, task_name
from swarmpy.core.model.node import has_lost_engine, is_ready, reboot_phase
from swarmpy.core.model.task import is_running
from swarmpy.core.storage.standby.choice import Choice, NodeHistory, choose, due_at_ms
from swarmpy.core.storage.standby.status import (
    NO_PROBLEM,
    Problem,
    assign,
    follow_volume,
    receiver_id,
    round_key,
    set_problem,
    update_usage,
    wants_standby,
)
from swarmpy.core.storage.volumes.hold import writers
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.core.storage.volumes.transfers import IMAGES
from swarmpy.errors import Conflict, SwarmPyError, Unavailable
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import wait_for_either
from swarmpy.manager.dispatcher.assignments import image_assignments
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.manager.storage.standby.leftovers import LeftoverJobs
from swarmpy.manager.storage.standby.rounds import run_round
from swarmpy.manager.storage.standby.space import keep_pool_limits
from swarmpy.manager.storage.standby.steps import NODE_FIELD, edit_volumes, node_steps
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.standby_steps_pb2 import STANDBY_ACTION_PREPARE_SOURCE
from swarmpy.store.view import View

log = structlog.get_logger()

CHECK_S: Final = 30.0
"""The longest time between two checks of a group's standby node and of its source's pool."""
SOON_S: Final = 5.0
"""The same while a group has a problem, and the interval between checks of the tasks' images."""
RETRY_S: Final = 2.0
MAX_RETRY_S: Final = 60.0
REPORT_AFTER_S: Final = 15.0
"""A lost connection is not reported sooner, because it is normal during a restart."""
PULL_AGAIN_S: Final = 600.0
"""The standby confirms this often that it still has the images."""


@dataclass(slots=True)
class _History:
    """What the leader remembers of a volume. A group's rounds use that of its first volume."""

    nodes: NodeHistory = field(default_factory=NodeHistory)
    failures: int = 0
    failed_since_s: float = 0
    retry_at_s: float = -math.inf
    round_problem: Problem | None = NO_PROBLEM
    """None while a failure is not reported yet."""
    image_problem: Problem = NO_PROBLEM
    is_outdated: bool = False
    """Whether the data may have been replaced since the last round."""
    is_busy: bool = False


class StandbyKeeper:
    """Runs the jobs of all volumes. Any volume's job does the work of its whole group."""

    def __init__(self, ctx: ManagerContext, transfers: TransferBroker) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._leftovers = LeftoverJobs(ctx, transfers)
        self._histories: dict[str, _History] = {}

    async def run(self) -> None:
        await run_keyed_jobs(self._ctx.store, "volumes", self._jobs, "standby copy")

    def _jobs(self) -> Iterator[KeyedJob]:
        volumes = self._ctx.store.view.volumes.by("has_standby_work", "yes")
        self._histories = {volume.id: self._history(volume) for volume in volumes}
        if volumes:  # a new volume restarts the job, and so gets its limit at once
            yield ("limits", frozenset(self._histories)), partial(keep_pool_limits, self._ctx)
        for volume in volumes:
            yield ("status", volume.id), partial(self._follow, volume.id)
            yield from self._leftovers.jobs(volume)
            if wants_standby(volume):
                yield ("rounds", volume.id), partial(self._keep, volume.id)
            if node_id := receiver_id(volume):
                yield ("images", volume.id, node_id), partial(self._pull_images, volume, node_id)

    def _history(self, volume: Volume) -> _History:
        return self._histories.setdefault(volume.id, _History())

    async def _follow(self, volume_id: str) -> None:
        """Adapt the status whenever the volume or the nodes change."""
        ctx = self._ctx

        def edit(volume: Volume) -> list[Action]:
            return list(follow_volume(volume, ctx.store.view.nodes.by_id(), ctx.now_ms))

        def is_due(view: View) -> bool:
            row, edited = view.volumes.find(volume_id), Volume()
            if row is None:
                return False
            edited.CopyFrom(row)
            edit(edited)
            return edited != row

        while True:
            await ctx.store.until(is_due, ("volumes", "nodes"))
            try:
                volume = ctx.store.view.volumes.get(volume_id)
                await edit_volumes(ctx, [volume], edit, any_state=True)
            except SwarmPyError:
                await ctx.clock.sleep(RETRY_S)

    async def _keep(self, volume_id: str) -> None:
        ctx = self._ctx
        while True:
            inputs = _inputs(ctx.store.view, volume_id)
            try:
                delay_s = await self._step(volume_id)
            except SwarmPyError as error:
                log.info("standby_status_not_stored", id=volume_id, reason=error.message)
                await ctx.clock.sleep(RETRY_S)
            else:
                await wait_for_either(
                    ctx.clock.sleep(delay_s), self._until_changed(volume_id, inputs)
                )

    async def _until_changed(self, volume_id: str, inputs: Hashable) -> None:
        await self._ctx.store.until(
            lambda view: _inputs(view, volume_id) != inputs, ("volumes", "nodes")
        )

    async def _step(self, volume_id: str) -> float:
        """Do what is due for a volume's group, and return the time until the next step."""
        view = self._ctx.store.view
        volume = view.volumes.get(volume_id)
        if not wants_standby(volume):
            return CHECK_S  # this job is about to be cancelled
        own = self._history(volume)
        own.is_outdated |= volume.HasField("restore") or volume.hold.purpose == "restore"
        if own.is_busy:
            return SOON_S
        choice = choose(volume, cluster_state(view, self._ctx.now_ms), own.nodes)
        own.nodes.unfit_since_ms = choice.unfit_since_ms
        histories = [self._history(member) for member in choice.volumes]
        if any(history.is_busy for history in histories):
            return SOON_S
        for history in histories:
            history.is_busy, history.nodes = True, own.nodes
        try:
            return await self._serve(choice, histories)
        finally:
            for history in histories:
                history.is_busy = False

    async def _serve(self, choice: Choice, histories: Sequence[_History]) -> float:
        ctx, volumes, node, history = self._ctx, choice.volumes, choice.node, histories[0]
        if not choice.is_source_usable:
            await self._report(volumes, choice.problem)
            return SOON_S
        if node is not None and any(receiver_id(volume) != node.id for volume in volumes):
            await edit_volumes(ctx, volumes, lambda volume: assign(volume, node, ctx.now_ms))
            history.nodes.failing_since_ms.pop(node.id, None)
            _succeeded(history)
            await self._report(volumes, choice.problem)
            return 0
        if node is None or not is_ready(node):
            history.nodes.failing_since_ms.pop("" if node is None else node.id, None)
            _succeeded(history)
            await self._report(volumes, choice.problem)
            await self._check_pools(volumes)
            return CHECK_S if node is None and len(ctx.store.view.nodes) == 1 else SOON_S
        if self._next_round_in_s(volumes, histories) <= 0:
            await self._round(volumes, node, histories)
            volumes = tuple(ctx.store.view.volumes.get(volume.id) for volume in volumes)
        else:
            await self._check_pools(volumes)
        problems = (history.round_problem, choice.problem, *(h.image_problem for h in histories))
        problem = next((found for found in problems if found != NO_PROBLEM), NO_PROBLEM)
        if round_key(volumes[0]) == round_key(choice.volumes[0]):
            await self._report(volumes, problem)
        longest_s = SOON_S if choice.unfit_since_ms else CHECK_S
        return max(0, min(longest_s, self._next_round_in_s(volumes, histories) + 0.001))

    def _next_round_in_s(self, volumes: Sequence[Volume], histories: Sequence[_History]) -> float:
        now_ms, is_outdated = self._ctx.now_ms, any(member.is_outdated for member in histories)
        source = self._ctx.store.view.nodes.get(owner_id(volumes[0]))
        due_ms = due_at_ms(volumes, now_ms, is_engine_lost=has_lost_engine(source))
        due_in_s = 0 if is_outdated else (due_ms - now_ms) / 1000
        return max(due_in_s, histories[0].retry_at_s - self._ctx.clock.monotonic())

    async def _round(
        self, volumes: Sequence[Volume], node: Node, histories: Sequence[_History]
    ) -> None:
        """Run a round until it ends or can no longer be stored, and remember its outcome."""
        history, keys = histories[0], {volume.id: round_key(volume) for volume in volumes}
        stored_id = volumes[0].standby.snapshot.id
        source_state = self._ctx.store.view.nodes.get(owner_id(volumes[0])).status.state

        async def run() -> None:
            try:
                await run_round(self._ctx, self._transfers, volumes, node.id)
            except SwarmPyError as error:
                log.warning("standby_round_failed", volume=volumes[0].spec.name, error=str(error))
                _failed(history, error, self._ctx.clock.monotonic())
                if error.fields.get(NODE_FIELD) == node.id:
                    history.nodes.failing_since_ms.setdefault(node.id, self._ctx.now_ms)
            else:
                history.nodes.failing_since_ms.pop(node.id, None)
                for member in histories:
                    _succeeded(member)
                    member.is_outdated = False

        def is_pointless(view: View) -> bool:
            rows = [view.volumes.find(volume_id) for volume_id in keys]
            if rows[0] is not None and rows[0].standby.snapshot.id not in {"", stored_id}:
                return False  # it is stored, which may have begun a new epoch
            source = view.nodes.find(owner_id(volumes[0]))
            standby = view.nodes.find(node.id)
            if source is None or standby is None or not is_ready(standby):
                return True
            if source.status.state != source_state:  # a step may hang in an engine that is lost
                return True
            return any(row is None or round_key(row) != keys[row.id] for row in rows)

        await wait_for_either(run(), self._ctx.store.until(is_pointless, ("volumes", "nodes")))

    async def _check_pools(self, volumes: Sequence[Volume]) -> None:
        """Have the source enlarge its pools if needed, and store their usage."""
        source = self._ctx.store.view.nodes.get(owner_id(volumes[0]))
        with suppress(SwarmPyError):
            async with node_steps(self._transfers, source, volumes) as steps:
                found = {
                    volume.id: (await steps.run(STANDBY_ACTION_PREPARE_SOURCE, volume)).pool
                    for volume in volumes
                }
            await edit_volumes(
                self._ctx, volumes, lambda row: update_usage(row.standby.source_pool, found[row.id])
            )

    async def _report(self, volumes: Sequence[Volume], problem: Problem | None) -> None:
        if problem is not None:
            edit = partial(set_problem, problem=problem)
            await edit_volumes(self._ctx, volumes, edit, any_state=True)

    async def _pull_images(self, volume: Volume, node_id: str) -> None:
        """Have the standby pull the images of the running tasks, so that it can start them."""
        ctx, history = self._ctx, self._history(volume)
        again_at_s: dict[tuple[str, int], float] = {}
        problems: dict[tuple[str, int], Problem] = {}
        while True:
            view = ctx.store.view
            row, node = view.volumes.find(volume.id) or volume, view.nodes.find(node_id)
            running = filter(is_running, writers(row, partial(view.tasks.by, "node_id")))
            tasks = {(task.service_id, task.spec_version): task for task in running}
            again_at_s = {key: again_at_s.get(key, 0.0) for key in tasks}
            for key, task in tasks.items():
                if node is None or not is_ready(node) or again_at_s[key] > ctx.clock.monotonic():
                    continue
                try:
                    request = image_assignments(task, view)
                    await self._transfers.run_step(node_id, IMAGES, task.id, request)
                except SwarmPyError as error:
                    again_at_s[key] = ctx.clock.monotonic() + CHECK_S
                    if type(error) is not Unavailable:
                        problems[key] = Problem(
                            f"its standby {node_display_name(node)} cannot run {task_name(task)}: "
                            f"{error.message}",
                            error.remedy or "make the image available: swarmpy image push",
                        )
                else:
                    again_at_s[key] = ctx.clock.monotonic() + PULL_AGAIN_S
                    problems.pop(key, None)
            problems = {key: problem for key, problem in problems.items() if key in tasks}
            history.image_problem = next(iter(problems.values()), NO_PROBLEM)
            await ctx.clock.sleep(SOON_S)


def _inputs(view: View, volume_id: str) -> Hashable:
    """Return the part of the state whose change calls for a step at once."""
    volume = view.volumes.find(volume_id)
    if volume is None:
        return None
    status = volume.standby
    ids = (owner_id(volume), status.node_id, status.next_node_id)
    nodes = filter(None, map(view.nodes.find, ids))
    return (
        round_key(volume),
        (volume.spec.standby.SerializeToString(), status.pool_limit_bytes),
        (len(volume.copies), tuple(copy.path for copy in status.diverged), len(view.nodes)),
        tuple((node.status.state, node.spec.availability, reboot_phase(node)) for node in nodes),
    )


def _succeeded(history: _History) -> None:
    history.failures, history.retry_at_s, history.round_problem = 0, -math.inf, NO_PROBLEM


def _failed(history: _History, error: SwarmPyError, now_s: float) -> None:
    if not history.failures:
        history.failed_since_s = now_s
    delay_s = min(RETRY_S * 2 ** min(history.failures, 10), MAX_RETRY_S)
    history.failures, history.retry_at_s = history.failures + 1, now_s + delay_s
    is_brief = now_s < history.failed_since_s + REPORT_AFTER_S
    if is_brief and isinstance(error, Unavailable | Conflict):
        history.round_problem = None
    else:
        remedy = error.remedy or "see swarmpy node ls, and the logs of both nodes"
        history.round_problem = Problem(f"the last round failed {_where(error)}", remedy)


def _where(error: SwarmPyError) -> str:
    return error.message if NODE_FIELD in error.fields else f"on the leader: {error.message}"
