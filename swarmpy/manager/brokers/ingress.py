"""Collects the status of every node's ingress router."""

from swarmpy.core.routes.role import is_ingress_node
from swarmpy.manager.brokers.fan_out import FanOut
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.pb.control_pb2 import GetIngressResponse, NodeIngress
from swarmpy.pb.dispatcher_pb2 import IngressAnswer, IngressQuestion, ManagerMessage
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN

TIMEOUT_S = 3.0


class IngressBroker:
    """Queries the ingress routers. Calls may run concurrently."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._fan_out: FanOut[IngressAnswer] = FanOut(ctx, sessions, TIMEOUT_S)

    async def run(self, *, services_only: bool = False) -> GetIngressResponse:
        """Return the router reports of nodes that are not down, and list the unresponsive ones."""
        node_ids = [
            node.id
            for node in self._ctx.store.view.nodes
            if is_ingress_node(node) and node.status.state != NODE_STATE_DOWN
        ]
        replies = await self._fan_out.gather(
            node_ids,
            lambda round_id, _node_id: ManagerMessage(
                ingress=IngressQuestion(id=round_id, services_only=services_only)
            ),
        )
        return GetIngressResponse(
            nodes=[
                NodeIngress(node_id=node_id, report=reply.report)
                for node_id, reply in sorted(replies.items())
            ],
            silent_ids=[node_id for node_id in node_ids if node_id not in replies],
        )

    def on_report(self, node_id: str, reply: IngressAnswer) -> None:
        """Accept a node's router report."""
        self._fan_out.on_report(node_id, reply.question_id, reply)
