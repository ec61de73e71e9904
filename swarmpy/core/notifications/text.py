"""Formats notifications as plain text.

Names and causes come from users and containers. Each stays on its line in a body, and a title has
only characters that mean nothing in mail headers, HTML or chat.
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from swarmpy.core.auth.audit import printable
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.notifications.tracker import key_of
from swarmpy.pb.monitoring_pb2 import (
    SEVERITY_CRITICAL,
    SEVERITY_OK,
    SEVERITY_WARNING,
    HealthProblem,
    Severity,
)
from swarmpy.pb.notifications_pb2 import Notification

BODY_MAX: Final = 3500
"""Characters, without the last two lines. Telegram accepts 4,096."""
_CAUSES_FIRST: Final = {"node": 0, "cluster": 1, "volume": 2}
NO_LEADER: Final = HealthProblem(severity=SEVERITY_CRITICAL, reason="NoLeader", kind="manager")


class Writer:
    """Writes the messages of one swarm at one time."""

    def __init__(self, swarm_id: str, now_ms: int) -> None:
        self._swarm_id = swarm_id
        self.now_ms = now_ms

    def problems(self, problems: Iterable[HealthProblem]) -> Notification:
        ordered = _ordered(problems)
        title = f"{_severity(ordered[0]).capitalize()}: {_headline(ordered)}"
        return self._message(ordered[0].severity, title, _listed(ordered, _details, "\n\n"))

    def resolved(self, problems: Iterable[HealthProblem]) -> Notification:
        ordered = _ordered(problems)
        body = _listed(ordered, lambda problem: f"Resolved: {_subject(problem)}", "\n")
        return self._message(SEVERITY_OK, f"Resolved: {_headline(ordered)}", body)

    def earlier(self, events: Iterable[HealthProblem]) -> Notification:
        ordered = _ordered(events)
        body = "This happened earlier and is over:\n" + _listed(ordered, _details, "\n\n")
        return self._message(SEVERITY_OK, f"Earlier: {_headline(ordered)}", body)

    def deployed(self, events: Sequence[HealthProblem]) -> Notification:
        body = _listed(events, lambda one: f"{_subject(one)}: {printable(one.cause)}", "\n")
        return self._message(SEVERITY_OK, _headline(events), body)

    def incident(self, problem: HealthProblem, *, is_open: bool) -> Notification:
        """Open or close an incident. NoLeader has one key, so that any leader can close it."""
        message = self.problems([problem]) if is_open else self.resolved([problem])
        key = (self._swarm_id, *key_of(NO_LEADER if problem.reason == "NoLeader" else problem))
        message.incident = "swarmpy-" + hashlib.sha256("/".join(key).encode()).hexdigest()[:32]
        return message

    def dropped(self, count: int, remaining: Iterable[HealthProblem]) -> Notification:
        """Tell a receiver that it has missed messages, and which problems remain."""
        title = f"{count} {'message was' if count == 1 else 'messages were'} not delivered"
        body = "No problem remains."
        if ordered := _ordered(remaining):
            body = "These problems remain; see swarmpy status:\n" + _listed(ordered, _subject, "\n")
        return self._message(SEVERITY_WARNING, title, f"{title}. {body}")

    def test(self, receiver: str) -> Notification:
        return self._message(SEVERITY_OK, "Test message", f"The receiver {receiver} works.")

    def _message(self, severity: Severity.ValueType, title: str, body: str) -> Notification:
        return Notification(
            severity=severity,
            title=f"SwarmPy: {title}",
            body=f"{body}\n\nSwarm {self._swarm_id}, {format_utc_time(self.now_ms)}",
            created_at_ms=self.now_ms,
        )


def _ordered(problems: Iterable[HealthProblem]) -> list[HealthProblem]:
    return sorted(
        problems,
        key=lambda item: (
            -item.severity,
            _CAUSES_FIRST.get(item.kind, 3),
            item.name,
            bool(item.caused_by),
            item.reason,
        ),
    )


def _severity(problem: HealthProblem) -> str:
    return "critical" if problem.severity == SEVERITY_CRITICAL else "warning"


def _subject(problem: HealthProblem) -> str:
    return printable(f"{problem.reason} {problem.kind} {problem.name}")


def _headline(problems: Sequence[HealthProblem]) -> str:
    first = re.sub(r"[^A-Za-z0-9 ._-]", "-", _subject(problems[0]))[:120]
    listed = {item.id for item in problems}
    others = sum(not (item.caused_by and item.caused_by in listed) for item in problems[1:])
    return f"{first} and {others} more" if others else first


def _details(problem: HealthProblem) -> str:
    text = f"{_subject(problem)} ({_severity(problem)}): {printable(problem.cause)}"
    return f"{text}\nRemedy: {printable(problem.remedy)}" if problem.remedy else text


def _listed(
    problems: Sequence[HealthProblem], describe: Callable[[HealthProblem], str], separator: str
) -> str:
    parts, size = list[str](), 0
    for problem in problems:
        part = describe(problem)[:BODY_MAX]
        size += len(part) + len(separator)
        if parts and size > BODY_MAX:
            parts.append(f"and {len(problems) - len(parts)} more; see swarmpy status")
            break
        parts.append(part)
    return separator.join(parts)
