"""Waits for services to converge or be removed, using a watch instead of polling."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Iterable
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from math import inf

from swarmpy.client.api.services import ServiceCalls
from swarmpy.client.api.stacks import StackCalls
from swarmpy.client.api.streams import StreamCalls
from swarmpy.client.progress import Progress, ServiceProgress
from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.client.watch.progress import progress_of
from swarmpy.core.findings.catalogue.traffic import requests_cut
from swarmpy.core.model.service import is_restored, phase
from swarmpy.core.model.slots import SlotKey, slot_key
from swarmpy.core.model.standby import conversion_failure, conversion_progress
from swarmpy.core.model.task import is_live
from swarmpy.core.status.replicas import Replicas, failing_task_id
from swarmpy.errors import (
    CannotBePlaced,
    InvalidInput,
    NotFound,
    RolledBack,
    StateConflict,
    SwarmPyError,
    TimedOut,
    Unhealthy,
)
from swarmpy.pb.control_pb2 import DeployStackResponse, GetStackResponse, SetStoppedResponse
from swarmpy.pb.monitoring_pb2 import GetHealthRequest
from swarmpy.pb.objects_pb2 import (
    FAILURE_KIND_ROLLED_BACK,
    FAILURE_KIND_UNPLACEABLE,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    Node,
    Revision,
    Service,
    Stack,
    StackRevision,
    Task,
    Volume,
)
from swarmpy.pb.types_pb2 import TASK_STATE_STARTING, TaskState
from swarmpy.rpc.call_warnings import warn

type Asked = Service | DeployStackResponse | GetStackResponse | SetStoppedResponse
"""The target of a wait: a service, or the response of a call about several."""

_FALLBACK_S = 30.0
"""How long a failed wait lasts at most, until the nodes have compared the data."""
WAIT_S = 600.0
"""Default timeout; long enough to pull a large image over a slow link."""
UNPLACED_S = 10.0
"""How long tasks may stay unschedulable; longer than a node needs to come back."""
STEADY_S = 0.5
"""How long the converged state must hold, so that a command that exits at once is noticed."""
SETTLED_S = 2.0
"""A deployment that changes nothing skips `STEADY_S` if the stack was stable for this long."""
_OUTCOME_POLL_S = 0.1
_ERRORS = {FAILURE_KIND_UNPLACEABLE: CannotBePlaced, FAILURE_KIND_ROLLED_BACK: RolledBack}


@dataclass(frozen=True, slots=True)
class Limits:
    """The time limits of a wait, in seconds."""

    timeout_s: float = WAIT_S
    unplaced_s: float = UNPLACED_S
    steady_s: float = STEADY_S


class WaitCalls(StreamCalls, ServiceCalls, StackCalls):
    """Wait methods, built on `watch`."""

    async def wait(
        self,
        asked: Asked | None = None,
        *,
        service: str = "",
        stack: str = "",
        timeout_s: float = WAIT_S,
        unplaced_s: float = UNPLACED_S,
        steady_s: float = STEADY_S,
    ) -> AsyncGenerator[Progress]:
        """Yield the progress whenever it changes, until every service has converged.

        Pass the response of the call that made the change, or name a service or a stack.

        A service has converged when every task of its newest spec has been running (for a job:
        completed) for `steady_s`, its ports are allocated, no task of an older spec remains, and no
        rollout is in progress. A service that another one awaits to completion must complete. The
        error's `fields["task"]` is the id of the failing task, if there is one. The tasks of a
        global service on down nodes are not awaited. After a deployment that changed nothing, the
        time for which the tasks had already been running without a restart counts for `steady_s`.

        A stopped service has converged when none of its tasks runs on a node that is up.

        Unless `steady_s` is below its default, the wait also lasts until each new version has its
        verdict, which takes 5 s without a health check. After a deployment, its result is the
        outcome that the stack's history has. That includes the conversion of each volume whose
        standby the deployment has added or removed. With other values for `steady_s` or
        `unplaced_s`, a deployment fails by those limits, which the history does not reflect.

        Raises:
            CannotBePlaced: tasks have been waiting for a node or a port for `unplaced_s`.
            Unhealthy: a task fails repeatedly, a dependency or a conversion has failed, or a
                rollout is paused.
            RolledBack: an update failed and was rolled back.
            TimedOut: the services have not converged after `timeout_s`, plus their canaries' time.
                The default is also extended by the time that health checks allow for a start, and
                by the time for which a version that may migrate a database is awaited.
            StateConflict: another change replaced the deployment before it had succeeded.
            NotFound: a service was removed during the wait.
        """
        if min(timeout_s, unplaced_s, steady_s) < 0:
            raise InvalidInput("timeout_s, unplaced_s and steady_s must not be negative")
        if (asked is not None) + bool(service) + bool(stack) != 1:
            raise InvalidInput(
                "specify exactly one of a response, a service or a stack to wait for"
            )
        if asked is None:
            asked = await (self.service(service) if service else self.stack(stack))
        target = _WaitTarget(asked, awaits_verdicts=steady_s >= STEADY_S)
        outcomes = bool(target.revision) and (unplaced_s, steady_s) == (UNPLACED_S, STEADY_S)
        tables = ["services", "tasks", "nodes", "revisions"]
        tables += ["volumes"] if target.volume_versions else []
        watch = self.watch(tables, service=target.service, stack=target.stack, outcomes=outcomes)
        limits = Limits(timeout_s + target.canary_s, unplaced_s, steady_s)
        deadline = _Deadline(limits.timeout_s, is_default=timeout_s == WAIT_S)
        async with (
            _reporting_cut_requests(target),
            self._reporting_outages(target),
            aclosing(watch) as changes,
            aclosing(_watch_progress(target, changes, limits, deadline)) as updates,
        ):
            async for progress in updates:
                yield progress
        while target.revision and target.stored.outcome != REVISION_OUTCOME_SUCCEEDED:
            await asyncio.sleep(_OUTCOME_POLL_S)
            target.read_outcome(await self.stack_revisions(target.stack))  # the watch had none
            if target.stored.outcome == REVISION_OUTCOME_FAILED:
                raise _stored_failure(target.stored, Progress(()))
            if target.stored.outcome != REVISION_OUTCOME_IN_PROGRESS or target.has_stopped:
                return
            if asyncio.get_running_loop().time() >= deadline.at:
                raise _wait_error(Progress(()), limits)

    @asynccontextmanager
    async def _reporting_outages(self, target: _WaitTarget) -> AsyncIterator[None]:
        """After a failure in the block, warn of each service that keeps its failed version."""
        try:
            yield
        except Unhealthy, RolledBack, CannotBePlaced:
            from swarmpy.core.findings.catalogue.fallback import (  # noqa: PLC0415
                DATABASE_MAY_BE_MIGRATED,
            )
            from swarmpy.core.release.fallback import aftermath, is_undecided  # noqa: PLC0415
            from swarmpy.core.status.restore_point import way_back  # noqa: PLC0415

            cache, services = ObjectCache(), []
            tables = ("services", "tasks", "nodes")
            watch = self.watch(tables, service=target.service, stack=target.stack)
            with suppress(TimeoutError, SwarmPyError):
                async with asyncio.timeout(_FALLBACK_S), aclosing(watch) as changes:
                    async for batch in changes:
                        cache.take(batch)
                        tasks, nodes = cache.tasks.values(), cache.tables["nodes"]
                        services = [
                            Replicas(row, (x for x in tasks if x.service_id == row.id), nodes)
                            for row in cache.services.values()
                        ]
                        if not any(map(is_undecided, services)):
                            break
            for finding in filter(None, map(aftermath, services)):
                warn(finding)
            migrated = await self._with_migrated_database(x.service for x in services)
            for name in migrated:
                warn(DATABASE_MAY_BE_MIGRATED(name))
            rollback = target.stored.rollback
            names = {one.name for one in rollback.services if one.kept_because}.union(migrated)
            stuck = (x.service for x in services if aftermath(x) or x.service.spec.name in names)
            if command := next(filter(None, map(way_back, stuck)), None):
                warn(command)
            raise

    async def _with_migrated_database(self, services: Iterable[Service]) -> list[str]:
        """Return the names of those whose failed rollback the leader attributes to a migration."""
        from swarmpy.core.status.migrated_database import has_failed_rollback  # noqa: PLC0415

        ids = {row.id for row in services if has_failed_rollback(row)}
        if not ids:
            return []
        try:
            health = await self.connection.read(lambda c: c.GetHealth, GetHealthRequest())
        except SwarmPyError:
            return []  # the deployment's own error matters more
        blamed = (one for one in health.problems if one.reason == "DatabaseMayBeMigrated")
        return [one.name for one in blamed if one.id in ids]

    async def wait_done(
        self,
        asked: Asked | None = None,
        *,
        service: str = "",
        stack: str = "",
        timeout_s: float = WAIT_S,
        unplaced_s: float = UNPLACED_S,
        steady_s: float = STEADY_S,
    ) -> Progress:
        """Wait for convergence and return the final progress. Raises the same errors as `wait`."""
        last = Progress(())
        waiting = self.wait(
            asked,
            service=service,
            stack=stack,
            timeout_s=timeout_s,
            unplaced_s=unplaced_s,
            steady_s=steady_s,
        )
        async with aclosing(waiting) as snapshots:
            async for last in snapshots:  # noqa: B007  # only the last value is needed
                pass
        return last

    async def wait_gone(
        self,
        *,
        services: Iterable[str] = (),
        stacks: Iterable[str] = (),
        timeout_s: float = WAIT_S,
    ) -> None:
        """Wait until these services (by name or ID) and stacks are removed. Raises TimedOut.

        A stack whose namespace stays counts as removed once it is empty.
        """
        waited, named = set(services), set(stacks)
        cache, left = ObjectCache(), sorted(waited | named)
        watch = self.watch(("services", "stacks", *(["cron_jobs"] if named else [])))
        try:
            async with asyncio.timeout(timeout_s), aclosing(watch) as changes:
                async for batch in changes:
                    cache.take(batch)
                    rows = cache.services.values()
                    left = [row.spec.name for row in rows if waited & {row.id, row.spec.name}]
                    left += named & _occupied_stacks(cache)
                    if not left:
                        return
        except TimeoutError:
            raise TimedOut(
                f"timed out after {timeout_s:g} s waiting for the removal of {', '.join(left)}",
                remedy="the removal continues in the background; check with swarmpy service ls",
            ) from None


@asynccontextmanager
async def _reporting_cut_requests(target: _WaitTarget) -> AsyncIterator[None]:
    """After the block, warn of each service whose tasks were stopped with open requests."""
    try:
        yield
    finally:
        for name, counts in sorted(target.cut_requests.items()):
            warn(requests_cut(name, sum(counts.values())))


def _occupied_stacks(cache: ObjectCache) -> set[str]:
    """Return the names of the stacks that are deployed or are still being removed."""
    workloads = (*cache.services.values(), *cache.tables["cron_jobs"].values())
    used = {row.stack_id for row in workloads}
    stopping = {row.stack_id for row in workloads if row.removing}
    names = set()
    for row in cache.tables["stacks"].values():
        # The workloads that stay after a removal, such as those of kubectl, are not the stack's.
        is_deployed = bool(row.source) or (row.id in used and not row.times_emptied)
        if is_deployed or row.removing or row.id in stopping:
            names.add(row.name)
    return names


class _Deadline:
    """The end of a wait. By default, it leaves each replica the time that it may take to start."""

    def __init__(self, timeout_s: float, *, is_default: bool) -> None:
        self.timeout_s = timeout_s
        self._started_at = asyncio.get_running_loop().time()
        self._is_default = is_default
        self._counted: set[tuple[str, SlotKey]] = set()

    @property
    def at(self) -> float:
        return self._started_at + self.timeout_s

    def extend(self, cache: ObjectCache) -> None:
        for task in cache.tasks.values() if self._is_default else ():
            allowed_s = task.status.check_time_s
            if task.migration_time_s and (service := cache.services.get(task.service_id)):
                allowed_s += service.spec.update.progress_deadline_s or task.migration_time_s
            is_starting = task.status.state == TASK_STATE_STARTING or task.status.may_be_migrating
            if not is_starting or not allowed_s:
                continue
            if (replica := (task.service_id, slot_key(task))) not in self._counted:
                self._counted.add(replica)
                elapsed_s = asyncio.get_running_loop().time() - self._started_at
                needed_s = max(allowed_s, WAIT_S) + _FALLBACK_S
                self.timeout_s = max(self.timeout_s, round(elapsed_s + needed_s))


class _WaitTarget:
    """The services to wait for, as they were when the wait began."""

    def __init__(self, requested: Asked, *, awaits_verdicts: bool) -> None:
        is_service = isinstance(requested, Service)
        self.service = requested.id if isinstance(requested, Service) else ""
        stack = getattr(requested, "stack", Stack())
        self.stack: str = stack.name
        services = [requested] if isinstance(requested, Service) else requested.services
        is_named = is_service or isinstance(requested, SetStoppedResponse)
        self._services = {x.id: x for x in services if is_named or not phase(x).is_retiring}
        self._version: int = max(row.version for row in (*services, stack))
        self.canary_s = sum(service.spec.update.canary.duration_s for service in services)
        """The time that canaries add, if they run one after the other."""
        self._awaits_verdicts = awaits_verdicts
        is_deployment = isinstance(requested, DeployStackResponse) and awaits_verdicts
        self.revision: int = getattr(requested, "revision", 0) if is_deployment else 0
        """The stack revision whose outcome decides, or 0."""
        self.volume_versions: dict[str, int] = dict(getattr(requested, "awaited_volumes", {}))
        self.stored = StackRevision()
        """That revision, once a manager has sent it."""
        self.has_stopped = any(phase(row).is_stopped for row in self._services.values())
        """If so, a new version gets its outcome only after the service's start."""
        self._unchanged_at_ms = 0
        """When a deployment changed nothing, on the leader's clock; otherwise 0."""
        if isinstance(requested, DeployStackResponse) and all(
            change.action == "unchanged" for change in requested.changes
        ):
            self._unchanged_at_ms = requested.deployed_at_ms
        self._changed_at_ms: int = max(
            getattr(requested, "deployed_at_ms", 0),
            *(row.updated_at_ms for row in (*services, stack)),
        )
        self.cut_requests: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """Service name -> task id -> count, for the tasks that have stopped since the change."""
        self._known: dict[str, tuple[Service, dict[str, Task], ServiceProgress]] = {}
        """The last progress of each service, after the objects that it was computed from."""
        self._nodes: dict[str, Node] = {}

    def caught_up(self, cache: ObjectCache) -> bool:
        """Return whether the watch has reached the requested change; a follower may lag."""
        return cache.index >= max([self._version, *self.volume_versions.values()])

    def is_replaced(self, cache: ObjectCache) -> bool:
        """Return whether a later change, other than a rollback, has replaced the deployment."""
        return bool(self.revision) and any(
            (row := cache.services.get(key)) is None
            or row.removing
            or (row.spec_version != asked.spec_version and not _is_rollback(row))
            for key, asked in self._services.items()
        )

    def volumes(self, cache: ObjectCache) -> list[Volume]:
        """Return the volumes whose conversions are awaited."""
        return list(filter(None, map(cache.tables["volumes"].get, sorted(self.volume_versions))))

    def open_verdicts(self, cache: ObjectCache) -> dict[str, Revision]:
        """Return the current revisions that have not succeeded, by the id of their service."""
        return {
            row.service_id: row
            for row in cache.tables["revisions"].values()
            if self._awaits_verdicts
            and row.verdict.outcome in {REVISION_OUTCOME_IN_PROGRESS, REVISION_OUTCOME_FAILED}
            and row.service_id in self._services
            and not phase(self._services[row.service_id]).is_stopped
            and row.number == cache.services.get(row.service_id, Service()).revision
        }

    def was_stable(self, cache: ObjectCache, for_s: float) -> bool:
        """Return whether nothing has changed since `for_s` before the deployment.

        A task that replaces a crashed one is not stable, because it may crash again.
        """
        if not self._unchanged_at_ms:
            return False
        tasks = [task for task in cache.tasks.values() if task.service_id in self._services]
        rows: list[Service | Task] = [*tasks, *(cache.services[key] for key in self._services)]
        since_ms = self._unchanged_at_ms - 1000 * for_s
        return all(row.updated_at_ms <= since_ms for row in rows) and not any(
            is_live(task) and task.previous.restarts for task in tasks
        )

    def read_outcome(
        self, revisions: Collection[StackRevision], *, is_optional: bool = False
    ) -> None:
        """Find the awaited revision in a history. Raises StateConflict if it was superseded."""
        is_known = revisions or not is_optional
        gone = StackRevision(outcome=REVISION_OUTCOME_SUPERSEDED) if is_known else StackRevision()
        self.stored = next((row for row in revisions if row.number == self.revision), gone)
        if self.stored.outcome == REVISION_OUTCOME_SUPERSEDED:
            raise StateConflict(
                f"revision {self.revision} of stack {self.stack} was superseded before it had "
                f"succeeded: {self.stored.outcome_message}".removesuffix(": "),
                remedy=f"swarmpy stack history {self.stack} shows what replaced it",
            )

    def progress(self, cache: ObjectCache) -> Progress:
        """Return the current progress. Raises NotFound if one of the services was removed."""
        if self._nodes != cache.tables["nodes"]:
            self._nodes = dict(cache.tables["nodes"])
            self._known.clear()
        tasks_of: defaultdict[str, dict[str, Task]] = defaultdict(dict)
        for task_id, task in cache.tasks.items():
            tasks_of[task.service_id][task_id] = task
            if task.status.cut_requests and task.status.since_ms >= self._changed_at_ms:
                self.cut_requests[task.service_name][task_id] = task.status.cut_requests
        verdicts = self.open_verdicts(cache)
        return Progress(
            tuple(
                self._with_verdict(
                    self._service_progress(requested, cache.services.get(key), tasks_of[key]),
                    verdicts.get(key),
                    tasks_of[key].values(),
                )
                for key, requested in self._services.items()
            ),
            tuple(filter(None, map(conversion_progress, self.volumes(cache)))),
        )

    def _with_verdict(
        self, progress: ServiceProgress, revision: Revision | None, tasks: Iterable[Task]
    ) -> ServiceProgress:
        """Add an open verdict. A failure from before the wait may still be reversed."""
        if revision is None:
            return progress
        verdict = revision.verdict
        if verdict.outcome == REVISION_OUTCOME_FAILED and revision.version > self._version:
            is_reported = verdict.is_unplaceable or progress.failing or progress.waiting_for
            task_id = failing_task_id(tasks, verdict.spec_version)
            if not is_reported:
                return replace(progress, failing=verdict.message, failing_task_id=task_id)
        if progress.done and verdict.monitor_ms:
            text = f"it has crashed before, so it must stay up for {verdict.monitor_ms // 1000} s"
            return replace(progress, phase=text)
        return progress

    def _service_progress(
        self, requested: Service, service: Service | None, tasks: dict[str, Task]
    ) -> ServiceProgress:
        if service is None or service.removing:
            raise NotFound(f"service {requested.spec.name!r} was removed during the wait")
        if phase(service).is_stopped != phase(requested).is_stopped:
            change = "stopped" if phase(service).is_stopped else "started"
            raise StateConflict(f"service {service.spec.name!r} was {change} during the wait")
        known = self._known.get(service.id)
        if known is not None and known[:2] == (service, tasks):
            return known[2]
        replicas = Replicas(service, tasks.values(), self._nodes)
        progress = progress_of(
            replicas, since_version=self._version, asked_spec_version=requested.spec_version
        )
        self._known[service.id] = (service, tasks, progress)
        return progress


async def _watch_progress(
    target: _WaitTarget, changes: AsyncIterator[Changes], limits: Limits, deadline: _Deadline
) -> AsyncGenerator[Progress]:
    """While the leader reports an open or failed revision, the progress decides nothing."""
    done_at = unplaced_at = inf
    cache, was_open = ObjectCache(), False
    progress: Progress | None = None
    while (batch := await _next(changes, min(deadline.at, done_at, unplaced_at))) is not None:
        cache.take(batch)
        if not target.caught_up(cache):
            continue
        deadline.extend(cache)
        target.read_outcome(cache.tables["stack_revisions"].values(), is_optional=True)
        if target.is_replaced(cache) and not target.stored.rollback.is_running:
            return
        before, progress = progress, target.progress(cache)
        if progress != before:
            yield progress
        has_failed = target.stored.outcome == REVISION_OUTCOME_FAILED
        is_returning = _is_rolling_back(progress) and not progress.unplaced
        if has_failed and not (is_returning or target.stored.rollback.is_running):
            break
        is_judged = has_failed or target.stored.outcome == REVISION_OUTCOME_IN_PROGRESS
        if not is_judged and (error := _observed_failure(progress, target.volumes(cache))):
            raise error
        is_open = bool(target.open_verdicts(cache)) or (is_judged and not target.has_stopped)
        was_open |= is_open and limits.steady_s == STEADY_S  # the leader waits that long
        is_done, now = progress.done and not is_open, asyncio.get_running_loop().time()
        if is_done and (was_open or target.was_stable(cache, max(SETTLED_S, limits.steady_s))):
            return
        done_at = min(done_at, now + limits.steady_s) if is_done else inf
        is_unplaced = progress.unplaced and not is_judged
        unplaced_at = min(unplaced_at, now + limits.unplaced_s) if is_unplaced else inf
    if progress is not None and target.stored.outcome == REVISION_OUTCOME_FAILED:
        raise _stored_failure(target.stored, progress, target.volumes(cache))
    if done_at == inf:
        limits = replace(limits, timeout_s=deadline.timeout_s)
        raise _wait_error(progress, limits, is_unplaced=unplaced_at < inf)


async def _next(changes: AsyncIterator[Changes], until: float) -> Changes | None:
    """Return the next changes, or None at event loop time `until`.

    A timeout closes the watch. That is acceptable because every deadline also ends the wait.
    """
    try:
        async with asyncio.timeout_at(until):
            return await anext(changes)
    except TimeoutError:
        return None


def _stored_failure(
    revision: StackRevision, progress: Progress, volumes: Iterable[Volume] = ()
) -> SwarmPyError:
    """Return the error for the leader's kind of failure. The progress only adds detail."""
    failure = revision.failure
    own = Progress(tuple(one for one in progress.services if one.name == failure.service))
    seen = _observed_failure(own, () if failure.service else volumes)
    command = f"why {failure.service}" if failure.service else "status"
    remedy = seen.remedy if seen else f"swarmpy {command} shows the cause"
    serving = (
        "the rollback is still running"
        if revision.rollback.is_running
        else revision.rollback.summary
    )
    fields = {"task": failure.task_id, "serving": serving}
    return _ERRORS.get(failure.kind, RolledBack if isinstance(seen, RolledBack) else Unhealthy)(
        seen.message if seen else revision.outcome_message,
        remedy=f"{remedy}\n{serving}".strip(),
        fields={key: value for key, value in fields.items() if value},
    )


def _is_rollback(service: Service) -> bool:
    """Return whether its rollout is a rollback. That is paused if the restored version fails."""
    if service.rollout.state == ROLLOUT_STATE_PAUSED:
        return is_restored(service)
    return service.rollout.state in {ROLLOUT_STATE_ROLLING_BACK, ROLLOUT_STATE_ROLLED_BACK}


def _is_rolling_back(progress: Progress) -> bool:
    return any(service.rollout == ROLLOUT_STATE_ROLLING_BACK for service in progress.services)


def _observed_failure(progress: Progress, volumes: Iterable[Volume]) -> SwarmPyError | None:
    for message, remedy in map(conversion_failure, volumes):
        if message:
            return Unhealthy(message, remedy=remedy)
    for service in sorted(progress.services, key=lambda one: bool(one.dependency_failure)):
        name = service.name
        if service.unplaceable:
            remedy = "free resources or change the service, and deploy again"
            remedy = "the update continues when a node can run it" if service.is_stalled else remedy
            return CannotBePlaced(
                f"the new version of {name} was not started: {service.unplaceable}",
                remedy=f"its running tasks are unchanged; {remedy}",
            )
        if service.undone:
            message = f"the update of {name} failed and was rolled back: {service.rollout_message}"
            remedy = f"fix the cause and deploy again; swarmpy service ps {name} lists the tasks"
        elif service.rollout == ROLLOUT_STATE_PAUSED:
            message = f"the update of {name} is paused: {service.rollout_message}"
            remedy = f"swarmpy service resume {name} continues it, and "
            remedy += f"{service.rollback_command} reverts it"
        elif service.failing:
            message = f"{name} is unhealthy: {service.failing}"
            remedy = f"see swarmpy service ps {name} and swarmpy service logs {name}"
        elif service.dependency_failure and not _is_rolling_back(progress):  # that names the cause
            message = f"the new version of {name} was not started: {service.dependency_failure}"
            remedy = "correct the cause and deploy again; running tasks keep their version"
        else:
            continue
        error = RolledBack if service.undone else Unhealthy
        remedy = "; ".join(filter(None, (service.hint, remedy)))
        return error(message, remedy=remedy, fields=_task_field(service))
    return None


def _task_field(service: ServiceProgress) -> dict[str, str]:
    return {"task": service.failing_task_id} if service.failing_task_id else {}


def _wait_error(
    progress: Progress | None, limits: Limits, *, is_unplaced: bool = False
) -> SwarmPyError:
    if progress is None:
        return TimedOut(
            f"no manager reported the current state within {limits.timeout_s:g} s",
            remedy="run swarmpy doctor on each manager",
        )
    if progress.conversions and not is_unplaced:
        return TimedOut(
            f"timed out after {limits.timeout_s:g} s while {progress.conversions[0]}",
            remedy="the conversion continues in the background; check with swarmpy volume ls, or "
            "wait longer with --timeout",
        )
    if progress.done:
        return TimedOut(
            f"timed out after {limits.timeout_s:g} s while the new tasks were being monitored",
            remedy="the operation continues in the background; wait longer with --timeout",
        )
    unfinished = (service for service in progress.services if not service.done)
    lagging = min(unfinished, key=lambda service: bool(service.waiting_for))
    if is_unplaced:
        return CannotBePlaced(
            f"{progress.unplaced}",
            remedy=f"swarmpy why {lagging.name} shows why each node is unsuitable",
        )
    return TimedOut(
        f"timed out after {limits.timeout_s:g} s with {progress.running} of "
        f"{progress.wanted} tasks running{_first_pending_task(lagging)}",
        remedy=lagging.hint
        or "the operation continues in the background; check with swarmpy service ps "
        f"{lagging.name}, or wait longer with --timeout",
        fields=_task_field(lagging),
    )


def _first_pending_task(lagging: ServiceProgress) -> str:
    if lagging.waiting_for:
        return f"; {lagging.name} is waiting for {', '.join(lagging.waiting_for)}"
    for task in lagging.tasks:
        if not task.served:
            state = TaskState.Name(task.state).removeprefix("TASK_STATE_").lower()
            return f"; {task.name} is {state}" + (f": {task.reason}" if task.reason else "")
    if lagging.phase:
        return f"; {lagging.name}: {lagging.phase}"
    return f"; {lagging.name} has not converged yet"
