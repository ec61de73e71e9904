"""A stopping task counts as having no clients only if its sockets prove that."""

from dataclasses import replace

import pytest

from swarmpy.agent.tasks.drain import RequestCheck
from swarmpy.core.container.requests import ServerSockets
from swarmpy.core.container.step import ObservedState
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import PROTOCOL_UDP, PortConfig
from tests.agent.tasks.test_task_step import NOW, UP

WEB = PortConfig(target=80)


async def only_port_80_is_idle(pid):
    return ServerSockets(connections=(), idle_ports={80})


async def not_permitted(pid):
    raise PermissionError


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, True),
        ({"unrouted_at_ms": None}, False),
        ({"ports": [WEB, PortConfig(target=443)]}, False),
        ({"ports": [WEB, PortConfig(target=80, protocol=PROTOCOL_UDP)]}, False),
        ({"address": ""}, False),
        ({"read": not_permitted}, False),
        ({"read": None}, False),
    ],
)
async def test_no_clients(changes, expected) -> None:
    container = replace(UP, address=changes.get("address", "172.18.0.2"))
    observed = ObservedState(
        TaskStatus(), container, unrouted_at_ms=changes.get("unrouted_at_ms", NOW)
    )
    check = RequestCheck(changes.get("read", only_port_80_is_idle))
    traffic = await check.traffic(Task(ports=changes.get("ports", [WEB])), observed, NOW)
    assert traffic.has_no_clients is expected
