"""Applies Kubernetes' success and failure thresholds to probe results. Performs no I/O.

Source: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle/#container-probes
"""

from dataclasses import dataclass, replace
from enum import StrEnum

from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import Probe

PERIOD_S = 10.0
TIMEOUT_S = 1.0
SUCCESS_THRESHOLD = 1
FAILURE_THRESHOLD = 3
HEALTH_RETRIES = 3
"""The default `retries` of a Docker health check."""


class ProbeKind(StrEnum):
    """The purpose of a probe."""

    STARTUP = "startup"
    READINESS = "readiness"
    LIVENESS = "liveness"


type ProbeKey = tuple[str, ProbeKind]
"""A container name and a probe kind."""


@dataclass(frozen=True, slots=True)
class ProbeState:
    """The results of one probe during one run of its container."""

    run_id: str
    passes: int = 0
    """Consecutive successes."""
    failures: int = 0
    """Consecutive failures."""
    last_attempt_ms: int | None = None
    """When the last attempt ended."""
    passing: bool | None = None
    """Whether the probe passes; None until a threshold is reached."""
    error: str = ""
    """The error of the attempt that reached the failure threshold."""

    def after(self, probe: Probe, *, passed: bool, error: str, now_ms: int) -> ProbeState:
        """Return the state after one more attempt."""
        if passed:
            passes = self.passes + 1
            state = replace(self, passes=passes, failures=0, last_attempt_ms=now_ms)
            if passes >= (probe.success_threshold or SUCCESS_THRESHOLD):
                return replace(state, passing=True, error="")
            return state
        failures = self.failures + 1
        state = replace(self, passes=0, failures=failures, last_attempt_ms=now_ms)
        if failures >= (probe.failure_threshold or FAILURE_THRESHOLD) and self.passing is not False:
            return replace(state, passing=False, error=error)
        return state

    def due_ms(self, probe: Probe, started_ms: int, now_ms: int) -> int:
        """Return when the next attempt is due, for a run that started at `started_ms`.

        Recorded times that are in the future, because the clock was set back, are ignored.
        """
        first_ms = now_ms
        if started_ms <= now_ms:
            first_ms = started_ms + round(probe.initial_delay_s * 1000)
        if self.last_attempt_ms is None or self.last_attempt_ms > now_ms:
            return first_ms
        return max(first_ms, self.last_attempt_ms + round((probe.period_s or PERIOD_S) * 1000))


def probe_of(container: ContainerSpec, kind: ProbeKind) -> Probe | None:
    """Return a container's probe of the given kind, or None."""
    field = f"{kind}_probe"
    if not container.HasField(field):  # type: ignore[arg-type]  # a valid field name
        return None
    probe: Probe = getattr(container, field)
    return probe


def timeout_s(probe: Probe) -> float:
    """Return how long one attempt may take."""
    return probe.timeout_s or TIMEOUT_S
