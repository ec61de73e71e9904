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

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from math import ceil

from swarmpy.core.model import events
from swarmpy.core.model.actions import Decision, SetReplicas
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.service import AUTOSCALABLE_MODES, desired_replicas, mode_of, phase
from swarmpy.core.model.task import is_serving, occupies_slot
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import AutoscaleConfig

DEFAULT_TOLERANCE = 0.1
DEFAULT_DOWN_WINDOW_S = 300.0
MIN_SCALE_UP_STEP = 4
"""Replicas that one step may always add, however few there are."""


@dataclass(frozen=True, slots=True)
class ResourceUsage:
    """A task's recent resource usage."""

    nano_cpus: float
    memory_bytes: int
    received_bytes_per_s: float = 0.0
    sent_bytes_per_s: float = 0.0


@dataclass(frozen=True, slots=True)
class ScaleRecommendation:
    """The replica count that the usage at one point in time calls for."""

    at_ms: int
    replicas: int
    reason: str = ""


def is_autoscaled(service: Service) -> bool:
    """Return whether the autoscaler manages the service's replica count."""
    is_scaled = service.spec.HasField("autoscale") and mode_of(service) in AUTOSCALABLE_MODES
    return is_scaled and phase(service).wants_tasks and not service.orphaned


def recommend(
    service: Service, tasks: Iterable[Task], usage: Mapping[str, ResourceUsage], now_ms: int
) -> ScaleRecommendation:
    """Return the current recommendation. Usage is keyed by task id, and may be incomplete."""
    config, current = service.spec.autoscale, desired_replicas(service) or 0
    holders = [task for task in tasks if occupies_slot(task)]
    recommendations = [
        _recommend_for_target(_Target(name, ratio, field), config, holders, usage, current)
        for name, ratio, field in (
            ("cpu", config.cpu_ratio, "nano_cpus"),
            ("memory", config.memory_ratio, "memory_bytes"),
        )
        if ratio
    ]
    replicas, reason = max(recommendations, default=(current, ""))
    return ScaleRecommendation(now_ms, replicas, reason)


def decide(
    service: Service, recommendations: Iterable[ScaleRecommendation], now_ms: int
) -> Decision:
    """Return the scaling action that is due, given the recommendations so far (newest last)."""
    config, current = service.spec.autoscale, desired_replicas(service) or 0
    history = list(recommendations)
    desired = _stabilize(config, history, current, now_ms)
    desired = min(desired, max(2 * current, current + MIN_SCALE_UP_STEP))
    desired = max(config.min_replicas, min(desired, config.max_replicas))
    if desired == current:
        return Decision()
    reason = next(
        (entry.reason for entry in reversed(history) if entry.reason),
        "outside the min and max replicas",
    )
    event = events.service_event(
        service, "Scaled", f"from {current} to {desired} replicas: {reason}"
    )
    return Decision((SetReplicas(service.id, desired), event))


def window_ms(config: AutoscaleConfig) -> int:
    """Return how long recommendations must be retained."""
    return int(max(_down_window_s(config), config.scale_up_window_s) * 1000)


@dataclass(frozen=True, slots=True)
class _Target:
    name: str
    ratio: float
    field: str
    """The field name, which is the same in `Resources` and `TaskUsage`."""


def _recommend_for_target(
    target: _Target,
    config: AutoscaleConfig,
    holders: list[Task],
    usage: Mapping[str, ResourceUsage],
    current: int,
) -> tuple[int, str]:
    known = [task for task in holders if is_serving(task) and task.id in usage]
    reserved = sum(_reserved(task, target.field) for task in known)
    if not reserved:
        return current, ""
    used = sum(getattr(usage[task.id], target.field) for task in known)
    ratio = used / reserved / target.ratio
    if len(known) < len(holders):
        total_reserved = sum(_reserved(task, target.field) for task in holders)
        used += (total_reserved - reserved) * target.ratio if ratio < 1 else 0
        reserved = total_reserved
        damped = used / reserved / target.ratio
        ratio = damped if (damped > 1) == (ratio > 1) else 1.0
    tolerance = config.tolerance if config.HasField("tolerance") else DEFAULT_TOLERANCE
    if abs(ratio - 1) <= tolerance:
        return current, ""
    reason = f"{target.name} utilization is {used / reserved:.0%}, target is {target.ratio:.0%}"
    return ceil(ratio * len(holders) - 1e-9), reason


def _reserved(task: Task, field: str) -> int:
    amount: int = getattr(reservations_of(task.spec), field) or getattr(task.spec.limits, field)
    return amount


def _stabilize(
    config: AutoscaleConfig, recommendations: list[ScaleRecommendation], current: int, now_ms: int
) -> int:
    """Return the newest recommendation, limited by the stabilization windows."""
    if not recommendations:
        return current
    newest = recommendations[-1].replicas
    down_ms = now_ms - int(_down_window_s(config) * 1000)
    up_ms = now_ms - int(config.scale_up_window_s * 1000)
    lowest = min(
        (entry.replicas for entry in recommendations if entry.at_ms >= up_ms), default=newest
    )
    highest = max(
        (entry.replicas for entry in recommendations if entry.at_ms >= down_ms), default=newest
    )
    if current < lowest:
        return lowest
    return min(current, highest)


def _down_window_s(config: AutoscaleConfig) -> float:
    has_own = config.HasField("scale_down_window_s")
    return config.scale_down_window_s if has_own else DEFAULT_DOWN_WINDOW_S
