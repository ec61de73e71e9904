"""The description of one exchange, and the check that it was delivered intact."""

import enum
import hashlib
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tests.ingress.peers.messages import ENCODING, Message, split_line, value_of

HOST = "app.test"
"""Reaches the backend over HTTP/1.1, as does every host that is not listed here."""
H2C_HOST = "h2c.test"
HTTPS_HOST = "https.test"
GZIP_HOST = "gzip.test"
"""Its responses are compressed."""
PRESERVED_HOST = "preserved.test"
"""Its route has `preserve_path`."""
RESTRICTED_PATH = "/admin"
"""Every proxy denies access to it."""
CASE_HEADER = "x-case"
"""Tells the backend which script to follow."""
CONNECTION_HEADERS = frozenset(
    {"connection", "content-length", "expect", "http2-settings", "keep-alive", "trailer"}
    | {"transfer-encoding", "upgrade"}
)
"""Request headers that concern one connection, so a proxy may change them."""


class Transport(enum.StrEnum):
    PLAIN = "plain"
    TLS = "tls"
    HTTP2 = "h2"


HTTP1 = (Transport.PLAIN, Transport.TLS)


class Difference(enum.StrEnum):
    """The rows of the table "Differences from other proxies" in the network rules."""

    AMBIGUOUS_FRAMING = "Ambiguous framing"
    AMBIGUOUS_PATHS = "Ambiguous paths"
    AMBIGUOUS_HOSTS = "Ambiguous hosts"
    NORMALIZED_PATHS = "Normalized paths"
    UNTIDY_RESPONSES = "Untidy responses"
    FORWARDING_HEADERS = "Forwarding headers"
    OTHER_HEADERS = "Other headers"
    METHODS = "Methods"
    UPGRADE_TO_HTTP2 = "Upgrade to HTTP/2"
    STRICT_HTTP2 = "Strict HTTP/2"
    OBSOLETE_TLS = "Obsolete TLS"


class Step(enum.Enum):
    """An action in the backend's script."""

    READ_BODY = enum.auto()
    """Read the request body. A script without this step begins with it."""
    ECHO_REQUEST = enum.auto()
    """Respond with a description of the request."""
    ECHO_LINE = enum.auto()
    ECHO_UNTIL_END = enum.auto()
    """Read until the end of the input, and then send it back."""
    CLOSE = enum.auto()
    CLOSE_IF_REUSED = enum.auto()


@dataclass(frozen=True)
class Request:
    method: str = "GET"
    target: str = "/"
    lines: Sequence[str] = ()
    body: str = ""
    trailers: Sequence[str] = ()
    host: str | None = HOST
    """If None, no Host header is sent, and the backend may receive any."""
    version: str = "HTTP/1.1"


@dataclass(frozen=True)
class Response:
    status: int = 200
    body: str | None = "ok"
    """If None, any body is accepted."""
    lines: Sequence[str] = ()
    trailers: Sequence[str] = ()


@dataclass(frozen=True)
class Endpoint:
    """A proxy's port on the loopback address, and what the client speaks there."""

    port: int
    transport: Transport


class NotDelivered(Exception):
    """The argument says in a word or two what happened instead."""


@dataclass(frozen=True)
class Case:
    name: str
    request: Request = Request()
    raw: str = ""
    """The exact form of the request in HTTP/1, if it is not the usual one."""
    raw_fields: Sequence[tuple[str, str]] = ()
    """The same for HTTP/2."""
    arrives_as: Sequence[Request] = ()
    """The backend must receive one of these. By default, it must receive `request`."""
    script: Sequence[str | float | Step] = (Step.ECHO_REQUEST,)
    """What the backend does: it sends each text, and waits for each number of seconds."""
    response: Response | None = None
    """What the client must receive, if the script does not echo the request."""
    client: Callable[[Case, Endpoint], None] | None = None
    """Replaces the client that sends one request. Raises NotDelivered."""
    transports: Sequence[Transport] = tuple(Transport)
    difference: Difference | None = None
    """Why the ingress does not deliver this case although two peers do."""
    timeout_s: float = 30.0

    @property
    def id(self) -> str:
        return digest(self.name)

    def check(self, received: Message) -> None:
        """Raise NotDelivered unless the response shows that both directions were intact."""
        expected = self.response or Response(body=None)
        if received.status != expected.status:
            raise NotDelivered(str(received.status))
        if expected.body is not None and received.body != expected.body:
            raise NotDelivered("other body")
        _check_lines(expected.lines, received.lines, "other header")
        _check_lines(expected.trailers, received.trailers, "other trailer")
        if self.response is None:
            self._check_request(echoed_request(received))

    def _check_request(self, received: Message) -> None:
        method, _, target = received.first_line.rpartition(" ")[0].partition(" ")
        for expected in self.arrives_as or [self.request]:
            if (expected.method, expected.target) == (method, target):
                break
        else:
            raise NotDelivered("other target")
        if expected.host is not None and received.header("host").lower() != expected.host.lower():
            raise NotDelivered("other host")
        if received.body != digest(expected.body):
            raise NotDelivered("other body")
        lines = [line for line in expected.lines if split_line(line)[0] not in CONNECTION_HEADERS]
        _check_lines(lines, received.lines, "other header")
        _check_lines(expected.trailers, received.trailers, "other trailer")


def digest(text: str) -> str:
    return hashlib.sha256(text.encode(ENCODING)).hexdigest()[:16]


def describe_request(request: Message) -> str:
    """Return the body of the backend's echo, in which a digest stands for the request's body."""
    return json.dumps([request.first_line, request.lines, digest(request.body), request.trailers])


def echoed_request(response: Message) -> Message:
    """Undo `describe_request`."""
    try:
        return Message(*json.loads(response.body))
    except ValueError:
        raise NotDelivered("own reply") from None


def _check_lines(expected: Sequence[str], received: Sequence[str], problem: str) -> None:
    received_set = set(map(split_line, received))
    names = {name for name, value in map(split_line, expected) if (name, value) not in received_set}
    # A proxy may join the lines of one name.
    if any(value_of(expected, name) != value_of(received, name) for name in names):
        raise NotDelivered(problem)
