"""Horizontal autoscaling: computes a service's replica count from its tasks' resource usage.

    recommendation = ceil(replicas x average usage / target); the highest over all targets

    tolerance   usage within 10 % of the target changes nothing
    no metrics  such tasks count as idle when scaling up and as on target when scaling down, so
                they can only dampen a change
    window      down: the highest recommendation of the last five minutes, so a brief dip removes
                nothing; up: the lowest within the scale-up window, which is 0 by default
    rate        one step at most doubles the replicas or adds four, whichever is more
    bounds      always between min and max

Source: Kubernetes, HorizontalPodAutoscaler v2, algorithm details.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from math import ceil

from swarmpy.core.model import events
from swarmpy.core.model.actions import Decision, SetReplicas
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.service import AUTOSCALED, mode_of, size_of
from swarmpy.core.model.task import counts_for_service, keeps_slot
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import AutoscaleConfig

DEFAULT_TOLERANCE = 0.1
DEFAULT_DOWN_WINDOW_S = 300.0
AT_ONCE = 4
"""Replicas that one step may always add, however few there are."""


@dataclass(frozen=True, slots=True)
class Use:
    """A task's recent resource usage."""

    nano_cpus: float
    memory_bytes: int
    received_bytes_per_s: float = 0.0
    sent_bytes_per_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Wish:
    """The replica count that the usage at one point in time calls for."""

    at_ms: int
    replicas: int
    why: str = ""


def is_autoscaled(service: Service) -> bool:
    """Return whether the autoscaler manages the service's replica count."""
    is_scaled = service.spec.HasField("autoscale") and mode_of(service) in AUTOSCALED
    return is_scaled and not service.removing


def wish(service: Service, tasks: Iterable[Task], uses: Mapping[str, Use], now_ms: int) -> Wish:
    """Return the current recommendation. Usage is keyed by task id, and may be incomplete."""
    config, present = service.spec.autoscale, size_of(service) or 0
    holders = [task for task in tasks if keeps_slot(task)]
    wishes = [
        _wish_of(_Aim(name, ratio, field), config, holders, uses, present)
        for name, ratio, field in (
            ("cpu", config.cpu_ratio, "nano_cpus"),
            ("memory", config.memory_ratio, "memory_bytes"),
        )
        if ratio
    ]
    replicas, why = max(wishes, default=(present, ""))
    return Wish(now_ms, replicas, why)


def decide(service: Service, wishes: Iterable[Wish], now_ms: int) -> Decision:
    """Return the scaling action that is due, given the recommendations so far (newest last)."""
    config, present = service.spec.autoscale, size_of(service) or 0
    every = list(wishes)
    wanted = _within_windows(config, every, present, now_ms)
    wanted = min(wanted, max(2 * present, present + AT_ONCE))
    wanted = max(config.min_replicas, min(wanted, config.max_replicas))
    if wanted == present:
        return Decision()
    why = next((one.why for one in reversed(every) if one.why), "outside the min and max replicas")
    told = events.of_service(service, "Scaled", f"from {present} to {wanted} replicas: {why}")
    return Decision((SetReplicas(service.id, wanted), told))


def window_ms(config: AutoscaleConfig) -> int:
    """Return how long recommendations must be retained."""
    return int(max(_down_window_s(config), config.scale_up_window_s) * 1000)


@dataclass(frozen=True, slots=True)
class _Aim:
    name: str
    ratio: float
    field: str
    """The field name, which is the same in `Resources` and `TaskUsage`."""


def _wish_of(
    aim: _Aim,
    config: AutoscaleConfig,
    holders: list[Task],
    uses: Mapping[str, Use],
    present: int,
) -> tuple[int, str]:
    known = [task for task in holders if counts_for_service(task) and task.id in uses]
    reserved = sum(_reserved(task, aim.field) for task in known)
    if not reserved:
        return present, ""
    used = sum(getattr(uses[task.id], aim.field) for task in known)
    ratio = used / reserved / aim.ratio
    if len(known) < len(holders):
        of_all = sum(_reserved(task, aim.field) for task in holders)
        used += (of_all - reserved) * aim.ratio if ratio < 1 else 0
        reserved = of_all
        cautious = used / reserved / aim.ratio
        ratio = cautious if (cautious > 1) == (ratio > 1) else 1.0
    tolerance = config.tolerance if config.HasField("tolerance") else DEFAULT_TOLERANCE
    if abs(ratio - 1) <= tolerance:
        return present, ""
    shown = f"{aim.name} utilization is {used / reserved:.0%}, target is {aim.ratio:.0%}"
    return ceil(ratio * len(holders) - 1e-9), shown


def _reserved(task: Task, field: str) -> int:
    of: int = getattr(reservations_of(task.spec), field) or getattr(task.spec.limits, field)
    return of


def _within_windows(config: AutoscaleConfig, wishes: list[Wish], present: int, now_ms: int) -> int:
    """Return the newest recommendation, limited by the stabilization windows."""
    if not wishes:
        return present
    newest = wishes[-1].replicas
    down_ms = now_ms - int(_down_window_s(config) * 1000)
    up_ms = now_ms - int(config.scale_up_window_s * 1000)
    lowest = min((one.replicas for one in wishes if one.at_ms >= up_ms), default=newest)
    highest = max((one.replicas for one in wishes if one.at_ms >= down_ms), default=newest)
    if present < lowest:
        return lowest
    return min(present, highest)


def _down_window_s(config: AutoscaleConfig) -> float:
    has_own = config.HasField("scale_down_window_s")
    return config.scale_down_window_s if has_own else DEFAULT_DOWN_WINDOW_S
