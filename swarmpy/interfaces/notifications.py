"""The interface to the destinations of notifications."""

from collections.abc import Collection
from typing import Final, Protocol

from swarmpy.pb.notifications_pb2 import Notification

SEND_TIMEOUT_S: Final = 30.0


class NotificationSender(Protocol):
    """URLs are secrets: no result or error quotes any part of one. Calls can be cancelled."""

    async def check(self, url: str) -> str:
        """Return the name of the URL's service without contacting it. Raises InvalidInput."""

    async def send(
        self, url: str, notification: Notification, *, only: int = 0, skip: Collection[int] = ()
    ) -> dict[int, str]:
        """Make one attempt to deliver a message, and return why it failed for some recipients.

        Recipients are numbered from 1. Raises WrongState if it reaches none or times out.
        """

    async def ping(self, url: str) -> None:
        """Request an HTTP URL with GET. Raises WrongState unless the status is 2xx."""
