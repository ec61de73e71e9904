"""Fake and real environments for the ingress conformance suite."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Iterator, Mapping

import psutil

from swarmpy.daemon.clock import SystemClock
from swarmpy.ingress.http_router import HttpRouter
from swarmpy.ingress.ports import Port
from swarmpy.pb.http_pb2 import Upstream
from tests.ingress.support.tasks import free_port, task
from tests.support.conformance.ingress import TASKS
from tests.support.fakes.ingress import FakeIngress

ADDRESS = "0.0.0.0:80"


class FakeEnvironment:
    """A fake router."""

    def __init__(self) -> None:
        self.ingress = FakeIngress()

    def upstream(self, task: str) -> Upstream:
        return Upstream(id=task, task_id=task, host="192.0.2.1", port=ord(task))

    async def ask(self, host: str, path: str = "/") -> tuple[int, str]:
        return self.ingress.answer(host, path)

    @contextlib.contextmanager
    def taken(self) -> Iterator[str]:
        self.ingress.closed[ADDRESS] = "port 80/tcp is in use"
        yield ADDRESS
        del self.ingress.closed[ADDRESS]


@contextlib.asynccontextmanager
async def fake_environment() -> AsyncIterator[FakeEnvironment]:
    stage = FakeEnvironment()
    await stage.ingress.start()
    yield stage
    await stage.ingress.close()


class RealEnvironment:
    """A router with one worker, on a free local port."""

    def __init__(self, tasks: Mapping[str, Upstream]) -> None:
        self.port = free_port()
        self.ingress = HttpRouter([Port(self.port, host="127.0.0.1")], SystemClock())
        self._tasks = tasks

    def upstream(self, task: str) -> Upstream:
        return self._tasks[task]

    async def ask(self, host: str, path: str = "/") -> tuple[int, str]:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        writer.write(f"GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        writer.close()
        status = int(head.split(b" ")[1])
        return status, body.decode() if status == 200 else ""

    @contextlib.contextmanager
    def taken(self) -> Iterator[str]:
        with socket.create_server(("127.0.0.1", self.port)):
            yield f"127.0.0.1:{self.port}"


@contextlib.asynccontextmanager
async def real_environment() -> AsyncIterator[RealEnvironment]:
    async with contextlib.AsyncExitStack() as stack:
        stage = RealEnvironment(
            {name: await stack.enter_async_context(task(name)) for name in TASKS}
        )
        await stage.ingress.start()
        try:
            yield stage
        finally:
            await stage.ingress.close()


def workers(daemon_pid: int | None = None) -> list[psutil.Process]:
    """Return the running workers of a daemon, by default of this process."""
    found = []
    for one in psutil.Process(daemon_pid).children(recursive=True):
        with contextlib.suppress(psutil.Error):  # it has just ended
            if "swarmpy.ingress.worker" in one.cmdline():
                found.append(one)
    return found
