"""Builds the events that say who deployed what. They outlast the revisions in a history."""

from collections.abc import Sequence
from typing import Final

from swarmpy.core.container.images import images_of
from swarmpy.core.model import events
from swarmpy.core.model.events import RecordEvent
from swarmpy.pb.objects_pb2 import Service, Stack, StackRevision

SERVICES_MAX: Final = 10
COMMIT_CHARS: Final = 12
MESSAGE_MAX_CHARS: Final = 1000


def stack_deployed(
    stack: Stack, revision: StackRevision, changed: Sequence[Service]
) -> RecordEvent:
    """Return the event for a new revision, which creates or updates the services `changed`."""
    parts = [_heading(revision.number, revision.deployed_by, revision.reason)]
    if commit := revision.origin.commit[:COMMIT_CHARS]:
        uncommitted = " with uncommitted changes" if revision.origin.has_changes else ""
        parts.append(f"commit {commit}{uncommitted}")
    if changed:
        names = [f"{one.spec.name} ({_images(one)})" for one in changed[:SERVICES_MAX]]
        more = f" and {len(changed) - SERVICES_MAX} more" if len(changed) > SERVICES_MAX else ""
        parts.append(f"changed {', '.join(names)}{more}")
    return events.stack_event(stack, events.STACK_DEPLOYED, "; ".join(parts)[:MESSAGE_MAX_CHARS])


def service_updated(service: Service, user: str, reason: str) -> RecordEvent:
    """Return the event for a service's new revision that no deployment of a stack has made."""
    message = f"{_heading(service.revision, user, reason)}; image {_images(service)}"
    return events.service_event(service, events.SERVICE_UPDATED, message[:MESSAGE_MAX_CHARS])


def _heading(number: int, user: str, reason: str) -> str:
    author = f" by {user}" if user else ""
    return f"revision {number}{author}: {reason}" if reason else f"revision {number}{author}"


def _images(service: Service) -> str:
    return ", ".join(images_of(service.spec.task))
