"""The problems of a service whose requests get a 502 from the ingress, or many other 5xx."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from swarmpy.core.model.task import readiness_since_ms
from swarmpy.core.network.paths.broken import has_broken_path
from swarmpy.core.status.node import node_problems
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.service import ServiceState, ServiceStatus
from swarmpy.pb import http_pb2 as http
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING

SETTLE_MS: Final = 45_000
"""How long a failure from before a task became ready can remain in the stored error."""
_CAUSES: Final[Mapping[int, str]] = {
    http.GATEWAY_ERROR_REFUSED: "the ingress cannot connect to its tasks",
    http.GATEWAY_ERROR_DROPPED: "its tasks close the connection without an HTTP response",
    http.GATEWAY_ERROR_INVALID_RESPONSE: "its tasks send a response that is not valid HTTP",
}
_EXPLAINING: Final = frozenset({
    ServiceState.FAILING, ServiceState.NOT_READY, ServiceState.UPDATING, ServiceState.ROLLING_BACK,
})  # fmt: skip


def gateway_problems(status: ServiceStatus, now_ms: int) -> list[Problem]:
    """Return the problem, unless it has another cause. Anyone can send requests: not critical."""
    tasks, nodes = status.replicas.tasks, status.replicas.nodes
    cause, counts = _CAUSES.get(status.service.gateway_error), status.service.error_responses
    if not (cause or counts.errors) or not status.replicas.ready or status.state in _EXPLAINING:
        return []
    used = [nodes[key] for key in {task.node_id for task in tasks} if key in nodes]
    if (
        any(0 <= now_ms - readiness_since_ms(task) < SETTLE_MS for task in tasks)
        or any(one.severity == SEVERITY_CRITICAL for node in used for one in node_problems(node))
        or any(x.description.missing_addresses or has_broken_path(x.id, nodes) for x in used)
    ):
        return []
    if not cause:
        kind = "503 from its tasks" if counts.unavailable >= counts.errors else "a 5xx response"
        cause = f"about {counts.errors / counts.requests:.0%} of its requests get {kind}"
        remedy = f"see swarmpy service logs {status.service.spec.name}, and the services behind it"
        return [Problem(SEVERITY_WARNING, "ErrorResponses", cause, remedy)]
    remedy = "route to a port that serves HTTP without TLS (HTTP/2 needs protocol: h2c), and see: "
    remedy += f"swarmpy service logs {status.service.spec.name}"
    return [Problem(SEVERITY_WARNING, "BadGateway", f"every request gets 502: {cause}", remedy)]
