import asyncio
import random
from collections.abc import Callable

import pytest
import structlog

from swarmpy.errors import NoLeader, NotLeader
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.story import LINES_KEPT, Story, bug_in

log = structlog.get_logger()


def record_trace(act: Callable[[Story], None]) -> Story:
    async def main(_rng: random.Random) -> Story:
        story = Story(asyncio.get_running_loop())
        with story.listening():
            act(story)
        return story

    return run(main, seed=1)


def test_log_events_are_recorded_in_the_trace() -> None:
    story = record_trace(lambda _story: log.info("task_assigned", task="t1", node="n1"))
    assert story.lines() == ["    0.0000 task_assigned level=info node=n1 task=t1"]
    assert story.faults == []


def test_the_digest_depends_on_the_events() -> None:
    one, same, other = (record_trace(lambda s, n=n: s.tell("x", n=n)) for n in (1, 1, 2))  # type: ignore[misc]
    assert one.digest == same.digest != other.digest


def test_only_the_end_of_a_long_trace_is_kept() -> None:
    def act(story: Story) -> None:
        for number in range(LINES_KEPT + 5):
            story.tell("x", n=number)

    story = record_trace(act)
    assert len(story.lines()) == LINES_KEPT
    assert story.events == LINES_KEPT + 5


def test_a_logged_crash_is_a_violation() -> None:
    def act(_story: Story) -> None:
        log.error("rpc_crashed", exc_info=ZeroDivisionError("by zero"))

    assert record_trace(act).faults == ["rpc_crashed: ZeroDivisionError('by zero')"]


def test_a_logged_expected_error_is_not_a_violation() -> None:
    def act(_story: Story) -> None:
        log.error("leader_task_failed", exc_info=ExceptionGroup("", [NotLeader.ask("m2")]))

    assert record_trace(act).faults == []


def test_an_unhandled_exception_is_a_violation() -> None:
    def act(_story: Story) -> None:
        loop = asyncio.get_running_loop()
        loop.call_exception_handler({"message": "lost", "exception": KeyError("x")})

    assert record_trace(act).faults == ["lost: KeyError('x')"]


@pytest.mark.parametrize(
    ("error", "is_bug"),
    [
        pytest.param(NoLeader("none"), False, id="expected"),
        pytest.param(asyncio.CancelledError(), False, id="cancelled"),
        pytest.param(ExceptionGroup("", [NoLeader("none")]), False, id="group-of-expected"),
        pytest.param(KeyError("x"), True, id="bug"),
        pytest.param(ExceptionGroup("", [NoLeader("none"), KeyError("x")]), True, id="one-bug"),
    ],
)
def test_bugs_are_distinguished_from_expected_errors(error: BaseException, is_bug: bool) -> None:
    assert (bug_in(error) is not None) == is_bug
