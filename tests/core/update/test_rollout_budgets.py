"""Updates with surge and unavailability budgets."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.model.task import is_live
from swarmpy.core.update.strategies import budgets
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_COMPLETED, ROLLOUT_STATE_PAUSED
from swarmpy.pb.types_pb2 import Budget, UpdateConfig
from tests.core.toy_cluster import STOP_MS, ToyCluster, exits
from tests.core.update.test_rollout import FIRST_BATCH_MS, MONITOR_MS, deployed
from tests.support.examples import examples


class Extremes:
    """Records the minimum number of serving tasks and the maximum number of live ones."""

    def __init__(self) -> None:
        self.fewest, self.most = 1_000, 0

    def __call__(self, cluster: ToyCluster) -> None:
        self.fewest = min(self.fewest, len(cluster.running()))
        self.most = max(self.most, sum(is_live(task) for task in cluster.holders()))


def count(number: int) -> Budget:
    return Budget(count=number)


@pytest.mark.parametrize(
    ("surge", "unavailable", "size", "resolved"),
    [
        (Budget(count=2), None, 10, (2, 0)),
        (None, Budget(count=3), 10, (0, 3)),
        (Budget(ratio=0.25), Budget(ratio=0.25), 10, (3, 2)),
        (Budget(ratio=0.3), Budget(ratio=0.3), 10, (3, 3)),
        (None, Budget(ratio=0.25), 3, (0, 1)),
        (Budget(count=0), Budget(ratio=0.5), 1, (0, 1)),
        (Budget(ratio=0.01), Budget(count=0), 3, (1, 0)),
    ],
)
def test_ratios_round_towards_availability_and_always_allow_progress(
    surge: Budget | None, unavailable: Budget | None, size: int, resolved: tuple[int, int]
) -> None:
    assert budgets(UpdateConfig(max_surge=surge, max_unavailable=unavailable), size) == resolved


@pytest.mark.parametrize(
    ("surge", "unavailable", "fewest", "most"),
    [(1, 0, 4, 5), (2, 0, 4, 6), (0, 1, 3, 5), (1, 1, 3, 6), (4, 0, 4, 8)],
)
def test_an_update_keeps_its_budgets(surge: int, unavailable: int, fewest: int, most: int) -> None:
    cluster, spec = deployed(4, max_surge=count(surge), max_unavailable=count(unavailable))
    cluster.on_commit = extremes = Extremes()
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.images() == ["web:2"] * 4
    assert cluster.service().rollout.state == ROLLOUT_STATE_COMPLETED
    assert extremes.fewest == fewest
    assert extremes.most <= most


def test_released_budget_is_reused_at_once() -> None:
    cluster, spec = deployed(4, max_surge=count(1))
    cluster.deploy(spec)
    started_ms = cluster.clock.now_ms
    cluster.settle()
    took_ms = cluster.service().rollout.completed_at_ms - started_ms
    assert took_ms <= 4 * (MONITOR_MS + STOP_MS) + FIRST_BATCH_MS


def test_a_bad_version_takes_no_healthy_task() -> None:
    cluster, spec = deployed(4, behaviors={"web:2": exits(100)}, max_surge=count(2))
    cluster.on_commit = extremes = Extremes()
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED
    assert extremes.fewest == 4
    assert cluster.images().count("web:1") == 4


def test_unavailable_slots_are_replaced_without_budget() -> None:
    cluster, spec = deployed(3, behaviors={"web:1": exits(60_000)}, max_surge=count(0))
    for task in cluster.running()[:2]:
        cluster.kill(task)
    cluster.deploy(spec)
    cluster.decide()
    cluster.pull_images()
    cluster.decide()
    made = [task for task in cluster.tasks() if task.spec.containers[0].image == "web:2"]
    assert len(made) >= 2


def test_each_node_of_a_global_service_may_surge() -> None:
    cluster, spec = deployed(None, max_surge=Budget(ratio=0.5))
    cluster.on_commit = extremes = Extremes()
    cluster.deploy(spec)
    cluster.settle()
    assert cluster.images() == ["web:2"] * 3
    assert extremes.fewest == 3
    assert extremes.most <= 3 + 2


@pytest.mark.slow
@given(
    replicas=st.integers(1, 7),
    surge=st.integers(0, 3),
    unavailable=st.integers(0, 3),
    crashes=st.lists(st.integers(0, 4000), max_size=3),
)
@settings(max_examples=examples(40), deadline=None)
def test_no_update_breaks_its_budgets_by_itself(
    replicas: int, surge: int, unavailable: int, crashes: list[int]
) -> None:
    cluster, spec = deployed(replicas, max_surge=count(surge), max_unavailable=count(unavailable))
    cluster.deploy(spec)
    killed = 0
    for after_ms in crashes:
        cluster.settle(after_ms)
        if cluster.running():
            cluster.kill(cluster.running()[0])
            killed += 1
    cluster.on_commit = extremes = Extremes()
    cluster.settle()
    allowed_surge, allowed_missing = budgets(spec.update, replicas)
    assert extremes.fewest >= replicas - max(allowed_missing, 0) - killed
    assert extremes.most <= 2 * replicas
    assert cluster.service().rollout.state in {ROLLOUT_STATE_COMPLETED, ROLLOUT_STATE_PAUSED}
    assert allowed_surge or allowed_missing
