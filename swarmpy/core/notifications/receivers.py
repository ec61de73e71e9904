"""Validates receivers, and applies their filters."""

from copy import copy
from typing import Final
from urllib.parse import urlsplit

from swarmpy.core.validation.errors import NAME, ErrorList
from swarmpy.errors import InvalidInput
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, HealthProblem
from swarmpy.pb.notifications_pb2 import AddReceiverRequest, Receiver, ReceiverState

RECEIVERS_MAX: Final = 16
NAMESPACES_MAX: Final = 100
URL_MAX: Final = 4096

INCIDENT_SERVICES: Final = frozenset({
    "FireHydrant", "GoAlert", "ilert", "incident.io", "Jira", "Opsgenie", "OpsiMate", "Pager Duty",
    "PagerTree", "SIGNL4", "Splunk On-Call", "Squadcast",
})  # fmt: skip
"""Apprise's names of the services that open and close an incident by its key."""


def require_receiver_name(name: str) -> None:
    """Raise InvalidInput for an invalid name. It is not quoted, because it may be the URL."""
    if not NAME.fullmatch(name):
        raise InvalidInput(
            "invalid receiver name: expected a letter or digit, then up to 62 letters, digits, "
            "'_', '.' or '-'",
            remedy="give a name such as ops; it comes before the URL",
        )


def validate_receiver(request: AddReceiverRequest) -> None:
    """Raise InvalidInput if a receiver cannot be stored. No message quotes the URL."""
    require_receiver_name(request.receiver)
    errors, url = ErrorList(), request.url
    if not (0 < len(url) <= URL_MAX and url.isprintable()):
        expected = f"one line of at most {URL_MAX} characters"
        errors.add("url", "is malformed" if url else "is empty", expected, "give one URL")
    elif request.heartbeat and not _is_http_url(url):
        remedy = "give the ping URL of your monitoring service"
        errors.add("url", "is not valid for a heartbeat", "an http:// or https:// URL", remedy)
    if request.stop_on_problems and not request.heartbeat:
        errors.add("stop_on_problems", "is set", "it only for a heartbeat", "add --heartbeat")
    if not 0 <= request.severity <= SEVERITY_CRITICAL:
        errors.add("severity", f"is {request.severity}", "warning or critical", "correct it")
    if (count := len(request.namespaces)) > NAMESPACES_MAX:
        expected = f"at most {NAMESPACES_MAX}"
        errors.add("namespaces", f"has {count} names", expected, "name none to cover all")
    for namespace in request.namespaces[:NAMESPACES_MAX]:
        errors.check_name("namespace", namespace)
    errors.raise_any()


def _is_http_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def without_url(receiver: Receiver) -> Receiver:
    shown = copy(receiver)
    shown.ClearField("url")
    return shown


def keeps_incidents(receiver: Receiver) -> bool:
    return receiver.service in INCIDENT_SERVICES


def all_states(receiver: Receiver) -> dict[int, ReceiverState]:
    """Return the states of the recipients that have their own, and under 0 that of all others."""
    return {0: receiver.state, **dict(sorted(receiver.state.recipients.items()))}


def failure_of(receiver: Receiver) -> str:
    errors = ((n, state.error) for n, state in all_states(receiver).items() if state.error)
    return "; ".join(f"recipient {n}: {error}" if n else error for n, error in errors)


def has_same_filter(one: Receiver, other: Receiver) -> bool:
    return (
        one.heartbeat == other.heartbeat
        and one.severity == other.severity
        and one.namespaces == other.namespaces
    )


def matches(receiver: Receiver, problem: HealthProblem) -> bool:
    """Return whether a problem passes a receiver's filter. Its own failure never does."""
    return (
        problem.severity >= receiver.severity
        and (not receiver.namespaces or problem.namespace in receiver.namespaces)
        and (problem.kind, problem.id) != ("receiver", receiver.id)
    )
