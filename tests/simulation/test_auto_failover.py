"""Leases and automatic failover in the simulated swarm.

`StandbyWorkload` fails a run as soon as two tasks can acknowledge writes.
"""

import asyncio
import itertools
import random

import pytest

from swarmpy.agent.storage.leases.node import decode
from swarmpy.agent.storage.leases.witness import Witness
from swarmpy.core.model.standby import is_fenced
from swarmpy.core.storage.leases import terms
from swarmpy.errors import WrongState
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_ALWAYS
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_AUTO, FAILOVER_MODE_MANUAL, StandbyPolicy
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_PAUSE
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_FENCING, FailoverVolumeRequest
from tests.simulation.standby_scene import Scene, simulate
from tests.support.simulator.story import Broken
from tests.support.simulator.swarm.machine import STATE_DIR

pytestmark = pytest.mark.slow

DELAY_S = 20
FAULTS = ("crash", "kill", "stop", "stop_for_restart", "cut", "cut", "cut", "pairs")
MANAGERS = ("m1", "m2", "m3")


def simulate_auto(scenario, *, workers=3, armed=True, prepare=None, **options):
    """With no workers, the task runs on the three managers."""

    def set_policy(scene: Scene):
        scene.policy = StandbyPolicy(
            interval_s=5, failover=FAILOVER_MODE_AUTO, failover_after_s=DELAY_S
        )
        if not workers:
            scene.constraints.clear()
        if prepare is not None:
            prepare(scene)

    async def run(scene: Scene):
        if armed:
            await scene.until(lambda: all(is_fenced(one.row()) for one in scene.journals))
        await scenario(scene)

    simulate(run, workers=workers, prepare=set_policy, **{"managers": 3, **options})


def automatic(**options):
    def decorate(scenario):
        def test() -> None:
            simulate_auto(scenario, **options)

        test.__name__, test.__doc__ = scenario.__name__, scenario.__doc__
        return test

    return decorate


def cut(scene: Scene, node, others=None):
    for other in sorted(set(others or scene.swarm.hosts) - {node}):
        scene.swarm.partition(node, other)


async def end_daemon(scene: Scene, fault, node):
    if fault == "kill":
        await scene.swarm.hosts[node].stop_daemon()
    else:
        await getattr(scene.swarm, fault)(node)


def writers(scene: Scene):
    return scene.journals[0].writers()


def writing_nodes(scene: Scene):
    return [node for node, _ in writers(scene)]


async def keeps_writing(scene: Scene, seconds):
    """Require that the same task writes all the time."""
    before = writers(scene)
    assert before
    for _ in range(seconds):
        await scene.swarm.run_for(1)
        assert writers(scene) == before


async def fails_over(scene: Scene, standby, within_s=DELAY_S + 15):
    await scene.until(lambda: writing_nodes(scene) == [standby], within_s)
    assert "AutomaticFailover" in scene.reasons()


@pytest.mark.sample(1)
@pytest.mark.parametrize("fault", ["crash", "kill", "isolate"])
def test_a_lost_source_is_replaced_and_returns_as_the_standby(fault):
    """A killed daemon leaves its task running, as a frozen one does."""

    async def scenario(scene: Scene):
        source, standby = scene.source, scene.standby
        if fault == "isolate":
            cut(scene, source)
        else:
            await end_daemon(scene, fault, source)
        await fails_over(scene, standby)
        assert scene.swarm.hosts[source].fence.kills == (fault != "crash")
        scene.swarm.heal()
        if fault != "isolate":
            scene.swarm.restart(source)
        await scene.settle()
        await scene.until(lambda: is_fenced(scene.row))
        assert (scene.source, scene.standby) == (standby, source)
        assert not await scene.swarm.hosts[source].fence.guarded()
        assert not scene.row.standby.lease.error

    simulate_auto(scenario, workers=0)


@automatic(workers=0, volumes=("data", "log"), stateful=True)
async def test_the_volumes_of_a_task_fail_over_together_when_the_leader_is_their_source(scene):
    source, standby = scene.source, scene.standby
    while (leader := scene.swarm.leader()) is None or leader.name != source:
        if leader is not None:
            await leader.daemon.raft.transfer_leadership()
        await scene.swarm.run_for(2)
    cut(scene, source)
    await fails_over(scene, standby)


@automatic()
async def test_lost_quorum_stops_nothing_even_if_both_daemons_restart(scene: Scene):
    nodes = scene.source, scene.standby
    for manager in MANAGERS:
        await scene.swarm.crash(manager)
    for node in nodes:
        await keeps_writing(scene, DELAY_S)
        await end_daemon(scene, "kill", node)
        await keeps_writing(scene, 4)
        scene.swarm.restart(node)
    await keeps_writing(scene, DELAY_S)
    for manager in MANAGERS:
        scene.swarm.restart(manager)
    await keeps_writing(scene, DELAY_S + 10)
    assert "AutomaticFailover" not in scene.reasons()


@automatic()
async def test_another_volume_without_a_lease_does_not_end_it_after_a_restart(scene: Scene):
    spec = scene.spec()
    spec.volumes.add(name="shop_cache", per_node=True)
    spec.services[0].task.containers[0].mounts.add(source="shop_cache", target="/cache")
    await scene.call("DeployStack", api.DeployStackRequest(spec=spec))
    await scene.swarm.run_for(10)
    source = scene.source
    for node in (*MANAGERS, source):
        await end_daemon(scene, "kill", node)
    scene.swarm.restart(source)
    await keeps_writing(scene, DELAY_S)


@automatic()
async def test_the_lease_outlasts_a_lost_standby_a_lost_leader_and_a_silent_engine(scene: Scene):
    await scene.swarm.crash(scene.standby)
    cut(scene, scene.swarm.leader().name)
    scene.swarm.hosts[scene.source].runtime.available = False
    source = scene.source
    await scene.swarm.run_for(2 * DELAY_S)
    assert scene.swarm.hosts[source].running()
    assert scene.swarm.hosts[source].fence.kills == 0


@automatic()
async def test_a_source_that_reaches_only_its_standby_keeps_running_until_a_user_decides(scene):
    source, standby = scene.source, scene.standby
    cut(scene, source, MANAGERS)
    await keeps_writing(scene, 2 * DELAY_S)
    assert f"may still hold a lease from {standby}" in scene.row.standby.lease.error
    await scene.call("FailoverVolume", FailoverVolumeRequest(volume=scene.row.id))
    assert scene.row.move.phase == MOVE_PHASE_FENCING
    await scene.swarm.run_for(3)
    await scene.swarm.crash(standby)  # the revocation must survive this
    scene.swarm.restart(standby)
    await scene.until(lambda: writing_nodes(scene) == [standby])
    assert scene.swarm.hosts[source].fence.kills == 1


@automatic()
async def test_a_fenced_task_starts_again_only_when_its_lease_returns(scene: Scene):
    source, standby = scene.source, scene.standby
    for manager in MANAGERS:
        await scene.swarm.crash(manager)
    await keeps_writing(scene, DELAY_S)  # the agent notices that it has no leader
    cut(scene, source)
    await scene.until(lambda: not writers(scene), DELAY_S)
    starts = scene.swarm.hosts[source].runtime.starts.total()
    await scene.swarm.run_for(2 * DELAY_S)
    assert scene.swarm.hosts[source].runtime.starts.total() == starts
    scene.swarm.mend(source, standby)
    await scene.until(lambda: writing_nodes(scene) == [source], 15)


@automatic(prepare=lambda scene: setattr(scene.policy, "max_age_s", 30))
async def test_an_outdated_copy_needs_a_user(scene: Scene):
    source, standby = scene.source, scene.standby
    await end_daemon(scene, "kill", standby)
    await scene.swarm.run_for(40)
    await scene.swarm.crash(source)
    scene.swarm.restart(standby)
    await scene.swarm.run_for(2 * DELAY_S)
    assert (scene.source, writers(scene)) == (source, [])
    assert "older than max_age (30 s)" in scene.row.standby.lease.error
    scene.policy.max_age_s = 3600
    await scene.deploy()
    await fails_over(scene, standby)


@automatic()
async def test_a_shorter_delay_does_not_apply_to_a_source_that_has_not_confirmed_it(scene: Scene):
    source, standby = scene.source, scene.standby
    scene.policy.failover_after_s = 3 * DELAY_S
    await scene.deploy()
    await scene.until(lambda: scene.row.standby.lease.terms.failover_after_s == 3 * DELAY_S)
    await scene.until(lambda: is_fenced(scene.row))
    cut(scene, source)
    scene.policy.failover_after_s = DELAY_S
    await scene.deploy()
    await keeps_writing(scene, 2 * DELAY_S)
    await fails_over(scene, standby)


@pytest.mark.accepts("LessProtection")
@automatic()
async def test_without_auto_the_fence_is_lifted(scene: Scene):
    host = scene.swarm.hosts[scene.source]
    scene.policy.failover, scene.policy.failover_after_s = FAILOVER_MODE_MANUAL, 0
    await scene.deploy()
    await keeps_writing(scene, 5)
    assert not scene.row.standby.HasField("lease")
    assert not await host.fence.guarded()
    cut(scene, host.name)
    await keeps_writing(scene, 2 * DELAY_S)


@pytest.mark.sample(1)
@pytest.mark.parametrize("broken", ["fence", "port"])
def test_a_source_that_cannot_confirm_its_fence_says_why_and_is_not_replaced(broken):
    def prepare(scene: Scene):
        for host in scene.swarm.hosts.values():
            host.fence.failure = "nft failed" if broken == "fence" else ""
            host.lease_port.is_blocked = broken == "port"

    async def scenario(scene: Scene):
        await scene.until(lambda: scene.row.standby.lease.error)
        cause = "nft failed" if broken == "fence" else f"no connection to {scene.standby}:7950"
        assert cause in scene.row.standby.lease.error
        cut(scene, scene.source)
        await keeps_writing(scene, 2 * DELAY_S)
        assert "before it had confirmed its fence" in scene.row.standby.lease.error

    simulate_auto(scenario, armed=False, prepare=prepare)


@automatic()
async def test_a_fence_that_breaks_later_disarms_the_lease_and_stops_nothing(scene: Scene):
    host = scene.swarm.hosts[scene.source]
    host.fence.failure = "nft failed"
    await keeps_writing(scene, 2 * DELAY_S)
    assert not is_fenced(scene.row)
    assert "nft failed" in scene.row.standby.lease.error
    host.fence.failure = ""
    await scene.until(lambda: is_fenced(scene.row) and not scene.row.standby.lease.error)


def test_a_deployment_without_three_managers_is_refused():
    with pytest.raises(WrongState, match="'shop_data': automatic failover needs 3 managers"):
        simulate_auto(None, managers=1)


@automatic()
async def test_a_task_on_the_host_network_is_refused(scene: Scene):
    spec = scene.spec()
    spec.networks.add(name="shop_outside", driver="host")
    spec.services[0].task.networks.add(network="shop_outside")
    with pytest.raises(WrongState, match="shop_db uses the host's network"):
        await scene.call("DeployStack", api.DeployStackRequest(spec=spec))


async def isolate_the_source(scene: Scene):
    source, standby = scene.source, scene.standby
    scene.swarm.hosts[source].fence.clock_rate = terms.SLOWEST_CLOCK_RATE
    cut(scene, source)
    await fails_over(scene, standby)
    await scene.swarm.run_for(2)


def test_the_delay_covers_a_slow_clock_and_the_checker_notices_a_lease_that_is_too_long(
    monkeypatch,
):
    simulate_auto(isolate_the_source, workers=0)
    monkeypatch.setattr(terms, "FENCING_S", -DELAY_S)
    with pytest.raises(Broken, match=r"two writers|acknowledged records"):
        simulate_auto(isolate_the_source, workers=0)


def test_the_checker_notices_a_standby_that_conceals_its_renewals(monkeypatch):
    async def scenario(scene: Scene):
        cut(scene, scene.source, MANAGERS)
        await scene.swarm.run_for(2 * DELAY_S)

    def conceal(self, stored):
        leases = report(self, stored)
        for lease in leases:
            lease.silent_s += DELAY_S
        return leases

    report = Witness.report
    monkeypatch.setattr(Witness, "report", conceal)
    with pytest.raises(Broken, match="two writers"):
        simulate_auto(scenario)


async def recover(scene: Scene, seconds):
    scene.swarm.heal()
    for name, host in scene.swarm.hosts.items():
        if not host.is_up:
            scene.swarm.restart(name)
    await asyncio.sleep(seconds)


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=[pytest.mark.long] * (seed > 0)) for seed in range(20)]
)
def test_random_faults_never_give_two_writers(seed):
    """Each step cuts pairs of nodes apart or ends a daemon, for about the duration of a lease."""
    rng = random.Random(seed)

    async def scenario(scene: Scene):
        swarm, names = scene.swarm, sorted(scene.swarm.hosts)
        for host in swarm.hosts.values():
            host.fence.clock_rate = rng.uniform(terms.SLOWEST_CLOCK_RATE, 1.1)
        for _ in range(8):
            row = scene.journals[0].committed
            involved = [row.node_ids[0], row.node_ids[0], row.standby.node_id or "m1", *MANAGERS]
            node, fault = rng.choice(involved), rng.choice(FAULTS)
            if fault == "pairs":
                for a, b in itertools.permutations(names, 2):
                    if rng.random() < 0.2:
                        swarm.partition(a, b, one_way=rng.random() < 0.5)
            elif fault == "cut":
                cut(scene, node, rng.choice([names, MANAGERS, rng.sample(names, 2)]))
            elif swarm.hosts[node].is_up:
                await end_daemon(scene, fault, node)
            await swarm.run_for(rng.choice([rng.uniform(0, 5), DELAY_S + rng.uniform(-6, 8)]))
            if rng.random() < 0.6:
                await recover(scene, rng.uniform(0, 20))
        await recover(scene, 0)
        await scene.settle(300)
        await scene.until(lambda: is_fenced(scene.row) and not scene.row.standby.lease.error)

    simulate_auto(scenario, workers=3 * (seed % 2), seed=seed)


def as_kubernetes_pod(scene: Scene):
    stack = scene.spec()
    for service in stack.services:
        service.task.pod.SetInParent()
        service.task.container_restart = CONTAINER_RESTART_ALWAYS
        service.task.containers[0].name = "db"
    scene.spec = lambda: stack


@automatic(prepare=as_kubernetes_pod)
async def test_the_new_container_of_a_restart_is_fenced_before_it_starts(scene: Scene):
    host, started = scene.swarm.hosts[scene.source], []
    [task_id] = host.runtime.running()

    def record(_task):
        current = host.runtime.container(task_id).at(0).container_id
        started.append((current, set(host.fence._guarded)))

    host.runtime.on_start = record
    for _ in range(2):
        host.runtime.kill(task_id)
        await scene.swarm.run_for(15)
    assert len(dict(started)) == 2
    assert all(guarded == {container_id} for container_id, guarded in started)


@automatic()
async def test_a_damaged_lease_file_blocks_and_stays_until_the_leader_responds(scene: Scene):
    source, path = scene.source, STATE_DIR / "agent" / "leases"
    disk = scene.swarm.hosts[source].disk
    for node in (*MANAGERS, source):
        await scene.swarm.crash(node)
    scene.swarm.restart(source)
    disk.replace(path, b"")  # the daemon has not run yet
    await scene.swarm.run_for(3 * DELAY_S)
    assert not writers(scene)
    assert disk.read(path) == b""
    for manager in MANAGERS:
        scene.swarm.restart(manager)
    await scene.until(lambda: writing_nodes(scene) == [source] and is_fenced(scene.row))
    assert decode(disk.read(path)).held


@automatic()
async def test_the_obstacle_of_a_lost_standby_ends_when_its_node_returns(scene: Scene):
    standby = scene.standby
    await scene.swarm.crash(standby)
    await scene.until(lambda: "not ready" in scene.row.standby.lease.error)
    scene.swarm.restart(standby)
    await scene.swarm.run_for(5)
    assert not scene.row.standby.lease.error


@automatic()
async def test_an_obstacle_ends_as_soon_as_the_standby_accepts_tasks_again(scene: Scene):
    standby = scene.standby
    for availability in (AVAILABILITY_PAUSE, AVAILABILITY_ACTIVE) * 2:
        request = api.UpdateNodeRequest(node=standby, availability=availability)
        await scene.call("UpdateNode", request)
        await scene.swarm.run_for(2)
        is_reported = "is paused" in scene.row.standby.lease.error
        assert is_reported == (availability == AVAILABILITY_PAUSE)
