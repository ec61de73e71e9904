"""Finds the object, the service and the stack that an event is about."""

from typing import Any, Final

from swarmpy.pb.objects_pb2 import Event, KubernetesObject, Service, Task
from swarmpy.store.view import View

SUBJECT_TABLES: Final = (
    "tasks", "services", "kubernetes_objects", "cron_jobs", "volumes", "routes", "load_balancers",
    "networks",
)  # fmt: skip
"""The tables of namespaced objects that have events."""


def subject_of(view: View, event: Event) -> Any:
    """Return the object that an event is about, or None. For a deleted task, return its service."""
    for table in SUBJECT_TABLES:
        if (row := view.table(table).find(event.object_id)) is not None:
            return row
    services = view.services.by("name", event.service_name)
    return next((row for row in services if row.created_at_ms <= event.created_at_ms), None)


def set_owners(view: View, event: Event) -> None:
    """Record in an event what its object belongs to, which is unknown once that is removed."""
    subject = subject_of(view, event)
    if isinstance(subject, Task):
        subject = view.services.find(subject.service_id)
    if isinstance(subject, Service):
        event.service_id = subject.id
        cron_job = view.cron_jobs.find(subject.cron_job_id)
        event.parent_name = subject.one_off.service_name if cron_job is None else cron_job.spec.name
    if subject is not None and not event.stack_id:
        event.stack_id = _stack_id_of(view, subject)
    if (stack := view.stacks.find(event.stack_id)) is not None:
        event.stack_name = stack.name


def _stack_id_of(view: View, subject: Any) -> str:
    if isinstance(subject, KubernetesObject):
        return next((stack.id for stack in view.stacks.by("name", subject.namespace)), "")
    return str(subject.stack_id)
