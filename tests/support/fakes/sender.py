"""A NotificationSender whose destinations are in memory."""

from collections.abc import Collection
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
    service: str = "Fake"
    others: list[Inbox] = field(default_factory=list)
    """The URL's further recipients."""


class FakeSender:
    """Implements `NotificationSender`. A URL without an inbox refuses connections."""

    def __init__(self, inboxes: dict[str, Inbox], clock: Clock) -> None:
        self._inboxes = inboxes
        self._clock = clock

    async def check(self, url: str) -> str:
        if url not in self._inboxes and not url.startswith(_SCHEMES):
            raise InvalidInput("url: Apprise does not support its scheme")
        return self._inboxes.get(url, Inbox()).service

    async def send(
        self, url: str, notification: Notification, *, only: int = 0, skip: Collection[int] = ()
    ) -> dict[int, str]:
        first, errors = self._find(url), dict[int, str]()
        inboxes = dict(enumerate((first, *first.others), 1))
        numbers = [number for number in inboxes if only in {0, number} and number not in skip]
        for number in numbers:
            try:
                inbox = await self._reach(inboxes[number])
                inbox.messages.append(Notification.FromString(notification.SerializeToString()))
            except WrongState as error:
                errors[number] = error.message
        if errors and len(errors) == len(numbers):
            raise WrongState(errors[numbers[0]])
        return errors

    async def ping(self, url: str) -> None:
        (await self._reach(self._find(url))).pings += 1

    def _find(self, url: str) -> Inbox:
        return self._inboxes.get(url) or Inbox(delay_s=0, error="it refused the connection")

    async def _reach(self, inbox: Inbox) -> Inbox:
        inbox.attempts += 1
        await self._clock.sleep(min(inbox.delay_s, SEND_TIMEOUT_S))
        if inbox.delay_s > SEND_TIMEOUT_S:
            raise WrongState(f"it did not respond within {SEND_TIMEOUT_S:g} s")
        if inbox.error:
            raise WrongState(inbox.error)
        return inbox
