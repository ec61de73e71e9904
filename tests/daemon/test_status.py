"""A node reports why it is not ready, and logs that at a bounded rate."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from swarmpy.agent.session import SessionState
from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.errors import NotLeader, SwarmPyError, Unavailable, WrongState
from tests.manager.stopped_clock import StoppedClock
from tests.support.fakes.runtime.runtime import FakeRuntime
from tests.support.fakes.virtual_loop import run

REFUSAL = WrongState("no common dispatcher version", remedy="upgrade this node")


def watched(session, *local):
    clock = StoppedClock()
    status = NodeStatus(clock, [lambda: local])
    status.watch_agent(session, FakeRuntime("n1", clock))
    return status, clock


def ended(session, error, *, accepted=False):
    attempt = SimpleNamespace(was_accepted=accepted)
    with contextlib.suppress(SwarmPyError), session.tracking(attempt, "m1:4243"):
        raise error


async def reasons(status):
    return [one.reason for one in (await status.get()).conditions]


async def test_a_refusal_is_reported_until_a_session_is_accepted():
    session = SessionState()
    status, _ = watched(session)
    for error in (REFUSAL, NotLeader.ask("m2:4243"), Unavailable("connection refused")):
        ended(session, error)
        assert list((await status.get()).conditions) == [
            condition(Reason.SESSION_REFUSED, REFUSAL.message, REFUSAL.remedy, needs_operator=True)
        ]
    with session.tracking(SimpleNamespace(was_accepted=True), "m1:4243"):
        assert (await status.get()).ready
    ended(session, WrongState("opened another session"), accepted=True)
    assert await reasons(status) == ["ManagerUnreachable"]


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (NotLeader.ask(""), "NoLeader"),
        (NotLeader.ask("m2:4243"), "ManagerUnreachable"),
        (Unavailable("connection refused"), "ManagerUnreachable"),
    ],
)
async def test_a_missing_leader_is_distinguished_from_an_unreachable_one(error, reason):
    session = SessionState()
    ended(session, error)
    assert await reasons(watched(session)[0]) == [reason]


def test_a_session_that_has_ended_still_admits_a_moved_node_to_gossip():
    session = SessionState()
    ended(session, Unavailable("connection refused"))
    assert not session.has_connected
    ended(session, Unavailable("the manager stops"), accepted=True)
    ended(session, Unavailable("connection refused"))
    assert (session.has_connected, session.is_connected) == (True, False)


async def test_a_local_cause_replaces_the_hint_at_the_network():
    status, _ = watched(SessionState(), condition(Reason.ADDRESS_CHANGED, "gone"))
    assert await reasons(status) == ["AddressChanged"]


@pytest.mark.parametrize(
    ("error", "warnings"), [(REFUSAL, [1, 1, 2]), (Unavailable(""), [0, 1, 2])]
)
async def test_conditions_are_logged_as_warnings_at_a_bounded_rate(error, warnings):
    session = SessionState()
    ended(session, error)
    status, clock = watched(session)
    counts = []
    with capture_logs() as lines:
        running = asyncio.create_task(status.run())
        for seconds in (10, 90, 300):
            await clock.advance(seconds)
            counts.append(sum(line["log_level"] == "warning" for line in lines))
        running.cancel()
    assert counts == warnings


def test_an_engine_that_never_responds_is_named():
    async def main(_rng):
        status = NodeStatus(StoppedClock(), [])
        status.watch_agent(SessionState(), SimpleNamespace(check=asyncio.Event().wait))
        assert await reasons(status) == ["EngineUnavailable"]

    run(main, 1)
