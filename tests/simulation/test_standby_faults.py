"""Every fault at every step of rounds, conversions and failovers, and seeds that mix them."""

import asyncio
import os
from contextlib import nullcontext, suppress
from itertools import product

import pytest

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.volumes import is_moving
from swarmpy.errors import SwarmPyError
from swarmpy.manager.storage.standby import rounds
from swarmpy.pb import volume_move_pb2 as pb
from swarmpy.pb.standby_pb2 import PruneDivergedCopiesRequest, StandbyPolicy
from tests.simulation.standby_scene import FAULTS, Scene, simulate
from tests.support.simulator.story import Broken
from tests.support.simulator.swarm.fault_schedule import FaultSchedule
from tests.support.simulator.volumes.standby import INTERVAL_S

pytestmark = pytest.mark.slow

SEEDS = int(os.environ.get("SWARMPY_SIM_SEEDS", "5"))
TWO = ("data", "log")
OUTAGE_S = 20
"""Long enough for a node to be marked down."""
ROUND_STEPS = list(product(("prepare", "create", "receive", "remove"), (False, True)))
PLANNED_STEPS = [
    pb.MOVE_PHASE_COPYING, pb.MOVE_PHASE_STOPPING, pb.MOVE_PHASE_SYNCING, ("promote", False),
    ("promote", True), pb.MOVE_PHASE_STARTING,
]  # fmt: skip
FORCED_STEPS = [("promote", False), ("promote", True), pb.MOVE_PHASE_STARTING]
RETURN_STEPS = list(product(("demote", "remove_diverged", "release"), (False, True)))
CONVERSION_STEPS = [
    pb.MOVE_PHASE_COPYING, pb.MOVE_PHASE_STOPPING, pb.MOVE_PHASE_SYNCING,
    pb.MOVE_PHASE_COMMITTING, pb.MOVE_PHASE_STARTING,
]  # fmt: skip


def cases(victims, default):
    """Return every pair of a fault and its victim. All but `default` are in the long tier."""
    return [
        pytest.param(*case, marks=() if case == default else pytest.mark.long)
        for case in product(FAULTS, victims)
        if case[1] != "leader" or case[0] not in {"engine", "full"}
    ]


async def interrupt(scene: Scene, action, step, fault, victim) -> None:
    """Run `action`, and apply a fault to `victim` when it reaches `step`."""
    swarm = scene.swarm
    nodes = {"source": scene.source, "standby": scene.standby}
    if isinstance(step, tuple):
        reached = scene.next_change(step[0], is_done=step[1])
    else:
        reached = scene.journals[0].next_phase(step, 60)
    async with TaskGroup() as group:
        waiting = group.create_task(reached)
        await asyncio.sleep(0)
        group.create_task(action())
        assert await waiting, f"step {step} was not reached"
        node = swarm.leader().name if victim == "leader" else nodes.get(victim, victim)
        await scene.outage(fault, node, OUTAGE_S)


async def request_failover(scene: Scene, *, force=False) -> None:
    with suppress(SwarmPyError):
        request = pb.FailoverVolumeRequest(volume=scene.row.id, force=force)
        await scene.call("FailoverVolume", request)


async def insist(scene: Scene, method, request) -> None:
    for _ in range(60):
        with suppress(SwarmPyError):
            await scene.call(method, request)
            return
        await asyncio.sleep(1)
    await scene.call(method, request)


async def lose_source(scene: Scene) -> str:
    """Power off the source, and wait until it is marked down."""
    source = scene.source
    await scene.swarm.crash(source)
    await scene.until(lambda: "is down" in scene.row.standby.error)
    return source


async def prune(scene: Scene) -> None:
    scene.may_prune = True
    await insist(scene, "PruneDivergedCopies", PruneDivergedCopiesRequest(volume=scene.row.id))


async def finish_conversion(scene: Scene) -> None:
    """Repeat a conversion that has failed after it stopped the tasks, as its remedy says."""
    await scene.swarm.run_for(10)
    await scene.until(lambda: not is_moving(scene.row), 400)
    await insist(scene, "MoveVolume", pb.MoveVolumeRequest(volume=scene.row.id, node=scene.source))


@pytest.mark.long
@pytest.mark.parametrize(
    ("fault", "victim"), cases(("source", "standby", "leader"), ("crash", "standby"))
)
def test_rounds_survive_a_fault_at_every_step(fault, victim):
    async def scenario(scene: Scene):
        for step in ROUND_STEPS:
            await interrupt(scene, lambda: asyncio.sleep(0), step, fault, victim)
            await scene.settle()
        assert scene.row.standby.epoch == 1

    simulate(scenario, managers=3 if victim == "leader" else 1, volumes=TWO)


@pytest.mark.long
@pytest.mark.parametrize(
    ("fault", "victim"), cases(("source", "standby", "leader"), ("crash", "source"))
)
def test_a_planned_failover_loses_nothing_with_a_fault_at_any_step(fault, victim):
    async def scenario(scene: Scene):
        for step in PLANNED_STEPS:
            await interrupt(scene, lambda: request_failover(scene), step, fault, victim)
            await scene.settle(400)
        assert "VolumeMoved" in scene.reasons()
        assert not any(journal.lost_records for journal in scene.journals)
        assert not scene.row.standby.diverged

    simulate(scenario, managers=3 if victim == "leader" else 1, volumes=TWO)


@pytest.mark.parametrize(("fault", "victim"), cases(("standby", "leader"), ("stop", "standby")))
def test_a_forced_failover_loses_only_what_it_reports_with_a_fault_at_any_step(fault, victim):
    async def scenario(scene: Scene):
        for step in FORCED_STEPS:
            source = await lose_source(scene)
            await interrupt(scene, lambda: request_failover(scene, force=True), step, fault, victim)
            for _ in range(30):
                await scene.swarm.run_for(5)
                if scene.source != source:
                    break
                await request_failover(scene, force=True)
            assert scene.source != source
            scene.swarm.restart(source)
            await scene.settle(400)
        assert len(scene.row.standby.diverged) == len(FORCED_STEPS)
        assert all(journal.lost_records for journal in scene.journals)

    simulate(scenario, managers=3 if victim == "leader" else 1, volumes=TWO, stateful=True)


@pytest.mark.parametrize(("fault", "victim"), cases(("former", "leader"), None))
def test_a_former_source_is_cleaned_up_with_a_fault_at_any_step(fault, victim):
    async def scenario(scene: Scene):
        for step in RETURN_STEPS:
            former = await lose_source(scene)
            await request_failover(scene, force=True)
            await scene.until(lambda: scene.source != former and scene.row.standby.snapshot.id)  # noqa: B023

            async def return_and_prune(former=former):
                scene.swarm.restart(former)
                await scene.until(lambda: scene.row.standby.diverged[0].path, 120)
                await prune(scene)

            node = former if victim == "former" else victim
            await interrupt(scene, return_and_prune, step, fault, node)
            await scene.until(lambda: not scene.row.standby.diverged, 120)
            await scene.settle()

    simulate(scenario, managers=3 if victim == "leader" else 1)


@pytest.mark.accepts("LessProtection")
@pytest.mark.parametrize(("fault", "victim"), cases(("source", "leader"), None))
def test_a_conversion_loses_nothing_with_a_fault_at_any_step(fault, victim):
    async def scenario(scene: Scene):
        async def deploy():
            with suppress(SwarmPyError):
                await scene.deploy()

        for step, policy in product(CONVERSION_STEPS, (None, scene.policy)):
            scene.policy = policy
            await interrupt(scene, deploy, step, fault, victim)
            await finish_conversion(scene)
            await scene.settle(400)

    simulate(scenario, managers=3 if victim == "leader" else 1)


@pytest.mark.accepts("LessProtection")
def test_a_slot_volume_is_converted_while_a_manager_is_down():
    """The conversion is the swarm's first use of `Volume.engine_name`."""

    async def scenario(scene: Scene):
        await scene.swarm.crash("m3")
        await scene.swarm.run_for(OUTAGE_S)
        scene.policy = None
        await scene.deploy()
        await scene.settle(30)

    simulate(scenario, managers=3, stateful=True)


@pytest.mark.accepts("LessProtection")
@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [pytest.param(n, marks=pytest.mark.long if n else ()) for n in range(SEEDS)]
)
def test_a_standby_survives_this_seed(seed: int):
    """An operator moves, converts and fails over while hosts, links and disks fail at random."""

    async def operate(scene: Scene, seconds: float):
        swarm, rng = scene.swarm, scene.swarm.world.rng("operator")
        end_s = asyncio.get_running_loop().time() + seconds
        while asyncio.get_running_loop().time() < end_s:
            await asyncio.sleep(rng.uniform(1, 10))
            row, choice = scene.journals[0].committed, rng.random()
            with suppress(SwarmPyError):
                if choice < 0.5:
                    # An operator may force it only while the host is off.
                    host = swarm.hosts[row.node_ids[0]]
                    force = not host.is_up and not host.running()
                    request = pb.FailoverVolumeRequest(volume=row.id, force=force)
                    await scene.call("FailoverVolume", request)
                elif choice < 0.8:
                    node = rng.choice(("w1", "w2", "w3"))
                    await scene.call("MoveVolume", pb.MoveVolumeRequest(volume=row.id, node=node))
                else:
                    scene.policy = None if scene.policy else StandbyPolicy(interval_s=INTERVAL_S)
                    await scene.deploy()

    async def scenario(scene: Scene):
        faults = FaultSchedule(scene.swarm)
        async with TaskGroup() as group:
            group.create_task(faults.run(60))
            group.create_task(faults.cause_outages(scene.journals, 60))
            group.create_task(faults.interrupt_moves(scene.journals[0], 60))
            group.create_task(operate(scene, 60))
        scene.swarm.heal()
        await scene.swarm.run_for(30)
        await scene.deploy()
        await finish_conversion(scene)
        await scene.settle(400)

    simulate(scenario, managers=3, seed=seed, volumes=TWO[: 1 + seed % 2], stateful=seed % 4 > 1)


def _without_the_pause(scene: Scene, _monkeypatch) -> None:
    for host in scene.swarm.hosts.values():
        host.runtime.paused = lambda _volumes, _limit_s: nullcontext()


def _storing_before_receiving(_scene: Scene, monkeypatch) -> None:
    run = rounds.NodeSteps.run

    async def skip(steps, action, *volumes, **options):
        if action == rounds.pb.STANDBY_ACTION_RECEIVE:
            return rounds.StandbyStepResult()
        return await run(steps, action, *volumes, **options)

    monkeypatch.setattr(rounds.NodeSteps, "run", skip)


def _without_the_last_round(_scene: Scene, monkeypatch) -> None:
    async def stored(ctx, _transfers, volumes):
        return ctx.store.view.volumes.get(volumes[0].id).standby.snapshot

    monkeypatch.setattr(rounds, "run_round", stored)


@pytest.mark.parametrize(
    ("disable", "violation"),
    [
        (_without_the_pause, "not snapshotted at one instant"),
        (_storing_before_receiving, "has no snapshot round-"),
        (_without_the_last_round, "acknowledged records"),
    ],
)
def test_the_checker_fails_if_a_safeguard_is_disabled(disable, violation, monkeypatch):
    async def scenario(scene: Scene):
        disable(scene, monkeypatch)
        await scene.swarm.run_for(20)
        await request_failover(scene)
        await scene.swarm.run_for(20)

    with pytest.raises(Broken, match=violation):
        simulate(scenario, volumes=TWO)
