"""What a manager contributes to monitoring: metrics, scrape targets and access decisions.

All of it comes from the manager's own replica, so that it is available without a leader.
"""

from collections import Counter
from collections.abc import Iterable
from itertools import chain
from typing import Any, Final

from prometheus_client.core import Metric

from swarmpy.core.auth.audit import printable
from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.events import node_name
from swarmpy.errors import PermissionDenied, Unavailable
from swarmpy.manager.auth.credential_check import require_valid
from swarmpy.manager.auth.permission import require_node
from swarmpy.manager.auth.rbac import Subject, user_of
from swarmpy.manager.auth.service_accounts import account_with_id
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.health.metrics import RestartCounter, cluster_metrics, raft_metrics
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditEntry
from swarmpy.pb.monitoring_pb2 import AuthorizeScrapeRequest, AuthorizeScrapeResponse
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NodeRole
from swarmpy.rpc.peer import Peer, PeerCertificate
from swarmpy.store.view import View

READ_METRICS: Final = AccessQuestion(verb="get", resource="nodes/metrics")
"""The permission that a kubelet requires for its metrics."""


class ManagerExporter:
    """Call its methods on the store's event loop."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._restarts = RestartCounter()

    def metrics(self) -> Iterable[Metric]:
        """Capture the current state. The result is computed lazily, so iterate it in a thread.

        Finish iterating one result before requesting the next.
        """
        ctx = self._ctx
        raft = raft_metrics(ctx.consensus, ctx.store.index)
        if not ctx.is_leader:
            return raft
        return chain(raft, cluster_metrics(take_snapshot(ctx), self._restarts))

    def targets(self) -> list[dict[str, Any]]:
        """Return the scrape targets. Raises Unavailable before the state is loaded."""
        return scrape_targets(list(self._loaded_view().nodes))

    def authorize(self, credential: PeerCertificate, source: str) -> None:
        """Check that a verified credential may read metrics, and audit a denial.

        Raises:
            PermissionDenied: it is revoked, or its account lacks READ_METRICS.
            Unavailable: this manager has not loaded the state yet.
        """
        view = self._loaded_view()
        account = account_with_id(view, credential.account_id)
        try:
            require_valid(view, credential)
            Subject(credential.account_id).rights(view).require([READ_METRICS])
        except PermissionDenied as error:
            deleted = f"deleted account {printable(credential.account_id)}"
            entry = AuditEntry(
                api="metrics",
                user=deleted if account is None else user_of(view, account),
                credential=printable(credential.serial),
                source=printable(source),
                verb=READ_METRICS.verb,
                objects=[READ_METRICS.resource],
                outcome=AUDIT_OUTCOME_DENIED,
                error=printable(error.message),
            )
            self._ctx.record_audit(entry)
            raise

    async def authorize_scrape(
        self, peer: Peer, request: AuthorizeScrapeRequest
    ) -> AuthorizeScrapeResponse:
        """Serve `authorize` to a node that has no replica."""
        require_node(self._loaded_view(), peer)
        self.authorize(PeerCertificate.decode(request.credential), request.source)
        return AuthorizeScrapeResponse()

    def _loaded_view(self) -> View:
        view = self._ctx.store.view
        if not len(view.clusters):
            raise Unavailable("this manager has not loaded the swarm's state yet")
        return view


def scrape_targets(nodes: list[Node]) -> list[dict[str, Any]]:
    """Return a target group for each node with a TLS metrics port, also if the node is down.

    Source: https://prometheus.io/docs/prometheus/latest/http_sd/
    """
    uses = Counter(node_name(node, node.id) for node in nodes)
    groups = []
    for node in nodes:
        if address := node.description.metrics_address:
            name = node_name(node, node.id)
            labels = {
                "instance": name if uses[name] == 1 else f"{name}-{node.id}",
                "__meta_swarmpy_node_id": node.id,
                "__meta_swarmpy_node_role": enum_value_name(NodeRole.DESCRIPTOR, node.role),
            }
            groups.append({"targets": [address], "labels": labels})
    return groups
