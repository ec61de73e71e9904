"""A deployment by a client before 0.7 is refused, and other gRPC programs are served."""

import pytest

from swarmpy.errors import WrongState
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.rpc.call_warnings import READS_FINDINGS
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.manager.two_managers import control, two_managers
from tests.support import builders

SPEC = {"name": "shop", "services": [builders.service_spec("shop_web")]}
OF_0_5 = {"reads_outcome": True, "reads_findings": True}
OF_0_6 = {**OF_0_5, "knows_stack_variables": True, "origin": {}}


async def deploy(managers, node_id, fields, metadata):
    async with managers.channel(node_id) as channel:
        request = DeployStackRequest(spec=SPEC, **fields)
        with convert_grpc_errors():
            await control(channel).DeployStack(request, metadata=metadata)


@pytest.mark.parametrize("node_id", ["m1", "m2"], ids=["leader", "follower"])
@pytest.mark.parametrize("fields", [OF_0_5, OF_0_6], ids=["0.5", "0.6"])
async def test_an_old_client_is_told_to_upgrade(node_id, fields):
    async with two_managers() as managers:
        with pytest.raises(WrongState, match=r"before 0\.7") as refusal:
            await deploy(managers, node_id, fields, [READS_FINDINGS])
        assert "upgrade the client" in refusal.value.remedy
        assert not managers.stores["m1"].view.stacks


@pytest.mark.parametrize("node_id", ["m1", "m2"], ids=["leader", "follower"])
@pytest.mark.parametrize(
    ("fields", "metadata"),
    [
        pytest.param({**OF_0_6, "inputs": {}}, [READS_FINDINGS], id="a file from 0.7"),
        pytest.param({"knows_stack_variables": True}, [READS_FINDINGS], id="a spec from 0.7"),
        pytest.param({}, [], id="plain gRPC"),
        pytest.param(OF_0_6, [], id="plain gRPC with the fields of 0.6"),
    ],
)
async def test_other_callers_deploy(node_id, fields, metadata):
    async with two_managers() as managers:
        await deploy(managers, node_id, fields, metadata)
        assert [row.name for row in managers.stores["m1"].view.stacks] == ["shop"]
