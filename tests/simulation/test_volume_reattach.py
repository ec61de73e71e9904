"""A volume follows its data to a new node, and is never written by two nodes or started empty."""

import random

import pytest

from swarmpy.errors import InUse
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.builders import service_spec, stateful_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm


@pytest.mark.parametrize("scope", [VOLUME_SCOPE_PINNED, VOLUME_SCOPE_SLOT], ids=["pinned", "slot"])
def test_the_operator_chooses_between_two_holders_once_the_owner_is_removed(scope):
    async def scenario(swarm):
        client = swarm.client()
        spec = stateful_spec("db", replicas=1) if scope == VOLUME_SCOPE_SLOT else service_spec("db")
        spec.task.containers[0].mounts.add(source="data", target="/data")
        spec.task.placement.constraints.append("node.role == worker")
        declared = api.CreateVolumeRequest(spec=VolumeSpec(name="data", scope=scope))
        await client.CreateVolume(declared, timeout=15)
        await client.CreateService(api.CreateServiceRequest(spec=spec), timeout=15)
        await swarm.run_for(5)
        view = swarm.stores()["m1"].view
        [volume] = [row for row in view.volumes if row.node_ids]
        [owner] = volume.node_ids
        holders = sorted({"w1", "w2", "w3"} - {owner})
        for name in holders:
            swarm.hosts[name].runtime.volumes[volume.id] = volume.spec.name
        await swarm.crash(owner)
        await swarm.run_for(30)
        assert sorted(view.volumes.get(volume.id).candidate_node_ids) == holders
        request = api.ReattachVolumeRequest(volume=volume.spec.name, node=holders[1])
        with pytest.raises(InUse, match="may still be written"), convert_grpc_errors():
            await client.ReattachVolume(request, timeout=15)

        await client.RemoveNode(api.RemoveNodeRequest(node=owner), timeout=15)
        await swarm.run_for(20)
        assert not any(swarm.running_on().values())
        [reason] = [task.pending_reason for task in view.tasks if task.pending_reason]
        assert f"swarmpy volume reattach {volume.spec.name} NODE" in reason
        assert [
            event.reason for event in view.events.by("object_id", volume.id) if not event.problem
        ] == ["VolumeStranded"]

        await client.ReattachVolume(request, timeout=15)
        await swarm.run_for(10)
        assert [name for name, tasks in swarm.running_on().items() if tasks] == [holders[1]]
        assert list(swarm.hosts[holders[1]].runtime.volumes) == [volume.id]

    async def main(_rng: random.Random) -> None:
        async with Swarm(1, managers=1, workers=4) as swarm:
            await scenario(swarm)

    run(main, 1)
