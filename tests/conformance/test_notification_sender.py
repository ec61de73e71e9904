"""Conformance suite for `NotificationSender`: child processes with a webhook, and the fake."""

import asyncio
import json
import socket
from dataclasses import dataclass

import pytest

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.interfaces.notifications import SEND_TIMEOUT_S, NotificationSender
from swarmpy.manager.notifications.sender import ProcessSender
from swarmpy.pb.notifications_pb2 import Notification
from tests.manager.notifications.servers import free_port, webhook_server
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.sender import FakeSender, Inbox
from tests.support.fakes.virtual_loop import run

SECRET = "url-secret"
MESSAGE = Notification(severity="SEVERITY_CRITICAL", title="Title", body="é\nsecond line")


@dataclass
class Bench:
    sender: NotificationSender
    impatient_sender: NotificationSender
    """Its timeout does not take long in real time."""
    destination: FakeDestination | Webhook
    closed_address: str
    silent_address: str
    """It accepts connections and never responds."""


def message_url(address: str) -> str:
    return f"json://{address}/{SECRET}"


def ping_url(address: str) -> str:
    return f"http://{address}/{SECRET}/ping"


async def fails(call, kind, url: str) -> None:
    with pytest.raises(kind) as raised:
        await call
    text = f"{raised.value.message} {raised.value.remedy}"
    assert raised.value.message
    assert [part for part in (SECRET, url.split("/")[2]) if part in text] == []


async def a_url_is_checked_without_contacting_it(bench: Bench):
    for address in (bench.destination.address, bench.closed_address):
        service = await bench.sender.check(message_url(address))
        assert service
        assert SECRET not in service
    assert bench.destination.attempts() == 0


async def an_unsupported_url_is_invalid_and_cannot_be_sent_to(bench: Bench):
    url = f"unknown://{bench.destination.address}/{SECRET}"
    await fails(bench.sender.check(url), InvalidInput, url)
    await fails(bench.sender.send(url, MESSAGE), WrongState, url)
    assert bench.destination.attempts() == 0


async def a_message_and_a_ping_arrive_once(bench: Bench):
    assert await bench.sender.send(message_url(bench.destination.address), MESSAGE) == {}
    assert await bench.sender.send(message_url(bench.destination.address), MESSAGE, skip=[1]) == {}
    await bench.sender.ping(ping_url(bench.destination.address))
    assert bench.destination.messages() == [(MESSAGE.title, MESSAGE.body)]
    assert bench.destination.attempts() == 2


async def a_refusal_is_an_error_and_is_not_retried(bench: Bench):
    bench.destination.refuse()
    await both_fail(bench.sender, bench.destination.address)
    assert bench.destination.attempts() == 2


async def an_unreachable_destination_is_an_error(bench: Bench):
    await both_fail(bench.sender, bench.closed_address)


async def a_silent_destination_is_an_error_after_the_timeout(bench: Bench):
    await both_fail(bench.impatient_sender, bench.silent_address)


async def a_call_can_be_cancelled(bench: Bench):
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1):
            await bench.sender.send(message_url(bench.silent_address), MESSAGE)


async def both_fail(sender: NotificationSender, address: str) -> None:
    await fails(sender.send(message_url(address), MESSAGE), WrongState, message_url(address))
    await fails(sender.ping(ping_url(address)), WrongState, ping_url(address))


each_promise = pytest.mark.parametrize(
    "promise",
    [
        a_url_is_checked_without_contacting_it,
        an_unsupported_url_is_invalid_and_cannot_be_sent_to,
        a_message_and_a_ping_arrive_once,
        a_refusal_is_an_error_and_is_not_retried,
        an_unreachable_destination_is_an_error,
        a_silent_destination_is_an_error_after_the_timeout,
        a_call_can_be_cancelled,
    ],
    ids=lambda promise: promise.__name__,
)


class FakeDestination:
    def __init__(self, address: str, inbox: Inbox):
        self.address, self._inbox = address, inbox
        self.inboxes = {message_url(address): inbox, ping_url(address): inbox}

    def attempts(self):
        return self._inbox.attempts

    def messages(self):
        return [(message.title, message.body) for message in self._inbox.messages]

    def refuse(self):
        self._inbox.error = "it responded with HTTP status 503"


class Webhook:
    def __init__(self, server):
        self.address, self._server = server.address, server

    def attempts(self):
        return len(self._server.requests)

    def messages(self):
        bodies = [json.loads(body) for _, body in self._server.requests if body]
        return [(body["title"], body["message"]) for body in bodies]

    def refuse(self):
        self._server.status = 503


@each_promise
def test_fake_sender(promise):
    async def main(_rng):
        destination = FakeDestination("open.test", Inbox())
        silent = FakeDestination("silent.test", Inbox(delay_s=10 * SEND_TIMEOUT_S))
        clock = VirtualClock(asyncio.get_running_loop())
        sender = FakeSender(destination.inboxes | silent.inboxes, clock)
        await promise(Bench(sender, sender, destination, "closed.test", silent.address))

    run(main, seed=1)


@pytest.mark.slow
@each_promise
async def test_process_sender(promise):
    with webhook_server() as server, socket.create_server(("127.0.0.1", 0)) as silent:
        addresses = (f"127.0.0.1:{port}" for port in (free_port(), silent.getsockname()[1]))
        senders = (ProcessSender(timeout_s=100), ProcessSender(timeout_s=0.3))
        await promise(Bench(*senders, Webhook(server), *addresses))
