"""Containers are inspected after events, and without one only if they may have changed."""

import asyncio
import json
import os
import socket
import subprocess
import threading
from pathlib import Path

import pytest

from swarmpy.core.container.state import Container
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import EngineUnavailable
from swarmpy.runtime.docker import events
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.events import ExecWatch, wait_for_change
from swarmpy.runtime.docker.state import has_process, is_running_well
from tests.support.fakes import virtual_loop
from tests.support.fakes.clock import VirtualClock

NEVER = float("inf")


@pytest.mark.parametrize(
    ("event_s", "process_ends_s", "inspected_s"),
    [(100, NEVER, 100), (NEVER, 100, 120), (NEVER, 0, 60), (NEVER, NEVER, 600)],
    ids=["an event", "an exit without an event", "no cheap check", "no change"],
)
def test_when_a_container_is_inspected(event_s, process_ends_s, inspected_s):
    async def main(_rng):
        loop, changed = asyncio.get_running_loop(), asyncio.Event()
        if event_s != NEVER:
            loop.call_at(event_s, changed.set)
        await wait_for_change(changed, VirtualClock(loop), lambda: loop.time() < process_ends_s)
        return loop.time()

    assert virtual_loop.run(main, seed=1) == pytest.approx(inspected_s)


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({"Running": True}, True),
        ({"Running": True, "Health": {"Status": "healthy"}}, True),
        ({"Running": True, "Health": {"Status": "starting"}}, False),
        ({"Running": True, "Health": {"Status": "unhealthy", "FailingStreak": 0}}, False),
        ({"Running": False}, False),
    ],
)
def test_only_a_container_that_the_engine_considers_healthy_is_left_to_events(state, expected):
    assert is_running_well({"State": state}) is expected


def test_a_process_counts_while_it_runs_in_the_containers_cgroup():
    own_cgroup = Path("/proc/self/cgroup").read_text().splitlines()[0]
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        container = Container("task", own_cgroup, running=True, pid=process.pid)
        assert has_process(container)
        assert not has_process(Container("task", "f" * 64, running=True, pid=process.pid))
        process.stdin.close()
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        assert not has_process(container)  # a zombie
    assert not has_process(container)


@pytest.fixture
def listener(tmp_path):
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(tmp_path / "s"))
        listening.listen()
        listening.setblocking(False)
        yield listening


@pytest.fixture
def engine(listener, monkeypatch):
    engine = Engine(f"unix://{listener.getsockname()}")
    monkeypatch.setattr(engine, "client", lambda: None)
    yield engine
    engine.close()


async def respond(listener, response):
    """Answer one request, and return its connection."""
    loop = asyncio.get_running_loop()
    connection, _ = await loop.sock_accept(listener)
    await loop.sock_recv(connection, 4096)
    await loop.sock_sendall(connection, response)
    return connection


async def test_a_ping_needs_a_successful_response(listener, engine):
    async def ping(response):
        checking = asyncio.create_task(engine.check())
        (await respond(listener, response)).close()
        await checking

    await ping(b"HTTP/1.0 200 OK\r\n\r\nOK")
    with pytest.raises(EngineUnavailable, match="500"):
        await ping(b"HTTP/1.0 500 Internal Server Error\r\n\r\n")
    with pytest.raises(EngineUnavailable, match="closed"):
        await ping(b"")


def exec_event(action, exec_id, at_s, **attributes):
    actor = {"Attributes": {"execID": exec_id, **attributes}}
    return json.dumps({"Action": action, "Actor": actor, "timeNano": at_s * 10**9}).encode() + b"\n"


class GatedEvent(threading.Event):
    """Counts the pauses between batches. Each lasts until the test ends it."""

    def __init__(self):
        super().__init__()
        self.pauses = 0
        self.gate = threading.Semaphore(0)

    def wait(self, timeout=None):
        self.pauses += 1
        return self.is_set() or self.gate.acquire()

    def set(self):
        super().set()
        self.gate.release()


async def test_exec_events_are_read_in_batches_and_only_killed_checks_cause_work(
    listener, engine, monkeypatch
):
    killed = []
    monkeypatch.setattr(events, "kill_health_check_children", lambda _, **x: killed.append(x))
    watch = ExecWatch(engine, "node", SystemClock())
    watch._closed = closed = GatedEvent()
    watch.start()
    first = b"HTTP/1.0 200 OK\r\nServer: Docker\r\n\r\n" + exec_event("exec_start: sh", "slow", 1)
    with await respond(listener, first) as connection:
        while not closed.pauses:
            await asyncio.sleep(0.001)
        for number in range(20):
            connection.send(exec_event("exec_start: sh", str(number), 2))
            connection.send(exec_event("exec_die", str(number), 3, exitCode="0"))
        connection.send(exec_event("exec_die", "slow", 31, exitCode="137"))
        closed.gate.release()
        while not killed or closed.pauses < 2:
            await asyncio.sleep(0.001)
        assert (killed, closed.pauses) == ([{"exec_id": "slow", "ran_s": 30}], 2)
        await watch.close()
