"""A NotificationSender whose destinations are in memory."""

from __future__ import annotations

from dataclasses import dataclass, field

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.interfaces import Clock
from swarmpy.interfaces.notifications import SEND_TIMEOUT_S
from swarmpy.pb.notifications_pb2 import Notification

_SCHEMES = ("json://", "jsons://", "mailto://", "mailtos://", "ntfy://", "ntfys://")
"""Some of Apprise's. A URL with an inbox is valid whatever its scheme is."""


@dataclass(slots=True)
class Inbox:
    """What a destination has received, and how it behaves."""

    messages: list[Notification] = field(default_factory=list)
    pings: int = 0
    attempts: int = 0
    delay_s: float = 0.1
    error: str = ""


class FakeSender:
    """Implements `NotificationSender`. A URL without an inbox refuses connections."""

    def __init__(self, inboxes: dict[str, Inbox], clock: Clock) -> None:
        self._inboxes = inboxes
        self._clock = clock

    async def check(self, url: str) -> str:
        if url not in self._inboxes and not url.startswith(_SCHEMES):
            raise InvalidInput("url: Apprise does not support its scheme")
        return "Fake"

    async def send(self, url: str, notification: Notification) -> None:
        inbox = await self._reach(url)
        inbox.messages.append(Notification.FromString(notification.SerializeToString()))

    async def ping(self, url: str) -> None:
        (await self._reach(url)).pings += 1

    async def _reach(self, url: str) -> Inbox:
        if (inbox := self._inboxes.get(url)) is None:
            raise WrongState("it refused the connection")
        inbox.attempts += 1
        await self._clock.sleep(min(inbox.delay_s, SEND_TIMEOUT_S))
        if inbox.delay_s > SEND_TIMEOUT_S:
            raise WrongState(f"it did not respond within {SEND_TIMEOUT_S:g} s")
        if inbox.error:
            raise WrongState(inbox.error)
        return inbox
