"""The verdict on a canary's response counts."""

import random
from fractions import Fraction
from math import comb

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.update.canary_verdict import (
    FALSE_ALARM_RATE,
    SAMPLE_INTERVAL_MS,
    Verdict,
    add_responses,
    canary_verdict,
    fisher_p_value,
)
from swarmpy.pb.http_pb2 import ServedReport
from swarmpy.pb.objects_pb2 import CanaryStatus, ResponseCounts

DURATION_MS = 120_000


def counts(errors, requests):
    return ResponseCounts(errors=errors, requests=requests)


@pytest.mark.parametrize(
    ("new", "old", "early", "final"),
    [
        ((0, 0), (0, 0), Verdict.UNDECIDED, Verdict.TOO_FEW_REQUESTS),
        ((0, 29), (0, 900), Verdict.UNDECIDED, Verdict.TOO_FEW_REQUESTS),
        ((1, 1), (0, 9), Verdict.UNDECIDED, Verdict.TOO_FEW_REQUESTS),
        ((50, 50), (0, 0), Verdict.UNDECIDED, Verdict.TOO_FEW_REQUESTS),
        ((0, 30), (0, 270), Verdict.UNDECIDED, Verdict.NOT_WORSE),
        ((1, 100), (0, 900), Verdict.UNDECIDED, Verdict.NOT_WORSE),
        ((55, 100), (450, 900), Verdict.UNDECIDED, Verdict.NOT_WORSE),
        ((0, 100), (900, 900), Verdict.UNDECIDED, Verdict.NOT_WORSE),
        ((400, 100_000), (0, 900_000), Verdict.UNDECIDED, Verdict.NOT_WORSE),
        ((3, 100), (0, 900), Verdict.UNDECIDED, Verdict.WORSE),
        ((4, 4), (0, 36), Verdict.WORSE, Verdict.WORSE),
        ((20, 100), (18, 900), Verdict.WORSE, Verdict.WORSE),
        ((2 * 10**7, 10**9), (9 * 10**7, 9 * 10**9), Verdict.WORSE, Verdict.WORSE),
    ],
)
def test_the_verdict_before_and_at_the_end(new, old, early, final):
    canary = CanaryStatus(duration_ms=DURATION_MS, new_tasks=counts(*new), old_tasks=counts(*old))
    assert canary_verdict(canary) is early
    canary.observed_ms = DURATION_MS
    assert canary_verdict(canary) is final


@given(st.tuples(*[st.integers(0, 60)] * 4))
def test_the_p_value_is_the_exact_hypergeometric_tail(table):
    new_errors, new_ok, old_errors, old_ok = table
    new, old, errors = new_errors + new_ok, old_errors + old_ok, new_errors + old_errors
    ways = sum(comb(new, k) * comb(old, errors - k) for k in range(new_errors, errors + 1))
    expected = float(Fraction(ways, comb(new + old, errors)))
    found = fisher_p_value(counts(new_errors, new), counts(old_errors, old))
    assert found == pytest.approx(expected, rel=1e-9, abs=0)


def is_rolled_back(rng, new_rate, old_rate):
    """Run a canary with 10 % of 5 requests a second, and judge it after every sample."""
    canary = CanaryStatus(duration_ms=DURATION_MS)
    while (verdict := canary_verdict(canary)) is Verdict.UNDECIDED:
        canary.observed_ms += SAMPLE_INTERVAL_MS
        for side, requests, rate in (
            (canary.new_tasks, 1, new_rate),
            (canary.old_tasks, 9, old_rate),
        ):
            side.requests += requests
            side.errors += sum(rng.random() < rate for _ in range(requests))
    return verdict is Verdict.WORSE


def test_repeated_tests_keep_the_false_alarm_rate_and_find_a_worse_version():
    rng = random.Random(1)
    assert sum(is_rolled_back(rng, 0.2, 0.2) for _ in range(500)) <= 500 * FALSE_ALARM_RATE
    assert sum(is_rolled_back(rng, 0.25, 0.01) for _ in range(100)) >= 99


def test_only_the_increases_of_the_services_own_pools_are_added():
    before = [
        ServedReport(name="web:80", answers={2: 100, 5: 7}),
        ServedReport(name="web:81", answers={2: 50, 5: 1}),
    ]
    after = [
        ServedReport(name="web:80", answers={2: 108, 4: 1, 5: 8}),
        ServedReport(name="web:81", answers={2: 60}),  # a worker has restarted
        ServedReport(name="web:80/canary", answers={2: 1, 5: 2}),
        ServedReport(name="web2:80", answers={5: 9}),
        ServedReport(name="", answers={5: 9}),
    ]
    canary = CanaryStatus(new_tasks=counts(1, 1))
    add_responses(canary, "web", before, after)
    assert (canary.new_tasks, canary.old_tasks) == (counts(3, 4), counts(1, 10))
