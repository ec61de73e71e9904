"""Runs connectivity checks: every node probes the others, and the leader collects the results.

ExplainNetwork ──ProbeRequest──> every session ──> agent ──> its gossip process
    response <── all reports, or those that arrived before the timeout <── ProbeReport
"""

from collections.abc import Iterable, Mapping, Sequence

from swarmpy.manager.brokers.fan_out import FanOut
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.pb.control_pb2 import ExplainNetworkResponse
from swarmpy.pb.dispatcher_pb2 import ManagerMessage, ProbeReport, ProbeRequest, ProbeTarget

TIMEOUT_S = 6.0
"""Twice the timeout of one probe."""


class ConnectivityBroker:
    """Runs connectivity checks, any number of them concurrently."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._fan_out: FanOut[ProbeReport] = FanOut(ctx, sessions, TIMEOUT_S)

    async def run(
        self, targets: Mapping[str, Iterable[ProbeTarget]], limited_ids: Sequence[str] = ()
    ) -> ExplainNetworkResponse:
        """Have each node probe its gossip peers and its own `targets`.

        Nodes that are not connected or do not report are listed in `silent_ids`. `limited_ids` are
        the services whose ingress traffic a network policy restricts.
        """
        reports = await self._fan_out.gather(
            targets,
            lambda round_id, node_id: ManagerMessage(
                probe=ProbeRequest(id=round_id, targets=targets[node_id], limited_ids=limited_ids)
            ),
        )
        probes = [
            probe
            for node_id, report in reports.items()
            for probe in report.probes
            if probe.from_id == node_id
        ]
        unresponsive = sorted(targets.keys() - set(reports))
        return ExplainNetworkResponse(probes=probes, silent_ids=unresponsive)

    def on_report(self, node_id: str, report: ProbeReport) -> None:
        """Accept a node's probe results."""
        self._fan_out.on_report(node_id, report.request_id, report)
