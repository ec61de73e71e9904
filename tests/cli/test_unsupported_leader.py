"""A leader gets no call that its release would misread."""

import grpc
import pytest

from swarmpy import SyncClient
from swarmpy.core.cluster.capabilities import CAPABILITIES, MINIMUM, Capability
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.pb.control_pb2 import GetCapabilitiesResponse


async def release_0_6(_handler, _request, _context):
    return GetCapabilitiesResponse(capabilities=MINIMUM - {"retained-logs"}).SerializeToString()


async def release_0_2(_handler, _request, context):
    await context.abort(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")


@pytest.mark.parametrize("leader", [release_0_6, release_0_2])
@pytest.mark.parametrize(
    "line",
    [
        "service ls",
        "stack rm shop --volumes",
        "stack deploy -c - shop --fail-on risk",
        "service logs web",
        "service exec web id",
    ],
)
def test_a_command_ends_with_one_error_and_sends_nothing(run, endpoint, leader, line):
    endpoint.wrappers["GetCapabilities"] = leader
    result = run(*line.split(), stdin="services: {web: {image: 'web:1'}}")
    assert result.exit_code == 1
    assert result.stderr.count("upgrade the swarm to 0.7") == 1
    assert set(endpoint.calls) == {"GetCapabilities"}


def test_the_swarm_can_be_backed_up_and_lists_its_nodes(run, endpoint, tmp_path):
    endpoint.wrappers["GetCapabilities"] = release_0_6
    assert run("backup", str(tmp_path / "backup")).exit_code == 0
    with SyncClient.connect() as client:
        assert len(client.nodes().nodes) == 2


def test_a_client_works_as_soon_as_the_leader_is_upgraded(run, endpoint):
    endpoint.wrappers["GetCapabilities"] = release_0_6
    with SyncClient.connect() as client:
        with pytest.raises(WrongState, match=r"before 0\.7"):
            client.stacks()
        del endpoint.wrappers["GetCapabilities"]
        endpoint.calls.clear()
        assert client.stacks() == client.stacks() == []
    assert endpoint.calls == ["GetCapabilities", "ListStacks", "ListStacks"]


def test_a_remote_client_asks_while_it_discovers_the_managers(run, endpoint):
    with SyncClient.connect() as client:
        client.run(client.client.connection.discover())
        assert sorted(endpoint.calls) == ["GetCapabilities", "ListNodes"]
        client.stacks()
    assert endpoint.calls[2:] == ["ListStacks"]


def test_a_supported_leader_gets_no_field_that_it_lacks(run, endpoint, monkeypatch):
    async def last_release(_handler, _request, _context):
        return GetCapabilitiesResponse(capabilities=MINIMUM).SerializeToString()

    later = Capability("later", "choose the user", fields=("ExecRequest.user",))
    monkeypatch.setitem(CAPABILITIES, later.name, later)
    endpoint.wrappers["GetCapabilities"] = last_release
    with SyncClient.connect() as client:
        client.stacks()
        with pytest.raises(SwarmPyError) as refused:
            next(client.exec("t1", ["id"], user="33"))
    assert "Exec" not in endpoint.calls
    assert (refused.type, "cannot choose the user" in refused.value.message) == (WrongState, True)
