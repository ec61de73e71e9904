"""A valid stack fits every later limit, and one that does not is refused before any write."""

import pytest

from swarmpy.core.validation import stack as limits
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.manager import write_size
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.pb.control_pb2 import DeployStackRequest, RemoveStackRequest
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.records import PAYLOAD_MAX_BYTES
from swarmpy.raft.transport.peer_link import FRAME_MAX_BYTES
from swarmpy.rpc.grpc_channel import REQUEST_MAX_BYTES, RESPONSE_MAX_BYTES
from tests.manager.one_manager import leader_context
from tests.support import builders

MIB = 1 << 20


@pytest.fixture
async def ctx():
    return await leader_context()


def stack(data_mib=0, services=0, fill="a", source_bytes=0):
    """Return a stack whose services have 128 KiB each."""
    spec = StackSpec(name="big", source=fill * source_bytes)
    for number in range(data_mib):
        spec.configs.add(name=f"big_c{number}", data=fill.encode() * MIB)
    for number in range(services):
        spec.services.append(builders.service_spec(f"big_s{number}", replicas=0))
        spec.services[-1].task.containers[0].args.append(fill * (MIB // 8 - 500))
    return spec


async def deploy(ctx, spec, **fields):
    return await Stacks(ctx).deploy_stack(DeployStackRequest(spec=spec, **fields))


def test_each_limit_on_the_path_is_above_the_one_before():
    raft = RaftSettings()
    largest = limits.STACK_MAX_BYTES + limits.SPECS_MAX_BYTES + limits.SOURCE_MAX_BYTES
    assert largest < REQUEST_MAX_BYTES < write_size.WRITE_MAX_BYTES <= raft.proposal_bytes
    assert raft.proposal_bytes + raft.group_bytes < min(FRAME_MAX_BYTES, PAYLOAD_MAX_BYTES)
    assert write_size.STORED_MAX_BYTES < raft.snapshot_bytes <= RESPONSE_MAX_BYTES


@pytest.mark.slow
async def test_a_stack_at_every_limit_is_deployed_replaced_rolled_back_and_removed(ctx):
    for fill in "ab":
        await deploy(ctx, stack(32, 64, fill, limits.SOURCE_MAX_BYTES))
    await deploy(ctx, StackSpec(name="big"), revision=1)
    view = ctx.store.view
    assert {row.spec.task.containers[0].args[-1][0] for row in view.services} == {"a"}
    await Stacks(ctx).remove_stack(RemoveStackRequest(stack="big"))
    assert all(row.removing for row in view.services)


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda: stack(data_mib=33), "has 34603008 bytes in configs and secrets"),
        (lambda: stack(services=65), "bytes of specs, expected at most 8388608"),
        (lambda: stack(source_bytes=2 * MIB + 1), "source: has 2097153 bytes"),
        (
            lambda: StackSpec(name="big", configs=[{"name": f"c{n}"} for n in range(20_001)]),
            "has 20001 objects",
        ),
    ],
)
def test_a_stack_past_a_limit_gets_one_error(make, message):
    (line,) = limits.stack_errors(make()).lines
    assert message in line


async def test_a_full_store_refuses_growth_but_not_removal(ctx, monkeypatch):
    await deploy(ctx, stack(services=16))
    monkeypatch.setattr(write_size, "STORED_MAX_BYTES", MIB)
    with pytest.raises(WrongState, match=r"would store \d+ MiB.*at most 1 MiB"):
        await deploy(ctx, stack(2, services=16))
    await Stacks(ctx).remove_stack(RemoveStackRequest(stack="big"))
    assert all(row.removing for row in ctx.store.view.services)


async def test_a_plan_reports_a_change_that_is_too_large(ctx, monkeypatch):
    monkeypatch.setattr(write_size, "WRITE_MAX_BYTES", 2 * MIB)
    with pytest.raises(InvalidInput, match="the change has 4 MiB, expected at most 2 MiB"):
        await deploy(ctx, stack(3), dry_run=True)
