"""Lets every node probe all others, and gathers what they found.

ExplainNetwork ──ProbeRequest──> every session ──> agent ──> its gossip
      answer <── all reports, or what is there after some seconds <── ProbeReport
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from swarmpy.manager.brokers.fan_out import Gathering
from swarmpy.manager.context import Seat
from swarmpy.manager.dispatcher.session_registry import Roster
from swarmpy.pb.control_pb2 import ExplainNetworkResponse
from swarmpy.pb.dispatcher_pb2 import ManagerMessage, ProbeReport, ProbeRequest, ProbeTarget

PATIENCE_S = 6.0
"""Twice what one probe may take."""


class ProbeBroker:
    """Any number of rounds at once."""

    def __init__(self, seat: Seat, roster: Roster) -> None:
        self._gathering: Gathering[ProbeReport] = Gathering(seat, roster, PATIENCE_S)

    async def run(
        self, targets: Mapping[str, Iterable[ProbeTarget]], limited_ids: Sequence[str] = ()
    ) -> ExplainNetworkResponse:
        """Ask these nodes, each for what it must reach besides its neighbours' gossip. Those that
        are not connected or do not report are named. `limited_ids`: `core.policy.limited`.
        """
        reports = await self._gathering.ask(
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
        silent = sorted(targets.keys() - set(reports))
        return ExplainNetworkResponse(probes=probes, silent_ids=silent)

    def reported(self, node_id: str, report: ProbeReport) -> None:
        """Take in what a node found."""
        self._gathering.reported(node_id, report.request_id, report)
