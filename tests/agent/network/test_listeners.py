"""A published port never displaces a listener of the node, and a failed listener is retried."""

import asyncio
import errno
from contextlib import asynccontextmanager

import pytest

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.agent.network.routes import RouteSync
from swarmpy.core.network.node_problems import closed_port_problems
from swarmpy.core.network.routing import Listener, RoutingTable
from swarmpy.observe.port_holder import Program
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from tests.support import builders
from tests.support.fakes.data_plane import FakeDataPlane

API = Listener("tcp", 6443)
SSH = Listener("tcp", 22)


def table(*listeners):
    return RoutingTable(dict.fromkeys(listeners, ()), held=frozenset(listeners))


@pytest.mark.parametrize(
    ("own", "published_address", "published", "is_withheld"),
    [
        ("", "", API, True),
        ("", "", Listener("udp", 6443), False),
        ("", "10.0.0.2", API, True),
        ("10.0.0.1", "", API, True),
        ("10.0.0.1", "10.0.0.2", API, False),
        ("10.0.0.1", "10.0.0.2", Listener("tcp", 6443, "10.0.0.1"), True),
        ("10.0.0.1", "", Listener("tcp", 6443, "10.0.0.2"), False),
    ],
)
def test_a_port_is_withheld_where_it_overlaps(own, published_address, published, is_withheld):
    listeners = NodeListeners(published_address)
    listeners.reserve("manager", {Listener("tcp", 6443, own): "the API"})
    installed, closed = listeners.withhold(table(published))
    assert installed == (table() if is_withheld else table(published))
    assert bool(closed) == is_withheld


@pytest.mark.parametrize(("holder", "is_retried"), [("sshd", False), ("docker-proxy", True)])
def test_the_ssh_port_is_not_taken_while_its_server_restarts(holder, is_retried):
    listeners = NodeListeners()
    listeners.installed(table(SSH), {("tcp", 22): f"port 22/tcp is in use by {holder} (pid 7)"})
    assert (SSH in listeners.withhold(table(SSH))[0].endpoints) == is_retried
    listeners.withhold(table())
    assert listeners.withhold(table(SSH)) == (table(SSH), {}), "publishing it again tries again"


@pytest.mark.parametrize(
    ("name", "conflict"), [("systemd-resolved", "systemd-resolved"), ("named", "other")]
)
def test_a_program_with_its_own_remedy_has_its_own_code(name, conflict):
    programs = {(53, "udp"): Program(name, 7)}
    listeners = NodeListeners(program_on=lambda *key: programs.get(key))
    assert listeners.conflict_on("udp", 53) == conflict
    assert listeners.conflict_on("tcp", 53) == "other"


@asynccontextmanager
async def publishing(listeners, port):
    data_plane = FakeDataPlane()
    await data_plane.start()
    routes = RouteSync(data_plane, listeners=listeners)
    routes.balancers["s"] = ServiceEndpoints(id="s", frontends=[{"port": {"published": port}}])
    routes.is_synced = True
    routes.refresh()
    async with asyncio.TaskGroup() as group:
        running = group.create_task(routes.run())
        yield routes
        running.cancel()


def problems(report):
    node = builders.node()
    node.status.closed_ports.extend(report.ports)
    return [problem.description for problem in closed_port_problems(node)]


async def test_a_promoted_node_gets_its_port_and_a_demoted_one_publishes_it_again():
    listeners = NodeListeners()
    async with publishing(listeners, 6443) as routes:
        report = await routes.closed_ports(None)
        assert list(routes.open_ports) == [API]
        listeners.reserve("manager", {API: "the API"})
        await listeners.wait_until_free()
        assert not routes.open_ports
        report = await routes.closed_ports(report)
        assert problems(report) == ["n1: published port 6443/tcp: reserved for the API"]
        assert report.ports[0].conflict == "the API"
        listeners.reserve("manager", {})
        assert not (await routes.closed_ports(report)).ports
        assert list(routes.open_ports) == [API]


class SteppedClock:
    def __init__(self):
        self.steps = asyncio.Queue()

    async def sleep(self, _seconds):
        await self.steps.get()


async def test_a_listener_that_fails_is_reported_until_a_retry_succeeds():
    listeners, clock, attempts = NodeListeners(), SteppedClock(), []

    def bind():
        attempts.append(None)
        if len(attempts) < 3:
            raise OSError(errno.EACCES, "Permission denied")
        return "socket"

    async with publishing(listeners, 80) as routes:
        report = await routes.closed_ports(None)
        binding = asyncio.create_task(listeners.bind("the API", 6443, bind, clock, "not_opened"))
        report = await routes.closed_ports(report)
        assert problems(report) == ["n1: port 6443/tcp for the API: [Errno 13] Permission denied"]
        clock.steps.put_nowait(None)
        clock.steps.put_nowait(None)
        assert await binding == "socket"
        assert not (await routes.closed_ports(report)).ports
