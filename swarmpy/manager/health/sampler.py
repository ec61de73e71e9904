"""Fills the leader's metric history and response counts. It is idle without tasks."""

import asyncio
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import product
from typing import Final, NamedTuple

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.service import rules_of
from swarmpy.core.model.task import is_running
from swarmpy.core.update.canary_verdict import SAMPLE_INTERVAL_MS
from swarmpy.core.update.responses import Window
from swarmpy.errors import SwarmPyError
from swarmpy.manager.brokers.ingress import IngressBroker
from swarmpy.manager.brokers.stats import StatsCollector
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.health.history import RequestCounts, TaskHistory
from swarmpy.manager.health.responses import ResponseMonitor
from swarmpy.manager.health.unanswered import store_unanswered
from swarmpy.manager.metric_history.periods import SAMPLE_MS, sample_values
from swarmpy.manager.metric_history.query import HOST_FIELDS, REQUEST_FIELDS, USAGE_FIELDS
from swarmpy.manager.queries.selectors import selected_tasks
from swarmpy.pb.control_pb2 import GetIngressResponse
from swarmpy.pb.dispatcher_pb2 import TaskUsage
from swarmpy.pb.http_pb2 import ServedReport
from swarmpy.pb.metric_history_pb2 import HostCounters
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

INTERVAL_S: Final = SAMPLE_MS / 1000
FIRST_INTERVALS_S: Final = (5.0, 5.0, 5.0, 5.0, 10.0, 10.0, 20.0)
"""A rate needs two samples, so a new leader takes its first ones sooner."""
UPDATE_FOLLOWED_MS: Final = 120_000
SAMPLES_AFTER_UPDATE: Final = 7
"""They cover the time that the last old task usually has to stop."""

type Samples = dict[str, Sequence[float]]
"""The values of each subject, by its id."""


class Round(NamedTuple):
    """What one round has measured of services and of the nodes' tasks."""

    at_ms: int
    services: Samples
    nodes: Samples


class MetricSampler:
    def __init__(self, ctx: ManagerContext, stats: StatsCollector, ingress: IngressBroker) -> None:
        self._ctx = ctx
        self._stats = stats
        self._ingress = ingress
        self.tasks = TaskHistory()
        self._hosts: dict[str, HostCounters] = {}
        """The counters of the previous sample, by node id."""
        self._cpu: dict[str, tuple[int, float]] = {}
        """Task id -> the time and the CPU seconds of its previous sample."""
        self._served: dict[str, dict[str, ServedReport]] | None = {}
        """The latest counters by node id and pool. None if there was no route, so all were 0."""
        self._served_s = 0.0
        self._counts: dict[bool, tuple[float, defaultdict[str, RequestCounts]]] = {}
        """`is_midway` -> the time of that previous round, and the requests since, by service id."""
        self._collecting = asyncio.Lock()
        self._responses = ResponseMonitor(ctx)

    async def follow_updates(self) -> None:
        """Count responses more often during an update, to tell the two versions' apart."""
        ctx = self._ctx

        def is_updating(view: View) -> bool:
            rows = view.services.by("responses", "changing") if len(view.routes) else ()
            recent = (x for x in rows if ctx.now_ms - x.updated_at_ms < UPDATE_FOLLOWED_MS)
            stacks = {row.stack_id for row in recent if rules_of(row.spec).reverts_failures}
            return bool(stacks) and any(
                view.services.get(key).stack_id in stacks
                for keys in _routed(view).values()
                for key in filter(view.services.find, keys)
            )

        while True:
            await ctx.store.until(is_updating, ("services",))
            left = SAMPLES_AFTER_UPDATE
            while left:
                await self._collect()
                await ctx.clock.sleep(SAMPLE_INTERVAL_MS / 1000)
                left = SAMPLES_AFTER_UPDATE if is_updating(ctx.store.view) else left - 1

    async def run(self) -> None:
        """Sample until cancelled."""
        store, intervals_s = self._ctx.store, iter(FIRST_INTERVALS_S)
        async with TaskGroup() as group:
            while True:
                if not len(store.view.routes):
                    self._served, self._served_s = None, self._ctx.clock.monotonic()
                await store.until(lambda view: len(view.tasks) > 0, ("tasks",))
                half_s = next(intervals_s, INTERVAL_S) / 2
                await self._ctx.clock.sleep(half_s)
                # Overlapping windows find failures sooner.
                await self._request_samples(is_midway=True)
                await self._ctx.clock.sleep(half_s)
                # A slow host must not delay the next count of responses.
                group.create_task(self.record(await self.sample()))

    async def sample(self) -> Round:
        """Measure tasks and requests, and add a sample to the tasks' history."""
        running = [task for task in self._ctx.store.view.tasks if is_running(task)]
        usages = await self._stats.sample(running, quick=True)
        requests = await self._request_samples()
        tasks, now_ms = self._task_samples(usages), self._ctx.now_ms
        self.tasks.append(now_ms, tasks, self._ctx.store.view.tasks)
        services = _joined(_totals(running, tasks, "service_id"), requests, REQUEST_FIELDS)
        return Round(now_ms, services, _totals(running, tasks, "node_id"))

    async def record(self, measured: Round) -> None:
        """Measure the hosts, and add a sample to the history of services and nodes."""
        counters = await self._stats.host_counters()
        hosts = {key: _host_sample(self._hosts.get(key), now) for key, now in counters.items()}
        self._hosts = counters
        nodes = _joined(measured.nodes, hosts, HOST_FIELDS)
        self._ctx.metric_archive.add(measured.at_ms, sample_values(nodes, measured.services))

    def _task_samples(self, usages: dict[str, TaskUsage]) -> Samples:
        before, self._cpu = self._cpu, {}
        samples: Samples = {}
        for task_id, usage in usages.items():
            at_ms, cpu_s = self._cpu[task_id] = usage.at_ms, usage.cpu_seconds
            before_ms, before_s = before.get(task_id, (at_ms, 0.0))
            has_rate = at_ms > before_ms and cpu_s >= before_s
            cores = (cpu_s - before_s) * 1000 / (at_ms - before_ms) if has_rate else math.nan
            samples[task_id] = cores, usage.memory_bytes
        return samples

    async def _request_samples(self, *, is_midway: bool = False) -> Samples:
        """Return the request rates and latencies by service id, and store gateway errors."""
        service_ids = await self._collect()
        now_s = self._ctx.clock.monotonic()
        before_s, counts = self._counts.get(is_midway, (now_s, defaultdict(RequestCounts)))
        self._counts[is_midway] = now_s, defaultdict(RequestCounts)
        await self._store_gateway_errors(counts)
        return {
            key: counts[key].sample(now_s - before_s) for key in service_ids if now_s > before_s
        }

    async def _collect(self) -> set[str]:
        """Add what the routers have counted since the last call. Return the services covered."""
        async with self._collecting:
            ctx, has_routes = self._ctx, len(self._ctx.store.view.routes) > 0
            response = (
                await self._ingress.run(services_only=True) if has_routes else GetIngressResponse()
            )
            reports = {
                x.node_id: {one.name: one for one in x.report.services} for x in response.nodes
            }
            before = {key: {} for key in reports} if self._served is None else self._served
            now_s, service_ids = ctx.clock.monotonic(), _routed(ctx.store.view)
            duration_ms = max(1, round(1000 * (now_s - self._served_s)))
            self._served, self._served_s = reports if has_routes else None, now_s
            latest: defaultdict[str, RequestCounts] = defaultdict(RequestCounts)
            totals = [latest, *(counts for _, counts in self._counts.values())]
            for node_id in filter(before.__contains__, reports):
                for name, served in reports[node_id].items():
                    if served != (previous := before[node_id].get(name)):
                        for counts, key in product(
                            totals, service_ids.get(name.rpartition(":")[0], ())
                        ):
                            counts[key].add_increase(previous, served)
            missing = len(response.silent_ids) + len(before.keys() ^ reports.keys())
            empty = Window(ctx.now_ms, duration_ms, missing_reports=missing)
            routed_ids = {key for keys in service_ids.values() for key in keys}
            windows = {key: counts.window(empty) for key, counts in latest.items()}
            await self._responses.add(windows, empty, routed_ids)
            await store_unanswered(ctx, response, service_ids)
            is_covered = not before.keys().isdisjoint(reports)
            return routed_ids if is_covered else set()

    async def _store_gateway_errors(self, counts: dict[str, RequestCounts]) -> None:
        view, idle = self._ctx.store.view, RequestCounts()
        rows = (x for x in view.services if x.gateway_error or x.id in counts)
        found = ((x, counts.get(x.id, idle).gateway_error(x.gateway_error)) for x in rows)
        changes = {row.id: error for row, error in found if error != row.gateway_error}

        def decide(tx: Transaction) -> None:
            for service_id in filter(tx.view.services.find, changes):
                with tx.services.edit(service_id) as service:
                    service.gateway_error = changes[service_id]

        if changes:
            with suppress(SwarmPyError):  # the next round tries again
                await self._ctx.write(decide)


def _routed(view: View) -> dict[str, set[str]]:
    """Return the service ids of each backend of a route."""
    names = {
        backend.service
        for route in view.routes
        for backend in (*route.spec.backends, *route.previous_backends)
    }
    return {name: _services_behind(view, name) for name in names}


def _services_behind(view: View, name: str) -> set[str]:
    """Return the services of a route's backend. A load balancer may select several."""
    for balancer in view.load_balancers.by("name", name):
        return {task.service_id for task in selected_tasks(view, balancer)}
    return {service.id for service in view.services.by("name", name)}


def _totals(tasks: Iterable[Task], samples: Samples, field: str) -> Samples:
    """Add up the samples of the tasks that have the same value in `field`."""
    groups: defaultdict[str, list[Sequence[float]]] = defaultdict(list)
    for task in tasks:
        if (sample := samples.get(task.id)) is not None:
            groups[getattr(task, field)].append(sample)
    totals: Samples = {}
    for key, group in groups.items():
        cores = [sample[0] for sample in group if not math.isnan(sample[0])]
        totals[key] = sum(cores) if cores else math.nan, sum(sample[1] for sample in group)
    return totals


def _joined(usage: Samples, others: Samples, other_fields: Sequence[str]) -> Samples:
    """Return each subject's usage followed by its other values, with NaN for what it lacks."""
    no_usage, no_others = [math.nan] * len(USAGE_FIELDS), [math.nan] * len(other_fields)
    return {
        key: [*usage.get(key, no_usage), *others.get(key, no_others)]
        for key in sorted(usage.keys() | others.keys())
    }


def _host_sample(before: HostCounters | None, now: HostCounters) -> Sequence[float]:
    """Return the values of `HOST_FIELDS`. The CPU needs earlier counters of the same boot."""
    usage, used_cores = now.usage, math.nan
    if before is not None and now.cpu_total_s > before.cpu_total_s:
        share = (now.cpu_busy_s - before.cpu_busy_s) / (now.cpu_total_s - before.cpu_total_s)
        used_cores = min(max(share, 0), 1) * usage.cpu_cores
    disk = (usage.disk_used_bytes, usage.disk_bytes) if usage.disk_bytes else (math.nan, math.nan)
    return used_cores, usage.cpu_cores, usage.memory_used_bytes, usage.memory_bytes, *disk
