"""Power cuts and lost nodes at each step of a stack's restore leave all old or all new data."""

import pytest

from swarmpy.core.model.volumes import is_held
from swarmpy.daemon.restore.disaster_recovery import initial_snapshot, open_state
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InUse, WrongState
from swarmpy.manager.storage.stack_restore.transitions import drop_stack_restores
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import stack_restore_pb2 as pb
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.monitoring_pb2 import GetHealthRequest
from tests.simulation.stack_restore.site import FILE, NEW, OLD, simulate

pytestmark = pytest.mark.slow

STEPS = {
    "downloading": lambda restore, _: restore.phase == pb.STACK_RESTORE_PHASE_DOWNLOADING,
    "stopping": lambda restore, _: restore.phase == pb.STACK_RESTORE_PHASE_SAVING,
    "saving": lambda _, view: any(map(is_held, view.volumes)),
    "saved": lambda restore, _: bool(restore.undo_point_id),
    "committed": lambda restore, _: restore.phase == pb.STACK_RESTORE_PHASE_REPLACING,
    "partly replaced": lambda restore, _: any(one.node_id for one in restore.volumes),
    "replaced": lambda restore, _: all(one.node_id for one in restore.volumes),
    "finished": lambda restore, _: not restore.id,
}
MANAGERS = ("m1", "m2", "m3")


async def reach(site, step):
    site.backups.bucket.transfer_s = 2
    await site.begin()
    await site.reach(STEPS[step])


async def cut_power(site, victim):
    swarm = site.swarm
    names = {"leader": [swarm.leader().name], "all": list(swarm.hosts)}.get(victim, [victim])
    for name in names:
        await swarm.crash(name)
    await swarm.run_for(5)
    for name in (name for name in names if name not in MANAGERS):
        swarm.restart(name)
    await swarm.run_for(40)  # long enough for a start without a leader
    for name in (name for name in names if name in MANAGERS):
        swarm.restart(name)
    await swarm.run_for(10)


@pytest.mark.sample(2)
@pytest.mark.parametrize("victim", ["all", "leader", "w1", "w2"])
@pytest.mark.parametrize("step", STEPS)
def test_after_a_power_cut_each_task_starts_on_the_data_of_its_revision(tmp_path, step, victim):
    async def scenario(site):
        for manager in MANAGERS:  # so that w1 replaces its data well before w2
            site.swarm.slow(manager, "w2", 0.2)
        await reach(site, step)
        if step == "partly replaced":
            assert site.stored() == {"old", "new"}
        await cut_power(site, victim)
        if (step, victim) == ("downloading", "all"):
            assert NEW in site.starts, "a download does not prevent a start"
        result = await site.finish()
        assert (result.error, site.state()) == ("", OLD)
        await site.restore(point_id=result.undo_point_id)
        assert site.state() == NEW
        assert [one for one in site.starts if one not in (OLD, NEW)] == []

    simulate(scenario, tmp_path, managers=3)


@pytest.mark.sample(1)
@pytest.mark.parametrize("step", ["saving", "stopping", "downloading"])
@pytest.mark.parametrize("cause", ["cancel", "node"])
def test_before_the_commit_point_a_restore_can_end_without_a_change(tmp_path, step, cause):
    async def scenario(site):
        await reach(site, step)
        await (site.cancel() if cause == "cancel" else site.swarm.crash("w2"))
        result = await site.finish()
        assert ("cancelled" if cause == "cancel" else "w2") in result.error
        if cause == "node":
            site.swarm.restart("w2")
            await site.swarm.run_for(30)
        assert site.state() == NEW
        assert [one for one in site.starts if one != NEW] == []
        for host in site.swarm.hosts.values():
            assert not [key for key in host.runtime.volume_data.staging if "restore" in key.id]

    simulate(scenario, tmp_path)


async def replace_node(site, lost):
    host = site.swarm.new_worker()
    await site.swarm.join(host)
    site.observe(host)
    await site.call("RemoveNode", api.RemoveNodeRequest(node=lost, force=True))


@pytest.mark.sample(1)
@pytest.mark.parametrize("lost", ["w1", "w2"])
def test_after_the_commit_point_a_lost_node_is_awaited_until_it_is_removed(tmp_path, lost):
    async def scenario(site):
        await reach(site, "committed")
        await site.swarm.crash(lost)
        await site.swarm.run_for(90)
        with pytest.raises(InUse, match="already replacing"):
            await site.cancel()
        health = await site.call("GetHealth", GetHealthRequest())
        [problem] = (one for one in health.problems if one.reason == "StackRestoreBlocked")
        assert (lost in problem.cause, site.starts) == (True, [])
        await replace_node(site, lost)
        assert ((await site.finish()).error, site.state()) == ("", OLD)
        assert site.starts == [OLD, OLD]

    simulate(scenario, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("lost", ["w1", "w2"])
def test_the_data_of_a_removed_node_is_restored_on_another(tmp_path, lost):
    async def scenario(site):
        await site.swarm.crash(lost)
        await site.swarm.run_for(30)
        with pytest.raises(WrongState, match=f"{lost}.* is not ready"):
            await site.begin(allow_incomplete=True)
        await replace_node(site, lost)
        with pytest.raises(WrongState, match="cannot be saved: its node was removed"):
            await site.begin()
        result = await site.restore(allow_incomplete=True)
        assert site.state() == OLD
        assert result.undo_point_id, "the data of the other node is saved"
        await site.restore(point_id=result.undo_point_id, allow_incomplete=True)
        surviving = {"w1": "/media", "w2": "/rows"}[lost]
        assert site.mounts()[surviving]["shop"] == b"new"

    simulate(scenario, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize(("step", "tag"), [("saving", "new"), ("committed", "old")])
def test_a_removed_stack_leaves_no_mixture(tmp_path, step, tag):
    async def scenario(site):
        await reach(site, step)
        await site.swarm.crash("w2")
        await site.swarm.run_for(2)
        await site.call("RemoveStack", api.RemoveStackRequest(stack="shop"))
        site.swarm.restart("w2")
        await site.swarm.run_for(60)
        assert site.stored() == {tag}
        await site.deploy(tag)
        assert site.state() == ({tag}, {tag})

    simulate(scenario, tmp_path)


@pytest.mark.long
def test_a_standby_never_offers_the_replaced_data(tmp_path):
    text = FILE.replace("{rows: }", "{rows: {x-swarmpy: {standby: {every: 1h}}}}")
    text = text.replace(", node.hostname != w2", "")

    async def scenario(site):
        def taken_at_ms():
            return site.view.volumes.resolve("shop_rows").standby.snapshot.taken_at_ms

        assert taken_at_ms()
        await reach(site, "replaced")
        assert not taken_at_ms()
        result = await site.finish()
        assert (site.state(), taken_at_ms() >= result.finished_at_ms) == (OLD, True)

    simulate(scenario, tmp_path, old=text, new=text)


def test_a_swarm_that_is_restored_from_the_middle_of_a_restore_does_not_continue_it(tmp_path):
    async def scenario(site):
        await reach(site, "committed")
        state = b"".join(site.swarm.leader().daemon.store.as_bytes())
        states.append(BackupContent(index=1 << 20, term=1, state=state))

    states = []
    simulate(scenario, tmp_path)
    store = open_state(states[0])
    initial_snapshot(Settings(tmp_path, "127.0.0.1"), "new", store, states[0], None)
    assert not store.view.stacks.resolve("shop").HasField("restore")
    assert not any(row.HasField("hold") for row in store.view.volumes)
    assert all(row.stopped for row in store.view.services)


@pytest.mark.long
def test_status_reports_a_dropped_restore_until_its_remedy_is_followed(tmp_path):
    async def scenario(site):
        async def reasons():
            await site.swarm.run_for(30)
            health = await site.call("GetHealth", GetHealthRequest())
            return {one.reason for one in health.problems}

        site.swarm.slow("m1", "w2", 0.2)
        await reach(site, "partly replaced")
        ctx = site.swarm.leader().daemon.manager._ctx
        await ctx.write(lambda tx: drop_stack_restores(tx, ctx.now_ms))
        assert "StackRestoreBlocked" in await reasons()
        await site.restore(point_id=site.point.id)
        assert site.starts == []
        await site.call("SetStopped", api.SetStoppedRequest(stack="shop", stopped=False))
        assert "StackRestoreBlocked" not in await reasons()
        assert site.state() == OLD

    simulate(scenario, tmp_path)
