"""An exception in the router only affects the connection that triggered it."""

import socket
import threading
from typing import Any

import pytest

from swarmpy.ingress.http1.downstream import Http1Downstream
from swarmpy.ingress.http1.request_parser import RequestParser
from swarmpy.ingress.http1.upstream import Upstream
from swarmpy.ingress.worker.listener import ProtocolChain
from tests.ingress.support.backend import ReceivedRequest, backend, echo
from tests.ingress.support.harness import LAST, TIMEOUT_S, InjectedBug, read_all, run_worker, table

pytestmark = pytest.mark.interpreted

OK = b"HTTP/1.1 200"


def inject_bug(monkeypatch: pytest.MonkeyPatch, owner: type, name: str, *, after: int = 0) -> None:
    """Make a method raise once, after a given number of calls."""
    original, calls = getattr(owner, name), []

    def buggy(*arguments: Any, **named: Any) -> Any:
        calls.append(name)
        if len(calls) == after + 1:
            raise InjectedBug
        return original(*arguments, **named)

    monkeypatch.setattr(owner, name, buggy)


@pytest.mark.parametrize("pipelined", [0, 1])
def test_other_clients_are_unaffected(monkeypatch: pytest.MonkeyPatch, pipelined: int) -> None:
    request_seen, may_respond = threading.Event(), threading.Event()

    def slow(seen: ReceivedRequest, sock: socket.socket) -> bool:
        request_seen.set()
        return may_respond.wait(TIMEOUT_S) and echo(seen, sock)

    with (
        backend({"/slow": slow}) as task,
        run_worker(table(task.port)) as router,
        router.connect() as other,
    ):
        other.sendall(LAST.replace(b"/ ", b"/slow "))
        assert request_seen.wait(TIMEOUT_S)
        inject_bug(monkeypatch, RequestParser, "request", after=pipelined)
        received_bytes = router.send(LAST.replace(b"close", b"keep-alive") * pipelined + LAST)
        assert received_bytes.count(OK) == pipelined
        may_respond.set()
        assert read_all(other).startswith(OK)
        assert router.injected_bugs == 1


def test_crash_while_reading_a_response_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    with backend() as one, backend() as other, run_worker(table(one.port, other.port)) as router:
        inject_bug(monkeypatch, Upstream, "head")
        assert router.send(LAST).startswith(OK)
        assert router.injected_bugs == 1


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # an unowned socket is closed by the GC
@pytest.mark.parametrize(
    ("owner", "name"),
    [(ProtocolChain, "on_accept"), (Http1Downstream, "send"), (Http1Downstream, "on_deadline")],
)
def test_the_next_client_is_served(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> None:
    monkeypatch.setattr("swarmpy.ingress.http1.downstream.IDLE_TIMEOUT_S", 0)
    with backend() as task, run_worker(table(task.port)) as router:
        inject_bug(monkeypatch, owner, name)
        router.send(LAST.replace(b"close", b"keep-alive"))
        assert router.send(LAST).startswith(OK)
        assert router.injected_bugs == 1
