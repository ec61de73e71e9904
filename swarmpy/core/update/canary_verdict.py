"""Decides from response counts whether a canary is worse than the old tasks.

The new tasks are worse if their 5xx rate exceeds the old tasks' by `MIN_DIFFERENCE`, and a
one-sided Fisher exact test rejects that the rates are equal. That test is valid for any number of
requests. It is repeated after every sample, so `FALSE_ALARM_RATE` is divided among the samples
(Bonferroni): half for the last one, and half for all the others together.

The test assumes that requests fail independently. Finding no difference is evidence only with
`MIN_REQUESTS` on both sides.
"""

from collections.abc import Iterable
from enum import StrEnum
from math import exp, lgamma
from typing import Final

from swarmpy.core.model.canary import POOL_SUFFIX
from swarmpy.pb.http_pb2 import ServedReport
from swarmpy.pb.objects_pb2 import CanaryStatus, ResponseCounts

FALSE_ALARM_RATE: Final = 0.01
"""The highest probability that a version with the old one's 5xx rate is found to be worse."""
MIN_DIFFERENCE: Final = 0.005
"""A smaller difference between the rates is tolerated, however many requests confirm it."""
MIN_REQUESTS: Final = 30
"""This many requests include, with a probability of 95 %, a failure that affects one in ten."""
SAMPLE_INTERVAL_MS: Final = 2000
SERVER_ERROR: Final = 5


class Verdict(StrEnum):
    UNDECIDED = "undecided"
    WORSE = "worse"
    NOT_WORSE = "not worse"
    TOO_FEW_REQUESTS = "too few requests"


def canary_verdict(canary: CanaryStatus) -> Verdict:
    """Return the verdict on the counts so far. Only WORSE can come before the canary's end."""
    new, old = canary.new_tasks, canary.old_tasks
    has_ended = canary.observed_ms >= canary.duration_ms
    tests = 1 if has_ended else max(1, canary.duration_ms // SAMPLE_INTERVAL_MS)
    if (
        new.requests
        and old.requests
        and new.errors / new.requests - old.errors / old.requests >= MIN_DIFFERENCE
        and fisher_p_value(new, old) <= FALSE_ALARM_RATE / 2 / tests
    ):
        return Verdict.WORSE
    if not has_ended:
        return Verdict.UNDECIDED
    return Verdict.NOT_WORSE if has_enough_requests(canary) else Verdict.TOO_FEW_REQUESTS


def has_enough_requests(canary: CanaryStatus) -> bool:
    return min(canary.new_tasks.requests, canary.old_tasks.requests) >= MIN_REQUESTS


def fisher_p_value(new: ResponseCounts, old: ResponseCounts) -> float:
    """Return the probability that at least so many of all errors are the new tasks' by chance.

    This is the upper tail of the hypergeometric distribution.
    """
    errors = new.errors + old.errors
    log_outcomes = _log_choose(new.requests + old.requests, errors)
    tail = 0.0
    for count in range(new.errors, min(errors, new.requests) + 1):
        log_ways = _log_choose(new.requests, count) + _log_choose(old.requests, errors - count)
        term = exp(log_ways - log_outcomes)
        tail += term
        is_past_mean = count * (new.requests + old.requests) > errors * new.requests
        if is_past_mean and term <= tail * 1e-12:
            break
    return min(tail, 1.0)


def _log_choose(n: int, k: int) -> float:
    return lgamma(n + 1) - lgamma(k + 1) - lgamma(n - k + 1)


def add_responses(
    canary: CanaryStatus,
    service_name: str,
    before: Iterable[ServedReport],
    after: Iterable[ServedReport],
) -> None:
    """Add what one router has counted for a service between two of its reports.

    A pool is skipped if one of its counters has fallen, which happens when a worker restarts.
    """
    earlier = {pool.name: pool.answers for pool in before}
    for pool in after:
        if pool.name.rpartition(":")[0] != service_name:
            continue
        old = dict(earlier.get(pool.name, {}))
        added = {key: pool.answers.get(key, 0) - old.get(key, 0) for key in {*pool.answers, *old}}
        if all(count >= 0 for count in added.values()):
            counts = canary.new_tasks if pool.name.endswith(POOL_SUFFIX) else canary.old_tasks
            counts.requests += sum(added.values())
            counts.errors += added.get(SERVER_ERROR, 0)
