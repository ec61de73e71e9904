"""Finds services that have stopped answering, from the requests that their tasks leave unanswered.

A request counts only if it was sent after the service's latest answer on any router. That excludes
long polls beside answered requests. It counts whether it still waits, its client has given up, or
it has timed out, so the result depends on no timeout.
"""

from collections.abc import Iterable
from typing import Final

from swarmpy.pb.http_pb2 import PoolAnswers

WAIT_MIN_S: Final = 1.0
"""A shorter wait says nothing about the task."""
REQUESTS_MIN: Final = 2
"""A single request may be a long poll or a slow report."""
DURATION_MIN_S: Final = 30.0
"""The time from the start of the first unanswered request to the end of the latest wait."""
SAMPLE_SPACING_S: Final = 4.0
SAMPLE_MAX: Final = 32
"""With `REQUESTS_MIN` requests in each `SAMPLE_SPACING_S`, these cover at least a minute."""


class Waits:
    """A bounded sample of a pool's unanswered requests, on one worker's monotonic clock."""

    __slots__ = ("times",)

    def __init__(self) -> None:
        self.times: list[tuple[float, float]] = []
        """When each was sent, and until when it has waited."""

    def add(self, sent_at: float, until: float) -> None:
        times = self.times
        if until - sent_at < WAIT_MIN_S:
            return
        if len(times) >= REQUESTS_MIN and sent_at - times[-REQUESTS_MIN][0] < SAMPLE_SPACING_S:
            return
        times.append((sent_at, until))
        del times[:-SAMPLE_MAX]


def unanswered_for_s(pools: Iterable[PoolAnswers], ready_for_s: float) -> float:
    """Return for how long a service has not answered, or 0 if it may still answer.

    `pools` are the reports of all workers about all its ports. Requests from more than
    `ready_for_s` ago went to tasks that no longer serve.
    """
    reports = list(pools)
    answers_ago_s = [one.answered_ago_s for one in reports if one.HasField("answered_ago_s")]
    limit_s = min([ready_for_s, *answers_ago_s])
    requests = [one for report in reports for one in report.unanswered if one.sent_ago_s < limit_s]
    if len(requests) < REQUESTS_MIN:
        return 0.0
    first_ago_s = max([one.sent_ago_s for one in requests])
    last_ago_s = min([one.sent_ago_s - one.waited_s for one in requests])
    return first_ago_s if first_ago_s - last_ago_s >= DURATION_MIN_S else 0.0
