"""The problems of a service that gets 502 or many other 5xx, or that its proxy cannot see."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from swarmpy.core.model.service import is_job, is_one_off
from swarmpy.core.model.task import is_serving, readiness_since_ms
from swarmpy.core.network.paths.broken import has_broken_path
from swarmpy.core.routes.own_proxy import site_kind, watches
from swarmpy.core.status.node import node_problems
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.service import ServiceState, ServiceStatus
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
    tasks, nodes = status.replicas.tasks, status.replicas.nodes
    cause, counts = _CAUSES.get(status.service.gateway_error), status.service.error_responses
    if not (cause or counts.errors) or not status.replicas.ready:
        return []
    is_settling = any(0 <= now_ms - readiness_since_ms(task) < SETTLE_MS for task in tasks)
    # A slow update explains a few 502s, but not lasting error responses.
    is_slow_update = not cause and status.state == ServiceState.UPDATING
    if (is_settling or status.state in _EXPLAINING) and not is_slow_update:
        return []
    used = [nodes[key] for key in {task.node_id for task in tasks} if key in nodes]
    if any(
        one.severity == SEVERITY_CRITICAL for node in used for one in node_problems(node)
    ) or any(x.description.missing_addresses or has_broken_path(x.id, nodes) for x in used):
        return []
    if not cause:
        kind = "503 from its tasks" if counts.unavailable >= counts.errors else "a 5xx response"
        cause = f"about {counts.errors / counts.requests:.0%} of its requests get {kind}"
        remedy = f"see swarmpy service logs {status.service.spec.name}, and the services behind it"
        return [Problem(SEVERITY_WARNING, "ErrorResponses", cause, remedy)]
    remedy = "route to a port that serves HTTP without TLS (HTTP/2 needs protocol: h2c), and see: "
    remedy += f"swarmpy service logs {status.service.spec.name}"
    return [Problem(SEVERITY_WARNING, "BadGateway", f"every request gets 502: {cause}", remedy)]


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
