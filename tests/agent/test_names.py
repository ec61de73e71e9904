"""The name server is told what the node knows, and is open where its tasks ask."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable

import pytest

from swarmpy.agent.network import dns as module
from swarmpy.agent.network.dns import Names
from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.records import AddressRecord
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints, ServiceMember, ServiceNetwork
from swarmpy.pb.objects_pb2 import Network, NetworkAddress, Task, TaskStatus
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.pb.types_pb2 import (
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_RUNNING,
    TaskState,
)
from swarmpy.task_group import TaskGroup
from swarmpy.testing.fake_name_server import FakeNameServer

HOSTS = {"n1": "10.0.0.1", "n2": "10.0.0.2"}


def task(
    number: int, network: str = "net", state: TaskState.ValueType = TASK_STATE_RUNNING
) -> Task:
    address = NetworkAddress(network_id=network, address=f"10.1.0.{number}/24")
    return Task(id=f"t{number}", addresses=[address], status=TaskStatus(state=state))


WEB = ServiceEndpoints(
    id="web",
    name="web",
    networks=[ServiceNetwork(network_id="net", virtual_address="10.1.0.200")],
    members=[
        ServiceMember(task_id=f"w{number}", node_id=node, addresses=task(number).addresses)
        for number, node in ((11, "n1"), (12, "n2"))
    ],
)


class Scene:
    def __init__(self, address: str = "10.0.0.1") -> None:
        self.server = FakeNameServer()
        self.networks = {"net": Network(id="net", spec=NetworkSpec())}
        self.names = Names(self.server, "n1", address, self.networks)

    def addresses(self, name: str) -> list[str]:
        """Return what a task of this node would hear."""
        book = self.server.books[-1]
        asker = book.asker("net", "10.1.0.77")
        assert asker is not None
        said = answer(book, asker, name, "A")
        records = said.records if said else ()
        return [one.address for one in records if isinstance(one, AddressRecord)]

    async def until(self, condition: Callable[[], object]) -> None:
        async with asyncio.timeout(5):
            while not condition():
                await asyncio.sleep(0.001)


@pytest.fixture
async def scene(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Scene]:
    monkeypatch.setattr(module, "CHECK_S", 0.01)
    made = Scene()
    async with TaskGroup() as group:
        running = group.create_task(made.names.run())
        yield made
        running.cancel()


async def test_it_is_open_where_tasks_are_and_nowhere_else(scene: Scene) -> None:
    ended, coming = task(3, "gone", TASK_STATE_FAILED), task(4, "to come", TASK_STATE_PREPARING)
    scene.names.take([task(1), task(2, "other"), ended, coming])
    await scene.until(lambda: scene.server.served)
    assert scene.server.served == {"net": "10.1.0.254", "other": "10.1.0.254"}
    scene.names.take([task(1)])
    await scene.until(lambda: scene.server.served == {"net": "10.1.0.254"})


async def test_what_cannot_be_opened_is_told_and_tried_again(scene: Scene) -> None:
    told: list[dict[str, str]] = []
    scene.names.on_faults = lambda: told.append(dict(scene.names.faults))
    scene.server.refused["net"] = "port 53 is in use by another program"
    scene.names.take([task(1)])
    await scene.until(lambda: told)
    scene.server.refused.clear()
    await scene.until(lambda: len(told) == 2)
    assert told == [{"net": "port 53 is in use by another program"}, {}]
    assert scene.server.served == {"net": "10.1.0.254"}


async def test_nothing_is_said_before_managers_have_told(scene: Scene) -> None:
    scene.networks.clear()
    scene.names.follow({}, HOSTS)
    scene.names.take([task(1)])
    await scene.until(lambda: scene.server.served)
    assert scene.server.books == []


async def test_what_changes_is_told_once(scene: Scene) -> None:
    scene.names.follow({WEB.id: WEB}, HOSTS)
    scene.names.take([task(1)])
    await scene.until(lambda: scene.server.served)
    assert len(scene.server.books) == 1
    scene.names.follow({}, HOSTS)
    await scene.until(lambda: len(scene.server.books) == 2)
    await asyncio.sleep(0.05)
    assert len(scene.server.books) == 2


@pytest.mark.parametrize(
    ("address", "hosts", "spans", "virtual", "web", "tasks"),
    [
        pytest.param("10.0.0.1", HOSTS, False, False, ["11"], ["11"], id="a bridge of its own"),
        pytest.param("10.0.0.1", HOSTS, True, False, ["11", "12"], ["11", "12"], id="an overlay"),
        pytest.param("10.0.0.1", HOSTS, True, True, ["200"], ["11", "12"], id="virtual addresses"),
        pytest.param(
            "127.0.0.1",
            {"n1": "127.0.0.1", "n2": "127.0.0.2"},
            False,
            False,
            ["11", "12"],
            ["11", "12"],
            id="nodes that share an engine",
        ),
        pytest.param("n1", {"n2": "n2"}, False, False, ["11"], ["11"], id="hosts without address"),
    ],
)
async def test_tasks_are_named_where_they_can_be_reached(
    address: str,
    hosts: dict[str, str],
    spans: bool,
    virtual: bool,
    web: list[str],
    tasks: list[str],
) -> None:
    scene = Scene(address)
    scene.names.makes_overlays = spans
    scene.names.has_virtual_addresses = virtual
    scene.names.follow({WEB.id: WEB}, hosts)
    scene.names.take([task(1)])
    async with TaskGroup() as group:
        running = group.create_task(scene.names.run())
        await scene.until(lambda: scene.server.books)
        running.cancel()
    assert scene.addresses("web") == [f"10.1.0.{number}" for number in web]
    assert scene.addresses("tasks.web") == [f"10.1.0.{number}" for number in tasks]
