"""Which responses fail a release. The update lasts from 0 s to 6 s."""

import random
from bisect import bisect
from itertools import pairwise

import pytest

from swarmpy.core.update.responses import Replacement, Window, replacing_errors

START_S, SETTLED_S, END_S = -300, 6, 300
SAMPLES_S = [*range(START_S, 0, 15), *range(0, 20, 2), *range(20, END_S, 15)]
UPDATE = Replacement(1000 * START_S, 0, 1000 * SETTLED_S, 1000 * SETTLED_S)


def steady(per_s, from_s=START_S, until_s=END_S):
    return [from_s + (index + 0.5) / per_s for index in range(int((until_s - from_s) * per_s))]


def windows(ok=(), errors=(), others=()):
    """The arguments are the times of responses."""
    kinds, found = [sorted(times) for times in (ok, errors, others)], []
    for start_s, end_s in pairwise(SAMPLES_S):
        counts = [bisect(times, end_s) - bisect(times, start_s) for times in kinds]
        found.append(Window(1000 * end_s, 1000 * (end_s - start_s), sum(counts), *counts[:2]))
    return found


def fails_at_s(samples, update=UPDATE):
    """Decide after each sample, as the leader does."""
    ends = (end for end, one in enumerate(samples, 1) if one.end_ms > 30_000 and one.errors)
    found = (replacing_errors(samples[:end], update) for end in ends)
    return next((one.end_ms // 1000 for one in found if one), None)


WORKED, FAILS = steady(2, until_s=3), steady(2, 3)
CASES = {
    "every page fails": (windows(WORKED, FAILS), 50),
    "a failed page loads no images": (windows(steady(40, until_s=3), FAILS), 50),
    "clients retry": (windows(WORKED, steady(20, 3)), 50),
    "an uptime check still passes": (windows(WORKED + steady(0.1), FAILS), 50),
    "every page fails beside a scanner": (windows(WORKED, FAILS + steady(3), steady(9)), 50),
    "little traffic takes longer": (windows(steady(0.2, until_s=3), steady(0.2, 3)), 110),
    "a router did not report for a while before": (
        [x._replace(missing_reports=x.end_ms == -150_000) for x in windows(WORKED, FAILS)],
        50,
    ),
    "no traffic": (windows(), None),
    "a handful of errors": (windows(WORKED, steady(0.06, 3)), None),
    "a handful of successes": (windows(steady(1, -4, 0), FAILS), None),
    "one visit and then a scanner": (windows([-1] * 30, steady(20, 3)), None),
    "it never worked": (windows((), steady(2)), None),
    "a scanner starts with the update": (windows(steady(2), steady(50, 3)), None),
    "clients leave and a scanner stays": (windows(WORKED, steady(5)), None),
    "clients left before a scanner came": (windows(steady(2, until_s=-20), FAILS), None),
    "clients leave and a scanner comes later": (windows(WORKED, steady(2, 40)), None),
    "the errors began earlier": (windows(steady(2, until_s=-3), steady(2, -3)), None),
    "the errors begin later": (windows(steady(2, until_s=10), steady(2, 10)), None),
    "the errors end": (windows(WORKED + steady(2, 40), steady(2, 3, 40)), None),
    "half of the pages work": (windows(WORKED + steady(1, 3), steady(1, 3)), None),
    "a maintenance page": (windows(WORKED, (), FAILS), None),
    "a maintenance page and a scanner": (windows(WORKED, steady(9, 3), FAILS), None),
    "a router does not report": (
        [one._replace(missing_reports=one.end_ms > 0) for one in windows(WORKED, FAILS)],
        None,
    ),
}


@pytest.mark.parametrize(("samples", "expected_s"), CASES.values(), ids=CASES)
def test_a_release_fails_only_if_errors_replace_successes(samples, expected_s):
    assert fails_at_s(samples) == expected_s


def test_a_short_baseline_is_enough_if_the_request_rate_stays():
    samples = windows(steady(2, -2, 3), FAILS)
    assert fails_at_s(samples, UPDATE._replace(previous_ms=-3000)) == 50


@pytest.mark.parametrize(("next_visit_s", "expected_s"), [(100, None), (200, 140)])
def test_pauses_in_traffic_add_at_most_90_s(next_visit_s, expected_s):
    """Until the next visit, a scanner's errors cannot be told from those of a bad release."""
    visits = [-250, -130, -10, next_visit_s] * 30
    assert fails_at_s(windows(visits, FAILS)) == expected_s


def test_errors_that_begin_late_in_a_slow_update_do_not_count():
    update = UPDATE._replace(settled_ms=80_000, replicas=3)
    assert fails_at_s(windows(steady(2, until_s=60), steady(2, 60)), update) is None
    assert fails_at_s(windows(WORKED, FAILS), update) == 110


def poisson(rng, per_s, from_s=START_S, until_s=END_S, burst=1):
    times = []
    while (from_s := from_s + rng.expovariate(per_s)) < until_s:
        times += [from_s] * burst
    return times


def good_release(rng):
    """Visitors, a page that always failed, a scanner, and sometimes an outage at another time."""
    per_s = 10 ** rng.uniform(-2.3, 0.5)
    ok = poisson(rng, per_s, burst=rng.choice((1, 1, 5, 30)))
    errors = poisson(rng, per_s * rng.choice((0.001, 0.05, 0.5)))
    scan_s = rng.choice((START_S, 0, SETTLED_S, rng.uniform(-60, 100)))
    errors += poisson(rng, 10 ** rng.uniform(-1, 1), scan_s, scan_s + rng.choice((10, 60, 600)))
    if rng.random() < 0.3:
        outage_s = rng.choice((-20 / per_s, SETTLED_S + 20 / per_s))
        errors += [at_s for at_s in ok if at_s >= outage_s]
        ok = [at_s for at_s in ok if at_s < outage_s]
    return windows(ok, errors)


def bad_release(rng):
    per_s, scanner = rng.uniform(0.5, 5), poisson(rng, rng.choice((0.001, 0.3)))
    ok = poisson(rng, per_s, until_s=3, burst=rng.choice((1, 10)))
    return windows(ok, poisson(rng, per_s, 3) + scanner)


def test_random_traffic_fails_no_good_release():
    seeds = (*range(200), 1198, 1214, 1507, 1796, 1946, 5438, 15821)  # with close calls
    assert [seed for seed in seeds if fails_at_s(good_release(random.Random(seed)))] == []


def test_random_traffic_fails_nearly_every_bad_release():
    assert sum(bool(fails_at_s(bad_release(random.Random(seed)))) for seed in range(100)) >= 92
