"""The DNS server gets the current zone and listens on the networks of local tasks."""

import asyncio
from collections.abc import AsyncIterator, Callable

import pytest

from swarmpy.agent.network import dns as module
from swarmpy.agent.network.dns import DnsSync
from swarmpy.concurrency.task_group import TaskGroup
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
from tests.support.fakes.name_server import FakeNameServer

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


class DnsFixture:
    def __init__(self, address: str = "10.0.0.1") -> None:
        self.server = FakeNameServer()
        self.networks = {"net": Network(id="net", spec=NetworkSpec())}
        self.dns = DnsSync(self.server, "n1", address, self.networks)

    def addresses(self, name: str) -> list[str]:
        """Resolve a name as a task on this node would."""
        zone = self.server.books[-1]
        client = zone.client_scope("net", "10.1.0.77")
        assert client is not None
        response = answer(zone, client, name, "A")
        records = response.records if response else ()
        return [one.address for one in records if isinstance(one, AddressRecord)]

    async def until(self, condition: Callable[[], object]) -> None:
        async with asyncio.timeout(30):
            while not condition():
                await asyncio.sleep(0.001)


@pytest.fixture
async def env(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[DnsFixture]:
    monkeypatch.setattr(module, "CHECK_S", 0.01)
    fixture = DnsFixture()
    async with TaskGroup() as group:
        running = group.create_task(fixture.dns.run())
        yield fixture
        running.cancel()


async def test_it_listens_only_on_networks_with_tasks(env: DnsFixture) -> None:
    ended, coming = task(3, "gone", TASK_STATE_FAILED), task(4, "to come", TASK_STATE_PREPARING)
    env.dns.set_tasks([task(1), task(2, "other"), ended, coming])
    await env.until(lambda: env.server.served)
    assert env.server.served == {"net": "10.1.0.254", "other": "10.1.0.254"}
    env.dns.set_tasks([task(1)])
    await env.until(lambda: env.server.served == {"net": "10.1.0.254"})


async def test_it_listens_on_the_gateway_in_the_networks_spec(env: DnsFixture) -> None:
    env.networks["net"].spec.gateway = "10.1.0.1"
    env.dns.set_tasks([task(254)])
    await env.until(lambda: env.server.served)
    assert env.server.served == {"net": "10.1.0.1"}


async def test_a_listen_error_is_reported_and_retried(env: DnsFixture) -> None:
    reported: list[dict[str, str]] = []
    env.dns.on_errors_changed = lambda: reported.append(dict(env.dns.errors))
    env.server.refused["net"] = "port 53 is in use by another program"
    env.dns.set_tasks([task(1)])
    await env.until(lambda: reported)
    env.server.refused.clear()
    await env.until(lambda: len(reported) == 2)
    assert reported == [{"net": "port 53 is in use by another program"}, {}]
    assert env.server.served == {"net": "10.1.0.254"}


async def test_no_zone_is_installed_before_the_first_assignments(env: DnsFixture) -> None:
    env.networks.clear()
    env.dns.set_services({}, HOSTS)
    env.dns.set_tasks([task(1)])
    await env.until(lambda: env.server.served)
    assert env.server.books == []


async def test_each_change_is_installed_once(env: DnsFixture) -> None:
    env.dns.set_services({WEB.id: WEB}, HOSTS)
    env.dns.set_tasks([task(1)])
    await env.until(lambda: env.server.served)
    assert len(env.server.books) == 1
    env.dns.set_services({}, HOSTS)
    await env.until(lambda: len(env.server.books) == 2)
    await asyncio.sleep(0.05)
    assert len(env.server.books) == 2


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
async def test_names_resolve_only_to_reachable_tasks(
    address: str,
    hosts: dict[str, str],
    spans: bool,
    virtual: bool,
    web: list[str],
    tasks: list[str],
) -> None:
    env = DnsFixture(address)
    env.dns.supports_overlays = spans
    env.dns.has_virtual_addresses = virtual
    env.dns.set_services({WEB.id: WEB}, hosts)
    env.dns.set_tasks([task(1)])
    async with TaskGroup() as group:
        running = group.create_task(env.dns.run())
        await env.until(lambda: env.server.books)
        running.cancel()
    assert env.addresses("web") == [f"10.1.0.{number}" for number in web]
    assert env.addresses("tasks.web") == [f"10.1.0.{number}" for number in tasks]
