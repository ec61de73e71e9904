"""The connectivity checks that an agent runs on its own node for `swarmpy net doctor`."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from swarmpy.agent.network.diagnostics import Trials
from swarmpy.agent.network.dns import Names
from swarmpy.agent.network.routes import Routes
from swarmpy.core.dns.zone import Book
from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import NotFound, Unavailable
from swarmpy.interfaces import Dependencies, Place
from swarmpy.pb.dispatcher_pb2 import PortProbe, ProbeRequest
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import ContainerSpec, NetworkSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from swarmpy.testing.fake_data_plane import FakeDataPlane
from swarmpy.testing.fake_name_server import FakeNameServer
from swarmpy.testing.fake_runtime import FakeRuntime
from tests.core.dns.name_world import service, task

GATEWAY, WEB = "10.1.0.254", "10.1.0.200"
NETWORKS = {"front": Network(id="front", subnet="10.1.0.0/24", spec=NetworkSpec(name="shop_front"))}


class Answers:
    """A `ConnectivityProber` with scripted results."""

    def __init__(self, results: Mapping[str, str], named: frozenset[str] | None) -> None:
        self.places: set[Place] = set()
        self._said = results
        self._named = named

    async def call(self, place: Place, host: str, port: int) -> str:
        self.places.add(place)
        if self._said.get(host) == "away":
            raise Unavailable("root is required")
        return self._said.get(host, "")

    async def look_up(self, place: Place, server: str, port: int, name: str) -> frozenset[str]:
        self.places.add(place)
        if self._named is None:
            raise NotFound(NO_ANSWER)
        return self._named


async def tried(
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
    names = Names(FakeNameServer(), "n1", "10.0.0.1", NETWORKS)
    names.book, names.tasks = Book([service("web", "", {"front": 200}, [11])], [own]), [own]
    asking = Answers(results, named)
    trials = Trials(asking, runtime, Routes(FakeDataPlane()), names, NETWORKS, "10.0.0.1")
    found = await trials.run(ProbeRequest(), "n1")
    assert (found.from_id, found.to_id) == ("n1", "n1")
    assert asking.places <= {Place("10.1.0.77", pid=1)}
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
    found, left_out = await tried(results, None if named is None else frozenset(named))
    assert {purpose: one.error for purpose, one in found.items()} == errors
    assert all(one.HasField("stream_s") is not bool(one.error) for one in found.values())
    assert found["names"].address == f"{GATEWAY}:53"
    assert (found["names"].about, found["virtual"].about) == ("shop_front", "web")
    assert not left_out


async def test_a_check_that_cannot_run_is_skipped() -> None:
    found, left_out = await tried({WEB: "away"})
    assert ([*found], left_out) == (["names"], ["root is required"])
    found, left_out = await tried({}, runs=False)
    assert (found, left_out) == ({}, ["the engine reports no running container at 10.1.0.77"])
