"""Load balancing, outlier detection and the retry budget."""

from collections import Counter

import pytest

from swarmpy.core.routes.rate_limit import RetryBudget
from swarmpy.ingress.worker.balancing import EJECTED_MIN_S, Picker, UpstreamStats
from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    BALANCING_LEAST_CONNECTIONS,
    BALANCING_PEAK_EWMA,
    BALANCING_ROUND_ROBIN,
    Balancing,
)

ALL = [
    BALANCING_PEAK_EWMA,
    BALANCING_ROUND_ROBIN,
    BALANCING_LEAST_CONNECTIONS,
    BALANCING_CLIENT_HASH,
]


def choice(
    count: int, balancing: Balancing.ValueType = BALANCING_PEAK_EWMA, in_flight_max: int = 1000
) -> Picker[UpstreamStats]:
    return Picker([UpstreamStats(str(n)) for n in range(count)], balancing, in_flight_max, seed=7)


def chosen(among: Picker[UpstreamStats], count: int = 1000, now: float = 0.0) -> Counter[str]:
    """Count the picks for sequential requests from many clients."""
    counts: Counter[str] = Counter()
    for client in range(count):
        one = among.pick(now, f"10.0.{client // 256}.{client % 256}", None)
        assert one is not None
        counts[one.id] += 1
    return counts


@pytest.mark.parametrize("balancing", ALL, ids=Balancing.Name)
def test_equal_upstreams_get_equal_shares(balancing: Balancing.ValueType) -> None:
    counts = chosen(choice(4, balancing))
    assert len(counts) == 4
    assert max(counts.values()) < 2 * min(counts.values())


@pytest.mark.parametrize("balancing", ALL, ids=Balancing.Name)
def test_ejected_unhealthy_and_full_upstreams_are_skipped(balancing: Balancing.ValueType) -> None:
    among = choice(6, balancing, in_flight_max=2)
    among.upstreams[0].eject(now=0.0)
    among.upstreams[1].is_unhealthy = True
    among.upstreams[2].in_flight = 2
    assert chosen(among).keys() == {"3", "4", "5"}
    assert "0" in chosen(among, now=EJECTED_MIN_S)


@pytest.mark.parametrize("balancing", ALL, ids=Balancing.Name)
def test_panic_mode_uses_all_upstreams_except_full_ones(
    balancing: Balancing.ValueType,
) -> None:
    among = choice(3, balancing, in_flight_max=1)
    for one in among.upstreams:
        one.is_unhealthy = True
    assert among.pick(0.0, "10.0.0.1", None) is not None
    for one in among.upstreams:
        one.in_flight = 1
    assert among.pick(0.0, "10.0.0.1", None) is None
    assert choice(0, balancing).pick(0.0, "10.0.0.1", None) is None


def test_slow_upstream_gets_less_traffic_and_is_tried_again() -> None:
    among = choice(3)
    for one, took_s in zip(among.upstreams, (0.01, 0.01, 0.5), strict=True):
        one.record_response(0.0, took_s, is_error=False)
    assert "2" not in chosen(among)
    among.upstreams[0].in_flight = among.upstreams[1].in_flight = 60
    assert "2" in chosen(among)


def test_fast_errors_do_not_attract_traffic() -> None:
    good, bad = choice(2).upstreams
    good.record_response(0.0, 0.1, is_error=False)
    bad.record_response(0.0, 0.0001, is_error=True)
    assert bad.cost(0.0) > good.cost(0.0)


def test_a_client_keeps_its_task_when_another_leaves() -> None:
    before, after = choice(5, BALANCING_CLIENT_HASH), choice(4, BALANCING_CLIENT_HASH)
    for number in range(200):
        client = f"10.0.0.{number}"
        one, other = before.pick(0.0, client, None), after.pick(0.0, client, None)
        assert one is not None
        assert other is not None
        assert one.id in {"4", other.id}


def test_five_errors_or_three_connect_failures_eject() -> None:
    one = UpstreamStats("a")
    assert [one.record_response(0.0, 0.1, is_error=True) for _ in range(5)] == [False] * 4 + [True]
    other = UpstreamStats("b")
    assert [other.record_connect_failure(0.0) for _ in range(3)] == [False, False, True]
    third = UpstreamStats("c")
    third.record_connect_failure(0.0)
    third.record_response(0.0, 0.1, is_error=False)
    assert not third.record_connect_failure(0.0)


def test_at_most_half_of_a_pool_is_ejected() -> None:
    among = choice(5)
    for one in among.upstreams:
        among.try_eject(one, now=0.0)
    assert sum(one.ejected_until > 0 for one in among.upstreams) == 2


def test_each_ejection_is_longer_up_to_half_a_minute() -> None:
    one, lasts = UpstreamStats("a"), []
    for _ in range(5):
        one.eject(now=0.0)
        lasts.append(one.ejected_until)
    assert lasts == [5.0, 10.0, 20.0, 30.0, 30.0]


def test_retries_are_a_fifth_of_the_requests_and_ten() -> None:
    budget = RetryBudget()
    assert sum(budget.take(0.0) for _ in range(100)) == 10
    for _ in range(100):
        budget.record_request()
    assert sum(budget.take(0.0) for _ in range(100)) in {19, 20}
    assert sum(budget.take(5.0) for _ in range(100)) == 5
