"""Predicates on a service's canary, and its description for users."""

from typing import Final

from swarmpy.core.model.events import format_ms_as_seconds
from swarmpy.core.model.service import SETTLED_ROLLOUT_STATES, is_restored
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_BLOCKED,
    CANARY_STATE_INCONCLUSIVE,
    CANARY_STATE_PASSED,
    CANARY_STATE_PROMOTED,
    CANARY_STATE_RUNNING,
    CANARY_STATE_SKIPPED,
    CANARY_STATE_STARTING,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_UPDATING,
    CanaryStatus,
    ResponseCounts,
    Service,
)

ACTIVE_STATES: Final = frozenset({CANARY_STATE_STARTING, CANARY_STATE_RUNNING})
_CONTINUED: Final = frozenset(
    {CANARY_STATE_PASSED, CANARY_STATE_INCONCLUSIVE, CANARY_STATE_PROMOTED, CANARY_STATE_SKIPPED}
)
POOL_SUFFIX: Final = "/canary"
"""Ends the id and the name of the ingress pool that has a service port's canary tasks."""


def has_active_canary(service: Service) -> bool:
    """Return whether new tasks run beside the old ones, with a limited share of the requests."""
    rollout = service.rollout
    return (
        rollout.canary.state in ACTIVE_STATES
        and rollout.state == ROLLOUT_STATE_UPDATING
        and rollout.spec_version == service.spec_version
    )


def awaits_canary(service: Service) -> bool:
    """Return whether a canary has yet to allow the current version to replace an earlier one."""
    if not service.spec.update.HasField("canary") or is_restored(service):
        return False
    rollout = service.rollout
    if rollout.spec_version != service.spec_version:
        return True
    return rollout.state not in SETTLED_ROLLOUT_STATES and rollout.canary.state not in _CONTINUED


def can_promote(service: Service) -> bool:
    """Return whether the service's update is waiting for a canary."""
    rollout = service.rollout
    is_blocked = rollout.canary.state == CANARY_STATE_BLOCKED
    return has_active_canary(service) or (is_blocked and rollout.state == ROLLOUT_STATE_PAUSED)


def describe_canary(canary: CanaryStatus) -> str:
    """Return one line on the progress or the result of a canary."""
    if canary.state == CANARY_STATE_STARTING:
        return f"canary at {canary.percent}%: waiting for a new task to become ready"
    if canary.state == CANARY_STATE_RUNNING:
        elapsed_s = min(canary.observed_ms, canary.duration_ms) // 1000
        elapsed = f"{elapsed_s} of {format_ms_as_seconds(canary.duration_ms)}"
        return f"canary at {canary.percent}%, {elapsed}: {describe_responses(canary)}"
    return canary.message


def describe_responses(canary: CanaryStatus) -> str:
    """Return the 5xx rates of the new and the old tasks."""
    new, old = describe_counts(canary.new_tasks), describe_counts(canary.old_tasks)
    return f"5xx responses from new tasks {new}, from old tasks {old}"


def describe_counts(counts: ResponseCounts) -> str:
    """Return, for example, "3 of 40 (7.5%)"."""
    rate = f" ({counts.errors / counts.requests:.1%})" if counts.requests else ""
    return f"{counts.errors} of {counts.requests}{rate}"
