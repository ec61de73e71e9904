"""What `deploy.resources` says now, in the words of before: `mem_limit`, `cpus`, `pids_limit`."""

from __future__ import annotations

from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import Resources

PERIOD_US = 100_000


def read_limits(service: Reader, task: TaskSpec) -> None:
    """Fill in what `deploy` leaves open; record what it says otherwise."""
    limits, reservations = task.limits, task.reservations
    _fill(service, "cpus", limits, "nano_cpus", round(service.number("cpus") * 1e9))
    _fill(service, "mem_limit", limits, "memory_bytes", service.size_bytes("mem_limit"))
    _fill(service, "pids_limit", limits, "pids", max(0, service.integer("pids_limit", least=-1)))
    kept = service.size_bytes("mem_reservation")
    _fill(service, "mem_reservation", reservations, "memory_bytes", kept)
    period_us = service.integer("cpu_period", PERIOD_US, least=1)
    quota_us = max(0, service.integer("cpu_quota", least=-1))
    _fill(service, "cpu_quota", limits, "nano_cpus", round(quota_us * 1e9 / period_us))


def _fill(service: Reader, key: str, target: Resources, field: str, value: int) -> None:
    if not value:
        return
    if getattr(target, field) not in {0, value}:
        service.fault(key, "says another thing than deploy.resources", remedy="keep one")
    setattr(target, field, value)
