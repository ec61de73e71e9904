"""Client methods for the receivers of notifications."""

from collections.abc import Iterable
from typing import Literal

from swarmpy.client.api.calls import Calls
from swarmpy.errors import InvalidInput
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.notifications_pb2 import (
    AddReceiverRequest,
    AddReceiverResponse,
    ListReceiversRequest,
    Receiver,
    RemoveReceiverRequest,
    TestReceiverRequest,
)

DELIVERY_S = 150.0
"""How much longer a call may take that waits for a delivery process."""
_SEVERITIES = {"warning": SEVERITY_WARNING, "critical": SEVERITY_CRITICAL}


class NotificationCalls(Calls):
    """All of these need a cluster administrator."""

    async def add_receiver(  # noqa: PLR0913
        self,
        name: str,
        url: str,
        *,
        severity: Literal["warning", "critical"] = "warning",
        namespaces: Iterable[str] = (),
        heartbeat: bool = False,
        stop_on_problems: bool | None = None,
        deployments: bool = False,
    ) -> AddReceiverResponse:
        """Send problems of at least `severity` to an Apprise URL. A known name is replaced.

        With `namespaces`, only their problems count. With `heartbeat`, `url` is an HTTP URL that is
        requested every minute while the swarm can report problems, or with `stop_on_problems` while
        no problem counts; None keeps that setting. Raises InvalidInput for an invalid URL.
        With `deployments`, each successful deployment of a stack is also a message.
        """
        if severity not in _SEVERITIES:
            raise InvalidInput(f"invalid severity {severity!r}: expected warning or critical")
        request = AddReceiverRequest(
            receiver=_checked(name),
            url=url,
            heartbeat=heartbeat,
            stop_on_problems=stop_on_problems,
            deployments=deployments,
            severity=_SEVERITIES[severity],
            namespaces=[namespaces] if isinstance(namespaces, str) else namespaces,
        )
        return await self.connection.write(lambda c: c.AddReceiver, request, extra_s=DELIVERY_S)

    async def receivers(self) -> list[Receiver]:
        """List the receivers, without their URLs."""
        response = await self.connection.read(lambda c: c.ListReceivers, ListReceiversRequest())
        return list(response.receivers)

    async def test_receiver(self, name: str) -> None:
        """Send a test message or one heartbeat. Raises WrongState if it is not delivered."""
        request = TestReceiverRequest(receiver=_checked(name))
        await self.connection.write(lambda c: c.TestReceiver, request, extra_s=DELIVERY_S)

    async def remove_receiver(self, name: str) -> None:
        """Remove a receiver, with its URL and its undelivered messages, and close its incidents."""
        request = RemoveReceiverRequest(receiver=_checked(name))
        await self.connection.write(lambda c: c.RemoveReceiver, request, extra_s=DELIVERY_S)


def _checked(name: str) -> str:
    """The audit log records the name, so a URL in its place must not be sent."""
    from swarmpy.core.notifications.receivers import require_receiver_name  # noqa: PLC0415

    require_receiver_name(name)
    return name
