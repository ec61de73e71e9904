"""The daemon serves its tasks' logs only without a leader, and only to its administrator."""

from types import SimpleNamespace

import pytest

from swarmpy.agent.session import SessionState
from swarmpy.client.transport.dialing import dial_local
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.daemon.roles.locked import NotLocked, serve_lock
from swarmpy.errors import PermissionDenied, WrongState
from swarmpy.pb.local_pb2 import LocalLogsRequest, LocalLogsResponse
from swarmpy.pb.local_pb2_grpc import LocalStub
from swarmpy.rpc.call_metadata import IMPERSONATE
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.rpc.grpc_transport import serve_local
from tests.support.fakes.runtime.runtime import FakeRuntime


class AcceptedSession:
    was_accepted = True


async def test_local_logs_are_refused_with_a_leader_or_for_another_user(tmp_path_factory):
    async def logs(request):
        yield LocalLogsResponse(names={"id": request.target})

    async def read(*metadata):
        async with dial_local(f"unix:{path}") as channel:
            with convert_grpc_errors():
                call = LocalStub(channel).LocalLogs(
                    LocalLogsRequest(target="web"), metadata=metadata
                )
                return [response.names["id"] async for response in call]

    path, clock, session = tmp_path_factory.mktemp("s") / "s", SystemClock(), SessionState()
    status = NodeStatus(clock, [])
    status.watch_agent(session, FakeRuntime("n1", clock))
    status.agent = SimpleNamespace(logs=logs)
    server = await serve_local(path, lambda one: serve_lock(one, NotLocked(), status))
    try:
        assert await read() == ["web"]
        with pytest.raises(PermissionDenied):
            await read((IMPERSONATE, '["ada"]'))
        with session.tracking(AcceptedSession(), "m1"), pytest.raises(WrongState):
            await read()
    finally:
        await server.stop(0)
