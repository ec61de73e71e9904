"""Rebalancing tasks, and maintenance windows of nodes."""

from typing import Any

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.manager.api.cluster import Clusters
from swarmpy.manager.api.nodes import Rebalance
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.nodes import INTERVAL_S, REBALANCE_KEY, RebalanceController
from swarmpy.pb.control_pb2 import RebalanceRequest, UpdateClusterRequest, UpdateNodeRequest
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, MaintenanceWindow, RebalancePolicy
from tests.manager.one_manager import leader_context, nodes_api, put
from tests.support import builders

WEB = builders.service("s1", builders.service_spec("web", replicas=4))


async def unbalanced_swarm() -> ManagerContext:
    """Return a swarm with four tasks on one of its two workers."""
    ctx = await leader_context()
    await put(
        ctx.store,
        nodes=[builders.node("w1"), builders.node("w2")],
        services=[WEB],
        tasks=[
            builders.task(f"t{slot}", of=WEB, slot=slot, on="w1", state=TASK_STATE_RUNNING)
            for slot in (1, 2, 3, 4)
        ],
    )
    return ctx


def evicted(ctx: ManagerContext) -> list[str]:
    return [task.id for task in ctx.store.view.tasks if task.HasField("eviction")]


async def test_a_dry_run_lists_moves_without_evicting() -> None:
    ctx = await unbalanced_swarm()
    response = await Rebalance(ctx).rebalance(RebalanceRequest(dry_run=True))
    assert [move.to_node_id for move in response.moves] == ["w2", "w2"]
    assert not evicted(ctx)


@pytest.mark.parametrize(("most", "count"), [(0, 2), (1, 1)], ids=["all", "at most one"])
async def test_moved_tasks_are_evicted(most: int, count: int) -> None:
    ctx = await unbalanced_swarm()
    response = await Rebalance(ctx).rebalance(RebalanceRequest(most=most))
    assert evicted(ctx) == sorted(move.task.id for move in response.moves)
    assert len(response.moves) == count
    again = await Rebalance(ctx).rebalance(RebalanceRequest())
    assert not again.moves, "no new moves while evictions are pending"


async def test_automatic_rebalancing_moves_a_few_tasks_at_a_time() -> None:
    ctx = await unbalanced_swarm()
    controller = RebalanceController(ctx.store, ctx.clock, ctx.ids)
    assert not controller.decide(ctx.store.view, REBALANCE_KEY, 0).actions
    policy = RebalancePolicy(automatic=True)
    await Clusters(ctx).update_cluster(UpdateClusterRequest(settings=ClusterSpec(rebalance=policy)))
    decision = controller.decide(ctx.store.view, REBALANCE_KEY, 0)
    assert len(decision.actions) == 1
    assert decision.requeue_at_ms == INTERVAL_S * 1000


@pytest.mark.parametrize(
    ("policy", "field"),
    [({"moves_at_once": 5000}, "rebalance.moves_at_once"), ({"interval_s": 1}, "interval_s")],
    ids=["too many", "too often"],
)
async def test_an_invalid_policy_is_rejected(policy: dict[str, Any], field: str) -> None:
    ctx = await leader_context()
    request = UpdateClusterRequest(
        settings=ClusterSpec(rebalance=RebalancePolicy(automatic=True, **policy))
    )
    with pytest.raises(InvalidInput, match=field):
        await Clusters(ctx).update_cluster(request)


async def test_a_maintenance_window_is_stored_and_can_be_cleared() -> None:
    ctx = await unbalanced_swarm()
    nodes = nodes_api(ctx)
    window = MaintenanceWindow(starts_at_ms=1000, ends_at_ms=2000)
    node = await nodes.update_node(UpdateNodeRequest(node="w1", maintenance=window))
    assert node.spec.maintenance == window
    node = await nodes.update_node(UpdateNodeRequest(node="w1", labels_add={"disk": "ssd"}))
    assert node.spec.maintenance == window
    node = await nodes.update_node(UpdateNodeRequest(node="w1", maintenance=MaintenanceWindow()))
    assert not node.spec.HasField("maintenance")


@pytest.mark.parametrize(
    ("starts_at_ms", "ends_at_ms"),
    [(2000, 2000), (2000, 1000), (0, 1000), (1, 8 * 86_400_000)],
    ids=["no time", "backwards", "no start", "more than a week"],
)
async def test_an_invalid_window_is_rejected(starts_at_ms: int, ends_at_ms: int) -> None:
    ctx = await unbalanced_swarm()
    window = MaintenanceWindow(starts_at_ms=starts_at_ms, ends_at_ms=ends_at_ms)
    with pytest.raises(InvalidInput, match=r"maintenance\.ends_at_ms"):
        await nodes_api(ctx).update_node(UpdateNodeRequest(node="w1", maintenance=window))
