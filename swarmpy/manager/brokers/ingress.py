"""Collects the status of every node's ingress router."""

from __future__ import annotations

from swarmpy.core.routes.role import routes_http
from swarmpy.manager.brokers.fan_out import Gathering
from swarmpy.manager.context import Seat
from swarmpy.manager.dispatcher.session_registry import Roster
from swarmpy.pb.control_pb2 import GetIngressResponse, NodeIngress
from swarmpy.pb.dispatcher_pb2 import IngressAnswer, IngressQuestion, ManagerMessage
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN

PATIENCE_S = 3.0


class IngressBroker:
    """Queries the ingress routers. Calls may run concurrently."""

    def __init__(self, seat: Seat, roster: Roster) -> None:
        self._seat = seat
        self._gathering: Gathering[IngressAnswer] = Gathering(seat, roster, PATIENCE_S)

    async def run(self) -> GetIngressResponse:
        """Return the router reports of nodes that are not down, and list the unresponsive ones."""
        asked = [
            node.id
            for node in self._seat.store.view.nodes
            if routes_http(node) and node.status.state != NODE_STATE_DOWN
        ]
        answers = await self._gathering.ask(
            asked,
            lambda round_id, _node_id: ManagerMessage(ingress=IngressQuestion(id=round_id)),
        )
        return GetIngressResponse(
            nodes=[
                NodeIngress(node_id=node_id, report=answer.report)
                for node_id, answer in sorted(answers.items())
            ],
            silent_ids=[node_id for node_id in asked if node_id not in answers],
        )

    def reported(self, node_id: str, answer: IngressAnswer) -> None:
        """Accept a node's router report."""
        self._gathering.reported(node_id, answer.question_id, answer)
