"""The problems of a service that hangs, gets many 5xx, or is not seen by its proxy."""

from collections.abc import Mapping
from typing import Final

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.service import is_job, is_one_off
from swarmpy.core.model.task import is_serving, readiness_since_ms
from swarmpy.core.network.paths.broken import has_broken_path
from swarmpy.core.routes.other_proxies.own_proxy import site_kind, watches
from swarmpy.core.status.node import node_problems
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.service import ServiceState, ServiceStatus
from swarmpy.manager.health.error_origin import revision_of_hang, way_out
from swarmpy.pb import http_pb2 as http
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.store.view import View

SETTLE_MS: Final = 45_000
"""How long a failure from before a task became ready can remain in the stored error."""
_CAUSES: Final[Mapping[int, str]] = {
    http.GATEWAY_ERROR_REFUSED: "the ingress cannot connect to its tasks",
    http.GATEWAY_ERROR_DROPPED: "its tasks close the connection without an HTTP response",
    http.GATEWAY_ERROR_INVALID_RESPONSE: "its tasks send a response that is not valid HTTP",
}
_EXPLAINING: Final = frozenset({
    ServiceState.FAILING, ServiceState.NOT_READY, ServiceState.UPDATING, ServiceState.ROLLING_BACK,
    ServiceState.UNHEALTHY,
})  # fmt: skip


def gateway_problems(status: ServiceStatus, now_ms: int) -> list[Problem]:
    """Return the problem, unless it has another cause. Anyone can send requests: not critical."""
    cause = _CAUSES.get(status.service.gateway_error)
    counts = status.service.error_responses
    if not (cause or counts.errors) or _is_unreachable(status):
        return []
    # A slow update explains a few 502s, but not lasting error responses.
    is_slow_update = not cause and status.state == ServiceState.UPDATING
    is_attributed = not cause and counts.spec_version == status.service.spec_version
    since_ms = now_ms if is_attributed else now_ms - SETTLE_MS
    if _is_unsettled(status, since_ms, now_ms) and not is_slow_update:
        return []
    if not cause:
        kind = "503 from its tasks" if counts.unavailable >= counts.errors else "a 5xx response"
        cause = f"about {counts.errors / counts.requests:.0%} of its requests get {kind}"
        remedy = f"see swarmpy service logs {status.service.spec.name}, and the services behind it"
        if counts.stack_revision:
            cause += f", since the deployment of revision {counts.stack_revision}"
        return [Problem(SEVERITY_WARNING, "ErrorResponses", cause, remedy)]
    remedy = "check the route's port and its protocol (http, https or h2c), and any backend_tls; "
    remedy += f"then see: swarmpy service logs {status.service.spec.name}"
    return [Problem(SEVERITY_WARNING, "BadGateway", f"every request gets 502: {cause}", remedy)]


def not_answering_problems(status: ServiceStatus, view: View) -> list[Problem]:
    """Return the problem of a service that hangs, unless another one has a more exact cause."""
    service = status.service
    if not service.unanswered_since_ms or service.gateway_error:
        return []
    if status.state == ServiceState.UNHEALTHY or _is_unreachable(status):
        return []
    name, since = service.spec.name, format_utc_time(service.unanswered_since_ms)
    cause = f"its tasks have answered no request of the ingress since {since}"
    remedy = f"see swarmpy service logs {name}"
    if needed := [one.service for one in service.spec.depends_on]:
        remedy += f", and check the services that it needs ({', '.join(needed)})"
    if revision := revision_of_hang(view, service):
        cause += f", soon after the deployment of revision {revision}"
    if undo := way_out(view, service, revision):
        remedy += f"; {undo}"
    else:
        remedy += f"; if it hangs although all that it needs works: swarmpy service restart {name}"
    return [Problem(SEVERITY_WARNING, "NotAnswering", cause, remedy)]


def is_version_at_fault(status: ServiceStatus, since_ms: int, now_ms: int) -> bool:
    """Return whether the errors since a time come from the current version, and nothing else."""
    if status.replicas.has_outdated:
        return False
    return not (_is_unreachable(status) or _is_unsettled(status, since_ms, now_ms))


def _is_unsettled(status: ServiceStatus, since_ms: int, now_ms: int) -> bool:
    """Return whether tasks are failing or being replaced, or have been since a time."""
    changes_ms = map(readiness_since_ms, status.replicas.tasks)
    return status.state in _EXPLAINING or any(since_ms < at_ms <= now_ms for at_ms in changes_ms)


def _is_unreachable(status: ServiceStatus) -> bool:
    """Return whether no task is ready, or the node of a task has a fault that fails requests."""
    nodes = status.replicas.nodes
    for node_id in {task.node_id for task in status.replicas.tasks} & nodes.keys():
        node = nodes[node_id]
        if any(one.severity == SEVERITY_CRITICAL for one in node_problems(node)):
            return True
        if node.description.missing_addresses or has_broken_path(node_id, nodes):
            return True
    return not status.replicas.ready


def own_proxy_problems(status: ServiceStatus, view: View) -> list[Problem]:
    """Return the problem of a site that runs on none of the nodes of its proxies."""
    site = status.service
    if not (kind := site_kind(site)) or is_job(site) or is_one_off(site):
        return []
    proxies = (row for row in view.services.by("has_bind_mount", "yes") if watches(row, site))
    seen = {
        x.node_id for row in proxies for x in view.tasks.by("service_id", row.id) if is_serving(x)
    }
    used = {task.node_id for task in status.replicas.tasks if is_serving(task)}
    if not (seen and used) or seen & used:
        return []
    cause = f"it gets no requests: {kind} runs on another node, and sees only the containers there"
    remedy = "replace the proxy with the built-in ingress, which reads Traefik's labels; "
    remedy += "or constrain both to one node"
    return [Problem(SEVERITY_WARNING, "ProxyOnOtherNode", cause, remedy)]
