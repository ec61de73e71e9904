"""gRPC metadata that applies to all calls of a block: impersonation, and the client's address.

An SDK client is shared by many callers, for example by all requests of the Kubernetes API, so
these values live in context variables and not in the client.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final, NamedTuple

from swarmpy.errors import InvalidInput

IMPERSONATE: Final = "swarmpy-impersonate"
KUBERNETES_SOURCE: Final = "swarmpy-kubernetes-source"
DASHBOARD_SOURCE: Final = "swarmpy-dashboard-source"
DOCKER_SOURCE: Final = "swarmpy-docker-source"
"""The address of that API's client. Managers trust these only on their local socket."""

type Metadata = tuple[tuple[str, str], ...]

_CURRENT: ContextVar[Metadata] = ContextVar("call_metadata", default=())


class Impersonation(NamedTuple):
    """The user, and optionally the groups, whose permissions apply instead of the caller's."""

    user: str
    groups: tuple[str, ...] = ()

    def encode(self) -> str:
        return json.dumps([self.user, *self.groups])


def impersonation_in(metadata: Mapping[str, Any]) -> Impersonation | None:
    """Return the user that a call impersonates. Raises InvalidInput for malformed metadata."""
    if IMPERSONATE not in metadata:
        return None
    try:
        names = json.loads(metadata[IMPERSONATE])
    except ValueError, RecursionError:
        names = None
    if not (isinstance(names, list) and names and all(map(_is_name, names))):
        raise InvalidInput(
            "impersonation needs a user name, optionally followed by group names",
            remedy="use --as USER, and --as-group GROUP only together with it",
        )
    return Impersonation(names[0], tuple(names[1:]))


def _is_name(value: object) -> bool:
    return isinstance(value, str) and value != "" and value.isprintable()


@contextmanager
def attached(key: str, value: str) -> Iterator[None]:
    """Send a metadata item with every SDK call made in the block."""
    token = _CURRENT.set((*(item for item in _CURRENT.get() if item[0] != key), (key, value)))
    try:
        yield
    finally:
        _CURRENT.reset(token)


def current() -> Metadata:
    """Return the items of the enclosing `attached` blocks."""
    return _CURRENT.get()
