"""Measures the local node: its readiness, disks, certificate and the usage of its tasks."""

import asyncio
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from prometheus_client.core import CounterMetricFamily, Metric

from swarmpy import __version__
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.events import task_name
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import DiskSpace, Runtime, Usage
from swarmpy.observe.metrics import gauge
from swarmpy.pb.local_pb2 import GetStatusResponse
from swarmpy.pb.objects_pb2 import Task
from swarmpy.runtime.disk_space import disk_space
from swarmpy.security.certificates import CLOCK_SKEW_S, read_certificate

TIMEOUT_S: Final = 5.0
"""Half of Prometheus' default scrape timeout. What is not measured by then is left out."""
CONCURRENT_SAMPLES: Final = 64
"""An engine takes up to a second per sample, and mostly waits during that time."""
TASK: Final = ("service", "task", "task_id")


@dataclass(slots=True)
class Measurements:
    tasks: Sequence[Task]
    """The running tasks."""
    usage: dict[str, Usage] = field(default_factory=dict)
    """By task id."""
    disks: dict[str, DiskSpace] = field(default_factory=dict)
    """By purpose: "engine" or "state"."""
    status: GetStatusResponse = field(default_factory=GetStatusResponse)


async def measure(
    runtime: Runtime, tasks: Sequence[Task], state_dir: Path, status: Awaitable[GetStatusResponse]
) -> Measurements:
    """Return what can be measured within TIMEOUT_S, so that a hung engine fails no scrape."""
    found, slots = Measurements(tasks), asyncio.Semaphore(CONCURRENT_SAMPLES)

    async def read_status() -> None:
        found.status = await status

    async def read_disk(purpose: str, reading: Awaitable[DiskSpace | None]) -> None:
        with suppress(SwarmPyError, OSError):
            if (space := await reading) is not None:
                found.disks[purpose] = space

    async def read_usage(task_id: str) -> None:
        async with slots:
            with suppress(SwarmPyError, OSError):
                found.usage[task_id] = await runtime.usage(task_id)

    with suppress(TimeoutError):
        async with asyncio.timeout(TIMEOUT_S), TaskGroup() as group:
            group.create_task(read_status())
            group.create_task(read_disk("state", asyncio.to_thread(disk_space, str(state_dir))))
            group.create_task(read_disk("engine", runtime.disk()))
            for task in tasks:
                group.create_task(read_usage(task.id))
    return found


def local_metrics(found: Measurements, node_id: str, certificate_pem: bytes) -> Iterator[Metric]:
    yield gauge(
        "daemon_info",
        "Always 1; the labels identify this daemon.",
        ("node_id", "version"),
        [((node_id, __version__), 1)],
    )
    yield gauge("daemon_ready", "1 if this node is ready.", (), [((), found.status.ready)])
    reasons = dict.fromkeys(item.reason for item in found.status.conditions)
    yield gauge(
        "daemon_condition",
        "Always 1; one series for each reason why this node is not ready.",
        ("reason",),
        (((reason,), 1) for reason in reasons),
    )
    certificate = read_certificate(certificate_pem)
    expiry_s = certificate.not_valid_after_utc.timestamp()
    yield gauge(
        "daemon_certificate_expiry_timestamp_seconds",
        "When this node's certificate expires.",
        (),
        [((), expiry_s)],
    )
    yield gauge(
        "daemon_certificate_lifetime_seconds",
        "The whole validity period of this node's certificate.",
        (),
        [((), expiry_s - certificate.not_valid_before_utc.timestamp() - CLOCK_SKEW_S)],
    )
    yield gauge(
        "disk_free_bytes",
        "Free space on the file system of the engine's data or of the state directory.",
        ("disk",),
        (((purpose,), space.free_bytes) for purpose, space in found.disks.items()),
    )
    yield gauge(
        "disk_size_bytes",
        "Size of the file system of the engine's data or of the state directory.",
        ("disk",),
        (((purpose,), space.total_bytes) for purpose, space in found.disks.items()),
    )
    yield from _task_metrics(found)


def _task_metrics(found: Measurements) -> Iterator[Metric]:
    measured = [
        ((task.service_name, task_name(task), task.id), found.usage[task.id])
        for task in found.tasks
        if task.id in found.usage
    ]
    yield gauge("tasks_running", "Running tasks on this node.", (), [((), len(found.tasks))])
    yield gauge(
        "tasks_unmeasured",
        "Running tasks whose usage the runtime did not report in time.",
        (),
        [((), len(found.tasks) - len(measured))],
    )
    yield gauge(
        "task_memory_bytes",
        "Memory that a task uses, without reclaimable page cache.",
        TASK,
        ((labels, usage.memory_bytes) for labels, usage in measured),
    )
    for name, attribute, text in (
        ("cpu_seconds", "cpu_seconds", "CPU time that a task has used."),
        ("network_receive_bytes", "received_bytes", "Bytes that a task has received."),
        ("network_transmit_bytes", "sent_bytes", "Bytes that a task has sent."),
    ):
        counter = CounterMetricFamily(f"swarmpy_task_{name}", text, labels=TASK)
        for labels, usage in measured:
            counter.add_metric(labels, getattr(usage, attribute))
        yield counter
