"""Derives a container's health from health check results, as Docker does. Performs no I/O.

Source: https://docs.docker.com/reference/dockerfile/#healthcheck
"""

from dataclasses import dataclass, replace

from swarmpy.core.container.probe import HEALTH_RETRIES
from swarmpy.pb.types_pb2 import ExecAction, HealthCheck, Probe

INTERVAL_S = 30.0
TIMEOUT_S = 30.0


@dataclass(frozen=True, slots=True)
class Schedule:
    """A health check with its defaults filled in."""

    argv: tuple[str, ...]
    interval_s: float
    timeout_s: float
    retries: int
    start_period_s: float
    start_interval_s: float

    @property
    def allowed_s(self) -> float:
        """The longest time from a container's start until it is either healthy or unhealthy."""
        return self.start_period_s + (self.retries + 1) * (self.interval_s + self.timeout_s)

    def delay_s(self, uptime_s: float) -> float:
        """Return how long to wait before the next check."""
        return self.start_interval_s if uptime_s < self.start_period_s else self.interval_s

    def probe(self) -> Probe:
        """Return one run of the check."""
        return Probe(exec=ExecAction(command=self.argv), timeout_s=self.timeout_s)


def schedule_of(check: HealthCheck) -> Schedule | None:
    """Return the check's schedule, or None if the check is disabled or empty."""
    match list(check.test):
        case ["CMD", *argv] if argv:
            command = tuple(argv)
        case ["CMD-SHELL", *argv] if argv:
            command = ("/bin/sh", "-c", *argv)
        case _:
            return None
    interval_s = check.interval_s or INTERVAL_S
    return Schedule(
        argv=command,
        interval_s=interval_s,
        timeout_s=check.timeout_s or TIMEOUT_S,
        retries=check.retries or HEALTH_RETRIES,
        start_period_s=check.start_period_s,
        start_interval_s=check.start_interval_s or interval_s,
    )


@dataclass(frozen=True, slots=True)
class Health:
    """The health state after the checks so far."""

    healthy: bool = False
    """The last check passed."""
    unhealthy: bool = False
    """The consecutive failures have reached the retry limit."""
    failures: int = 0

    def after(self, schedule: Schedule, *, passed: bool, uptime_s: float) -> Health:
        """Return the health after one more check. Failures while starting do not count."""
        if passed:
            return Health(healthy=True)
        if not self.healthy and uptime_s < schedule.start_period_s:
            return self
        failures = self.failures + 1
        if failures >= schedule.retries:
            return Health(unhealthy=True, failures=failures)
        return replace(self, failures=failures)
