"""Evaluates the services in a view of the store with core/status/."""

from functools import partial

from swarmpy.core.model.service import is_one_off
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.status.service import ServiceLookup, ServiceStatus, service_status
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View


def service_lookup(view: View) -> ServiceLookup:
    """Return a lookup that counts each service once. It is valid until the view changes."""
    nodes, counted = view.nodes.by_id(), dict[str, Replicas]()

    def replicas_of(service: Service) -> Replicas:
        if service.id not in counted:
            counted[service.id] = Replicas(service, view.tasks.by("service_id", service.id), nodes)
        return counted[service.id]

    def find(name: str) -> Service | None:
        return next(iter(view.services.by("name", name)), None)

    return ServiceLookup(find, replicas_of, partial(verdict_of, view))


def service_statuses(view: View, now_ms: int) -> list[ServiceStatus]:
    """Return the status of each service that is not being removed, except one-off tasks."""
    lookup = service_lookup(view)
    rows = (row for row in view.services if not (row.removing or is_one_off(row)))
    return [service_status(row, lookup, now_ms) for row in rows]
