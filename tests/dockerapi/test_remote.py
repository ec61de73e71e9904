"""An account's access to a node's engine lasts only as long as it is a cluster administrator."""

import asyncio

from starlette.requests import Request

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.dockerapi import remote
from swarmpy.dockerapi.connection import CONNECTION
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.rpc.peer import PeerCertificate
from tests.manager.tenants import tenants


class Connection:
    is_broken = False

    def break_response(self):
        self.is_broken = True


async def test_a_stream_from_the_engine_ends_with_the_role_binding(monkeypatch):
    monkeypatch.setattr(remote, "GUARD_DELAY_S", 0)
    connection, streaming = Connection(), asyncio.Event()
    scope = {"type": "http", "path": "/containers/c/logs", "state": {CONNECTION: connection}}
    async with tenants() as swarm, TaskGroup() as group:
        await swarm.bind("cluster-admin")
        access = remote.AccountAccess(swarm.ed, PeerCertificate(), lambda _entry: None)

        async def follow_logs(scope, _receive, _send):
            await access.require(Request(scope))
            streaming.set()
            await asyncio.Event().wait()

        request = group.create_task(access.guarded(follow_logs)(scope, None, None))
        await streaming.wait()
        await swarm.bind("view")
        assert not request.done()
        await swarm.admin.delete_objects(
            [ObjectName(kind="role binding", name="all_cluster-admin")]
        )
        await request
    assert connection.is_broken
