"""A new volume with a standby is placed only on a node that can use btrfs."""

import pytest

from tests.simulation.standby_scene import Scene, simulate

REASON = "btrfs for a volume with a standby (missing on 1 of 5)"


def _simulate_without_btrfs(scenario) -> None:
    async def run(scene: Scene) -> None:
        await scene.until(lambda: any(REASON in t.pending_reason for t in scene.view.tasks))
        assert not scene.row.node_ids
        await scenario(scene)

    def prepare(scene: Scene) -> None:
        scene.constraints.append("node.id == none")

    async def lose_btrfs(scene: Scene) -> None:
        await scene.swarm.stop("w1")
        scene.pools("w1").error = "its kernel has no btrfs"
        scene.swarm.restart("w1")
        await scene.until(lambda: scene.view.nodes.get("w1").description.snapshots_error)
        scene.constraints[-1] = "node.id == w1"
        await scene.deploy()
        await run(scene)

    simulate(lose_btrfs, prepare=prepare, settle=False)


def test_a_task_waits_until_a_node_can_use_btrfs():
    async def scenario(scene: Scene) -> None:
        scene.pools("w1").error = ""
        await scene.swarm.until(scene.swarm.hosts["w1"].runtime.running, 60, "the task runs")
        assert scene.pools("w1").live_name(scene.row.id)

    _simulate_without_btrfs(scenario)


@pytest.mark.accepts("LessProtection")
def test_a_waiting_task_starts_once_the_standby_is_removed_from_its_volume():
    async def scenario(scene: Scene) -> None:
        scene.policy = None
        await scene.deploy()
        await scene.swarm.until(scene.swarm.hosts["w1"].runtime.running, 60, "the task runs")
        assert not scene.pools("w1").pools

    _simulate_without_btrfs(scenario)
