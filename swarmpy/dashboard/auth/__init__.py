"""Who a dashboard request is from, and the SDK client that has this user's rights."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from swarmpy.errors import PermissionDenied

if TYPE_CHECKING:
    from starlette.requests import HTTPConnection

    from swarmpy.client.client import Client

CLOSE_UNAUTHENTICATED = 4401
"""The WebSocket close code that makes the front end show the login page."""


class Unauthenticated(PermissionDenied):
    """The request has no valid session. The HTTP status is 401."""


@dataclass(frozen=True, slots=True)
class Session:
    client: Client
    """The managers authorize and audit its calls as `user`. The authenticator closes it."""
    user: str
    can_log_out: bool = False
    read_only: bool = False
    """Actions and terminals are neither offered nor run, whatever the user's rights."""

    def require_writable(self) -> None:
        if self.read_only:
            raise PermissionDenied(
                "the dashboard is read-only on the Kubernetes API port",
                remedy="open it with: swarmpy ui",
            )


class Authenticator(Protocol):
    async def authenticate(self, connection: HTTPConnection) -> Session:
        """Return the session of a request or WebSocket. Raises Unauthenticated."""
        ...


class LocalAuthenticator:
    """For `swarmpy ui`: anyone with the secret URL has the rights of the command's user."""

    def __init__(self, client: Client, *, read_only: bool = False) -> None:
        self._client = client
        self._read_only = read_only
        self._session: Session | None = None

    async def authenticate(self, connection: HTTPConnection) -> Session:
        if self._session is None:
            user = (await self._client.check_access()).user
            self._session = Session(self._client, user, read_only=self._read_only)
        return self._session
