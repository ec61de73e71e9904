"""Stores a `Cause` beside each message that affects a decision, so that no decision reads the text.

A producer returns `coded(cause, text)`, a writer calls `set_message`, and a reader `cause_of`.
"""

import re
from collections.abc import Callable
from typing import Final

from google.protobuf.message import Message

from swarmpy.pb.causes_pb2 import CAUSE_UNSPECIFIED, Cause
from swarmpy.pb.objects_pb2 import TaskStatus

_FIELDS: Final = {
    "Task": ("pending_reason", "pending_cause"),
    "Volume": ("missing", "missing_cause"),
    "ContainerStatus": ("killed_because", "kill_cause"),
    **dict.fromkeys(("TaskStatus", "PreviousAttempt", "StandbyStatus"), ("error", "cause")),
    **dict.fromkeys(("RolloutStatus", "JobStatus"), ("message", "cause")),
}
_OLD_TEXTS: Final = (
    r"(?s)(?P<HANDOVER>volume \S+ is held for a |waiting for \S+ to stop[^;]*$)"
    r"|(?P<VOLUME_PLACEMENT>volume \S+ (has no node until|is on node \S+, and volume) )"
    r"|(?P<DUPLICATE_NODE>its data on .* may be on the refused one of that node's two hosts$)"
    r"|(?P<CONVERSION>cannot convert )"
    r"|(?P<PER_NODE>it has a separate copy on each node, )"
    r"|(?P<MANUAL_ROLLBACK>rollback requested$)"
    r"|(?P<DEADLINE>job exceeded its deadline|the pod was active for longer than its deadline$)"
    r"|(?P<UNHEALTHY>health check failed)"
    r"|(?P<EXIT_CODE>terminated with exit code)"
    r"|(?P<INTERRUPTED>stopped from outside the swarm, |stopped when the Docker Engine )"
    r"|(?P<OUT_OF_MEMORY>.*exceeding its memory limit)"
    r"|(?P<NOT_LISTENING>the task does not listen on )"
    r"|(?P<NOT_PUBLISHED>the engine has not opened )"
    r"|(?P<CONFIG>(config|secret|variable|subPath) )"
    r"|(?P<SUB_PATH>cannot mount subPath)"
    r"|(?P<NEVER_PULL>no image.*pull policy is never)"
    r"|(?P<IMAGE_NAME>no image.*invalid reference)"
    r"|(?P<IMAGE_PULL>no image)"
)
"""The texts of 0.4 and earlier. Do not change this when a message is reworded."""

old_text_observers: list[Callable[[str], None]] = []
"""Called with each text that matches. In a simulation, a match shows that a cause was lost."""


class _Coded(str):
    __slots__ = ("cause",)
    cause: Cause.ValueType


def coded(cause: Cause.ValueType, text: str) -> str:
    """Return `text` with a cause. A string that is built from the result has none."""
    result = _Coded(text)
    result.cause = cause
    return result


def cause_in(text: str) -> Cause.ValueType:
    return text.cause if isinstance(text, _Coded) else CAUSE_UNSPECIFIED


def set_message(row: Message, text: str) -> None:
    text_field, cause_field = _FIELDS[row.DESCRIPTOR.name]
    setattr(row, text_field, text)
    setattr(row, cause_field, cause_in(text))


def cause_of(row: Message) -> Cause.ValueType:
    """Return the cause of a row's message. An empty message has none."""
    text, cause = (getattr(row, name) for name in _FIELDS[row.DESCRIPTOR.name])
    return (cause or _fall_back_to(text)) if text else CAUSE_UNSPECIFIED


def add_warnings(status: TaskStatus, *texts: str) -> None:
    status.warnings.extend([text for text in texts if text and text not in status.warnings])
    status.warning_causes.update({text: cause_in(text) for text in texts if cause_in(text)})


def warning_cause(status: TaskStatus, text: str) -> Cause.ValueType:
    return status.warning_causes.get(text) or _fall_back_to(text)


def warnings_of(status: TaskStatus) -> list[str]:
    """Return a task's warnings, each with its cause."""
    return [coded(warning_cause(status, text), text) for text in status.warnings]


def cause_of_old_text(text: str) -> Cause.ValueType:
    """Return the cause of a message that an earlier release has stored or sent without one."""
    found = re.match(_OLD_TEXTS, text)
    return Cause.Value(f"CAUSE_{found.lastgroup}") if found else CAUSE_UNSPECIFIED


def _fall_back_to(text: str) -> Cause.ValueType:
    cause = cause_of_old_text(text)
    if cause:
        for observer in old_text_observers:
            observer(text)
    return cause
