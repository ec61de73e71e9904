"""SwarmPy's expected errors. A client raises the same class as the server did.

SwarmPyError                    exit  gRPC status
├── InvalidInput                   2  INVALID_ARGUMENT     a field or flag is wrong
│   └── InvalidManifest            2  INVALID_ARGUMENT     all errors in a file, with positions
├── CannotBePlaced                 3  FAILED_PRECONDITION  a task is unschedulable
├── Unhealthy                      4  FAILED_PRECONDITION  tasks do not stay up
│   └── RolledBack                 4  FAILED_PRECONDITION  an update failed and was undone
├── TimedOut                       5  DEADLINE_EXCEEDED
├── StateConflict                  6  FAILED_PRECONDITION  conflicts with the current state
│   ├── Conflict                   6  ABORTED              an object changed after it was read
│   ├── AlreadyExists              6  ALREADY_EXISTS
│   └── InUse                      6  FAILED_PRECONDITION
├── NotFound                       1  NOT_FOUND
├── Ambiguous                      1  FAILED_PRECONDITION  a prefix matches several objects
├── PermissionDenied               1  PERMISSION_DENIED
│   └── TokenRefused               1  UNAUTHENTICATED      unknown, expired or used up
├── Unavailable                    1  UNAVAILABLE          temporary; a retry may succeed
│   ├── NoLeader                   1  UNAVAILABLE
│   ├── NotLeader                  1  UNAVAILABLE          `fields["leader"]` has its address
│   ├── OutcomeUnknown             1  UNAVAILABLE          the write may have been applied
│   ├── DaemonUnreachable          1  UNAVAILABLE          the local daemon is not responding
│   └── EngineUnavailable          1  UNAVAILABLE          the container engine is unreachable
├── StorageFull                    1  RESOURCE_EXHAUSTED
├── StorageCorrupt                 1  DATA_LOSS
├── TaskRefused                    1  FAILED_PRECONDITION  the task cannot start; do not retry
│   └── ImageMissing               1  FAILED_PRECONDITION
└── WrongState                     1  FAILED_PRECONDITION  not possible in the current state
    └── Locked                     1  FAILED_PRECONDITION  the node needs `swarmpy unlock`

An error names the object, what went wrong, and what to do next. Bugs are not in this hierarchy:
they raise `AssertionError` and crash the process.
"""

from collections.abc import Mapping
from typing import ClassVar, Self


class SwarmPyError(Exception):
    """The base class of all expected errors. They are safe to show to users."""

    exit_code: ClassVar[int] = 1
    grpc_status: ClassVar[str] = "INTERNAL"

    def __init__(
        self, message: str, *, remedy: str = "", fields: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.message = message
        self.remedy = remedy
        self.fields = dict(fields or {})


class InvalidInput(SwarmPyError):
    exit_code = 2
    grpc_status = "INVALID_ARGUMENT"


class InvalidManifest(InvalidInput):
    """`message` has one line per validation error, each starting with `file:line:col path:`.

    Warnings that may explain the errors follow them, each with the prefix `warning: `.
    """


class CannotBePlaced(SwarmPyError):
    exit_code = 3
    grpc_status = "FAILED_PRECONDITION"


class Unhealthy(SwarmPyError):
    exit_code = 4
    grpc_status = "FAILED_PRECONDITION"


class RolledBack(Unhealthy):
    pass


class TimedOut(SwarmPyError):
    exit_code = 5
    grpc_status = "DEADLINE_EXCEEDED"


class StateConflict(SwarmPyError):
    exit_code = 6
    grpc_status = "FAILED_PRECONDITION"


class Conflict(StateConflict):
    grpc_status = "ABORTED"


class AlreadyExists(StateConflict):
    grpc_status = "ALREADY_EXISTS"

    @classmethod
    def named(cls, kind: str, name: str) -> Self:
        return cls(f"a {kind} named {name!r} already exists", remedy=_list_command(kind))


class InUse(StateConflict):
    pass


class NotFound(SwarmPyError):
    grpc_status = "NOT_FOUND"

    @classmethod
    def named(cls, kind: str, name: str) -> Self:
        return cls(f"no {kind} is named {name!r}", remedy=_list_command(kind))


class Ambiguous(SwarmPyError):
    grpc_status = "FAILED_PRECONDITION"


class PermissionDenied(SwarmPyError):
    grpc_status = "PERMISSION_DENIED"


class TokenRefused(PermissionDenied):
    grpc_status = "UNAUTHENTICATED"


class Unavailable(SwarmPyError):
    """A temporary failure: the same call may succeed later."""

    grpc_status = "UNAVAILABLE"


def lost_managers_hint(*, on_manager: bool | None) -> str:
    """Return how to continue without a quorum, on a manager, a worker or (None) any other host."""
    manager = "run swarmpy init --force-new-cluster on a remaining manager"
    worker = "run swarmpy restore --repository REPOSITORY on a worker, or else on a new host"
    steps = {True: manager, False: worker, None: f"{manager}; with no manager left, {worker}"}
    hosts = "all managers" if on_manager is False else "the missing managers"
    return (
        f"only if {hosts} are permanently lost, {steps[on_manager]}; swarmpy status then shows "
        "the remaining steps (docs/operations/recovery.md)"
    )


class NoLeader(Unavailable):
    """The managers cannot agree on a leader, so nothing can be written."""

    @classmethod
    def counted(cls, up: int, total: int) -> Self:
        return cls(
            f"the swarm has no leader: {up} of {total} managers are reachable, "
            f"{total // 2 + 1} are needed",
            remedy="start the other managers again; writes resume automatically; "
            + lost_managers_hint(on_manager=True),
        )


class NotLeader(Unavailable):
    @property
    def leader(self) -> str:
        """API address of the leader, or "" when it is not known."""
        return self.fields.get("leader", "")

    @classmethod
    def ask(cls, leader: str) -> Self:
        return cls("this manager is not the leader", fields={"leader": leader})


class OutcomeUnknown(Unavailable):
    pass


class DaemonUnreachable(Unavailable):
    pass


class EngineUnavailable(Unavailable):
    pass


class StorageFull(SwarmPyError):
    grpc_status = "RESOURCE_EXHAUSTED"


class StorageCorrupt(SwarmPyError):
    grpc_status = "DATA_LOSS"


class TaskRefused(SwarmPyError):
    grpc_status = "FAILED_PRECONDITION"


class ImageMissing(TaskRefused):
    pass


class WrongState(SwarmPyError):
    grpc_status = "FAILED_PRECONDITION"


class Locked(WrongState):
    @classmethod
    def node(cls, what: str) -> Self:
        return cls(f"this {what} is locked", remedy="swarmpy unlock")


def wire_name(cls: type[SwarmPyError]) -> str:
    """Return the name of an error class in RPC errors and stored rows. It must never change."""
    return "Clash" if cls is StateConflict else cls.__name__


def error_classes() -> dict[str, type[SwarmPyError]]:
    """Return all error classes by name, for decoding errors received over RPC."""

    def with_subclasses(cls: type[SwarmPyError]) -> list[type[SwarmPyError]]:
        return [cls, *(sub for child in cls.__subclasses__() for sub in with_subclasses(child))]

    return {wire_name(cls): cls for cls in with_subclasses(SwarmPyError)}


_CLI_NOUNS = {
    "cron job": "cronjob",
    "join token": "token",
    "load balancer": "balancer",
    "route": "ingress",
}
"""Kinds whose CLI command has a different name."""


def _list_command(kind: str) -> str:
    """Return the command that lists the objects of a kind."""
    return f"swarmpy {_CLI_NOUNS.get(kind, kind)} ls"
