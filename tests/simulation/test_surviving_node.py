"""The state that a restore on a surviving node produces from a simulated swarm's repository."""

from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.model.task import is_live, should_run
from swarmpy.core.storage.recovery.standby_copies import StandbyCopy
from swarmpy.daemon.restore.disaster_recovery import initial_snapshot, open_state
from swarmpy.daemon.restore.repository_restore import RepositoryRestore
from swarmpy.daemon.settings import Settings
from swarmpy.manager.storage.recovery.state_backups import state_digest
from swarmpy.pb.recovery_pb2 import Recovery
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarmpy.pb.volume_move_pb2 import MoveVolumeRequest
from tests.simulation.test_backups import simulate
from tests.simulation.test_drill import Saved, simulated_repository


@dataclass
class FakeSurvivor:
    node_id: str
    copies: dict[str, str]
    running: tuple[str, ...] = ()

    def assigned_volumes(self):
        return {}

    async def find_copies(self, _volumes):
        return self.copies

    async def running_peers(self, _nodes):
        return set(self.running)


def repository_and_holder():
    saved = Saved(*simulated_repository())
    tags = saved.snapshot.tags
    return saved, FakeSurvivor(tags["node"], {tags["volume-id"]: tags["identity"]})


def restore(saved, survivor, standby_copies=(), **source):
    async def choose(swarm):
        content, job = await swarm.read_state(), RepositoryRestore(swarm)
        await job.choose_surviving_data(survivor)
        await job.choose_copies(standby_copies)
        return content, job

    content, job = saved.run(choose, **source)
    store = open_state(content)
    initial_snapshot(Settings(Path("/unused"), "127.0.0.1"), survivor.node_id, store, content, job)
    return job, store.view, store.view.volumes.resolve("data")


def test_the_survivor_keeps_its_id_and_data_and_the_other_hosts_are_remembered():
    saved, holder = repository_and_holder()
    job, view, volume = restore(saved, holder)
    assert [(node.id, node.role) for node in view.nodes] == [(holder.node_id, NODE_ROLE_MANAGER)]
    assert (volume.node_ids, volume.restore.id) == ([holder.node_id], "")
    assert not job.outdated_copies()
    assert not any(map(is_live, view.tasks.by("node_id", holder.node_id)))
    former = {node.id: node.spec.role for node in view.cluster.former_nodes}
    assert former == dict.fromkeys({"m1", "w1", "w2", "w3"} - {holder.node_id}, NODE_ROLE_WORKER)
    assert saved.state.tags["owner"] not in [row.owner_id for row in view.repositories]


def test_a_copy_that_is_older_than_the_backup_is_set_aside_and_not_bound():
    saved, holder = repository_and_holder()
    saved.add(saved.snapshot, "later", 10, node="m1", identity="moved")
    job, _, volume = restore(saved, holder)
    assert volume.restore.id
    assert holder.node_id not in volume.node_ids
    assert [row.id for row in job.outdated_copies()] == [volume.id]


def test_a_restore_to_a_time_sets_the_current_data_aside():
    saved, holder = repository_and_holder()
    job, _, volume = restore(saved, holder, not_after_ms=saved.state.at_ms + 1000)
    assert volume.restore.id
    assert [row.id for row in job.outdated_copies()] == [volume.id]


def test_no_backup_replaces_the_data_of_a_silent_worker():
    saved, holder = repository_and_holder()
    job, view, volume = restore(saved, FakeSurvivor("joined-later", {}))
    assert (volume.node_ids, volume.restore.id) == ([holder.node_id], "")
    assert "machine add --replace" in job.awaited[volume.id]
    assert holder.node_id not in view.nodes


def test_a_running_worker_stays_with_its_task_and_data():
    saved, holder = repository_and_holder()
    survivor_id = min({"w2", "w3"} - {holder.node_id})
    job, view, volume = restore(saved, FakeSurvivor(survivor_id, {}, (holder.node_id, "m1")))
    assert {node.id for node in view.nodes} == {survivor_id, holder.node_id}
    assert holder.node_id in Recovery.FromString(view.cluster.recoveries[0].recovery).kept_node_ids
    assert (volume.node_ids, volume.restore.id) == ([holder.node_id], "")
    assert volume.id not in job.awaited
    assert any(map(should_run, view.tasks.by("node_id", holder.node_id)))
    assert volume.copy_check.awaited_node_ids == [survivor_id], "it may have moved since"


def test_a_running_worker_whose_copy_is_older_than_the_backup_is_removed():
    saved, holder = repository_and_holder()
    saved.add(saved.snapshot, "later", 10, node="m1", identity="moved")
    job, view, volume = restore(saved, FakeSurvivor("joined-later", {}, (holder.node_id,)))
    assert volume.restore.id
    assert holder.node_id not in view.nodes
    assert any(f"machine add --replace {holder.node_id}" in one for one in job.warnings)


def test_the_standby_copy_of_another_workers_volume_is_offered_and_not_used():
    saved, holder = repository_and_holder()
    snapshot_id = f"round-{saved.snapshot.at_ms + 5000:013d}-x"
    standby = StandbyCopy(saved.snapshot.tags["volume-id"], "w9", snapshot_id, "/p", "/p/data")
    job, _, volume = restore(saved, FakeSurvivor("w9", {}), [standby])
    assert (volume.node_ids, job.results) == ([holder.node_id], [])
    assert any("cd /p/data && tar" in warning for warning in job.warnings)


def test_a_move_makes_a_backup_of_the_state_due():
    async def scenario(site):
        await site.start(schedule="")
        [repository] = site.view.repositories
        before = state_digest(site.view, repository)
        target = min({"w1", "w2"} - set(site.volume.node_ids))
        await site.call("MoveVolume", MoveVolumeRequest(volume="data", node=target))
        await site.swarm.until(lambda: site.volume.node_ids == [target], 60, "the move")
        assert state_digest(site.view, repository) != before

    simulate(scenario)
