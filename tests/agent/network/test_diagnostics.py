"""The connectivity checks that an agent runs on its own node for `swarmpy net doctor`."""

import asyncio
from collections.abc import Mapping

import pytest

from swarmpy.agent.network.diagnostics import ConnectivityChecker
from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.dns_monitor import FAULT, DnsMonitor
from swarmpy.agent.network.routes import RouteSync
from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import NotFound, TimedOut, Unavailable
from swarmpy.interfaces import Dependencies, ProbeOrigin
from swarmpy.pb.dispatcher_pb2 import PortProbe, ProbeRequest
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import ContainerSpec, NetworkSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.core.dns.sample_zone import service, task
from tests.manager.stopped_clock import StoppedClock
from tests.support.fakes.data_plane import FakeDataPlane
from tests.support.fakes.name_server import FakeNameServer
from tests.support.fakes.runtime.runtime import FakeRuntime

GATEWAY, WEB = "10.1.0.254", "10.1.0.200"
NETWORKS = {"front": Network(id="front", subnet="10.1.0.0/24", spec=NetworkSpec(name="shop_front"))}


class ScriptedProber:
    """A `ConnectivityProber` with scripted results."""

    def __init__(self, results: Mapping[str, str], named: frozenset[str] | None) -> None:
        self.origins: set[ProbeOrigin] = set()
        self._errors = results
        self._addresses = named

    async def call(self, place: ProbeOrigin, host: str, port: int) -> str:
        self.origins.add(place)
        if self._errors.get(host) == "away":
            raise Unavailable("root is required")
        return self._errors.get(host, "")

    async def look_up(
        self, place: ProbeOrigin, server: str, port: int, name: str
    ) -> frozenset[str]:
        self.origins.add(place)
        if self._addresses is None:
            raise TimedOut(NO_ANSWER)
        return self._addresses


async def run_checks(
    results: Mapping[str, str],
    named: frozenset[str] | None = frozenset({WEB}),
    *,
    runs: bool = True,
) -> tuple[dict[str, PortProbe], list[str]]:
    """Run the checks on a node with one task. Return results by purpose, and skip reasons."""
    own = task(77)
    own.status.state = TASK_STATE_RUNNING
    own.spec.containers.append(ContainerSpec(image="demo:1"))
    runtime = FakeRuntime("n1", SystemClock())
    await runtime.prepare(own, Dependencies({}, {}, {}))
    if runs:
        await runtime.start(own.id)
    names = DnsSync(FakeNameServer(), "n1", "10.0.0.1", NETWORKS)
    names.zone, names.tasks = Zone([service("web", "", {"front": 200}, [11])], [own]), [own]
    prober = ScriptedProber(results, named)
    checker = ConnectivityChecker(
        prober, runtime, RouteSync(FakeDataPlane()), names, NETWORKS, "10.0.0.1"
    )
    found = await checker.run(ProbeRequest(), "n1")
    assert (found.from_id, found.to_id) == ("n1", "n1")
    assert prober.origins <= {ProbeOrigin("10.1.0.77", pid=1)}
    return {one.purpose: one for one in found.ports}, list(found.untried)


@pytest.mark.parametrize(
    ("results", "named", "errors"),
    [
        pytest.param({}, {WEB}, {"names": "", "virtual": ""}, id="no errors"),
        pytest.param({WEB: REFUSED}, {WEB}, {"names": "", "virtual": ""}, id="a task refuses"),
        pytest.param({WEB: NO_ANSWER}, {WEB}, {"names": "", "virtual": NO_ANSWER}, id="timeout"),
        pytest.param({}, None, {"names": NO_ANSWER, "virtual": ""}, id="DNS timeout"),
        pytest.param(
            {},
            {"192.0.2.1"},
            {
                "names": "web.default.svc.cluster.local resolves to 192.0.2.1, expected 10.1.0.200",
                "virtual": "",
            },
            id="wrong DNS answer",
        ),
    ],
)
async def test_a_failed_check_reports_its_reason(
    results: dict[str, str], named: set[str] | None, errors: dict[str, str]
) -> None:
    found, skipped = await run_checks(results, None if named is None else frozenset(named))
    assert {purpose: one.error for purpose, one in found.items()} == errors
    assert all(one.HasField("stream_s") is not bool(one.error) for one in found.values())
    assert found["names"].address == f"{GATEWAY}:53"
    assert (found["names"].about, found["virtual"].about) == ("shop_front", "web")
    assert not skipped


async def test_a_check_that_cannot_run_is_skipped() -> None:
    found, skipped = await run_checks({WEB: "away"})
    assert ([*found], skipped) == (["names"], ["root is required"])
    found, skipped = await run_checks({}, runs=False)
    assert (found, skipped) == ({}, ["the engine reports no running container at 10.1.0.77"])


@pytest.mark.parametrize(
    ("error", "faults"), [(TimedOut("reworded"), [FAULT]), (NotFound(NO_ANSWER), [])]
)
async def test_only_queries_that_time_out_are_a_dns_fault(error, faults) -> None:
    class Prober:
        async def send_syn(self, *_):
            return NO_ANSWER

        async def look_up(self, *_):
            raise error

    own = task(77)
    own.status.state = TASK_STATE_RUNNING
    names = DnsSync(FakeNameServer(), "n1", "10.0.0.1", NETWORKS)
    names.zone = Zone([service("web", "", {"front": 200}, [11])], [own])
    names.tasks = [own]
    names.pid_of = lambda _task_id: 1
    clock = StoppedClock()
    monitor = DnsMonitor(Prober(), names, NETWORKS, {}, clock)
    running = asyncio.create_task(monitor.run())
    for _ in range(10):
        await clock.advance(15)
    running.cancel()
    assert list(monitor.faults()) == faults
