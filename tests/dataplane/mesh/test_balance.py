import random
from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.network.routing import Endpoint
from swarmpy.dataplane.mesh.balance import AVOIDED_S, Balancer


def balancer_of(names: str, seed: int = 1) -> Balancer:
    balancer = Balancer(random.Random(seed))
    set_endpoints(balancer, names)
    return balancer


def set_endpoints(balancer: Balancer, names: str) -> None:
    balancer.set_endpoints([Endpoint(name, 80, name) for name in names])


@given(st.integers(0, 1000), st.sampled_from(["a", "abc", "abcdefgh"]))
def test_open_connections_are_spread_evenly(seed: int, names: str) -> None:
    balancer, opened = balancer_of(names, seed), dict.fromkeys(names, 0)
    for _ in range(50 * len(names)):
        target = balancer.pick(0)
        assert target is not None
        target.open += 1
        opened[target.endpoint.task_id] += 1
    assert max(opened.values()) - min(opened.values()) <= 12


@given(st.integers(0, 1000), st.booleans())
def test_connections_are_spread_by_weight(seed: int, ends_at_once: bool) -> None:
    balancer, picked = balancer_of("aaab", seed), Counter[str]()
    for _ in range(400):
        target = balancer.pick(0)
        assert target is not None
        target.open += not ends_at_once
        picked[target.endpoint.task_id] += 1
    assert 60 <= picked["b"] <= 145


def test_a_target_that_refused_is_avoided_for_a_while_only() -> None:
    balancer = balancer_of("ab")
    bad = balancer.pick(0)
    assert bad is not None
    balancer.record_failure(bad, now_s=0)
    assert all(balancer.pick(AVOIDED_S - 0.1) is not bad for _ in range(50))
    bad.open = -1  # now it would win every time
    assert any(balancer.pick(AVOIDED_S) is bad for _ in range(50))


def test_an_avoided_target_is_used_if_there_is_no_other() -> None:
    balancer = balancer_of("a")
    only = balancer.pick(0)
    assert only is not None
    balancer.record_failure(only, now_s=0)
    assert balancer.pick(0) is only
    assert balancer.pick(0, tried=[only]) is None


def test_nothing_is_picked_without_endpoints() -> None:
    assert balancer_of("").pick(0) is None


def test_targets_that_stay_keep_their_counts() -> None:
    balancer = balancer_of("ab")
    counted = balancer.pick(0)
    assert counted is not None
    counted.open = 7
    set_endpoints(balancer, "abc")
    assert counted in balancer
    set_endpoints(balancer, "c")
    assert counted not in balancer
    assert {balancer.pick(0)} != {counted}
