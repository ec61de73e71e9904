"""State and background tasks that exist only while this manager is the leader.

A new leader rebuilds all of it from the store and from agent reports, so nothing is handed over.
"""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager

from swarmpy.manager.auth.join import ExpiredTokens
from swarmpy.manager.brokers.connectivity import ProbeBroker
from swarmpy.manager.brokers.exec import ExecBroker
from swarmpy.manager.brokers.ingress import IngressBroker
from swarmpy.manager.brokers.logs import LogBroker
from swarmpy.manager.brokers.stats import Measuring
from swarmpy.manager.cancel_scope import Leashes
from swarmpy.manager.certs.acme_certificates import AcmeCertificates
from swarmpy.manager.certs.ca_rotation import CaRotationDuty
from swarmpy.manager.certs.host_certificates import HostCertificates
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.autoscaler import Autoscaler
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.manager.controllers.gossip_keys import GossipKeyDuty
from swarmpy.manager.controllers.outdated_files import OutdatedFiles
from swarmpy.manager.controllers.quorum import QuorumDuty
from swarmpy.manager.controllers.registry import ORCHESTRATION_LOOPS, PLACEMENT_LOOPS
from swarmpy.manager.dispatcher.liveness import Liveness
from swarmpy.manager.dispatcher.session_registry import Roster
from swarmpy.manager.dispatcher.statuses import Statuses
from swarmpy.task_group import TaskGroup

LOOPS: tuple[type[ControlLoop], ...] = (*PLACEMENT_LOOPS, *ORCHESTRATION_LOOPS, ExpiredTokens)


class Lead:
    """The sessions, brokers and background tasks of one leadership term."""

    def __init__(self, seat: Seat, loops: tuple[type[ControlLoop], ...] = LOOPS) -> None:
        self._seat = seat
        self._loops = loops
        self._leashes = Leashes()
        self.roster = Roster(seat)
        self.statuses = Statuses(seat)
        self.liveness = Liveness(seat, self.roster)
        self.logs = LogBroker(seat, self.roster)
        self.execs = ExecBroker(seat, self.roster)
        self.probes = ProbeBroker(seat, self.roster)
        self.measuring = Measuring(seat, self.roster)
        self.autoscaler = Autoscaler(seat, self.measuring)
        self.ingress = IngressBroker(seat, self.roster)

    def held(self) -> AbstractAsyncContextManager[None]:
        """Return a scope that aborts its block with NotLeader when leadership ends."""
        return self._leashes.held()

    async def run(self) -> None:
        """Run every background task until cancelled. If one fails, all are cancelled."""
        seat = self._seat
        async with TaskGroup() as duties:
            for loop in self._loops:
                control_loop = loop(seat.store, seat.clock, seat.ids)
                duties.create_task(control_loop.run(), name=loop.__name__)
            duties.create_task(self.roster.run(), name="sessions")
            duties.create_task(self.statuses.run(), name="statuses")
            duties.create_task(self.liveness.run(), name="liveness")
            duties.create_task(QuorumDuty(seat).run(), name="quorum")
            duties.create_task(GossipKeyDuty(seat).run(), name="gossip keys")
            duties.create_task(CaRotationDuty(seat).run(), name="ca rotation")
            duties.create_task(self.autoscaler.run(), name="autoscaler")
            duties.create_task(OutdatedFiles(seat).run(), name="outdated files")
            duties.create_task(HostCertificates(seat).run(), name="host certificates")
            duties.create_task(AcmeCertificates(seat).run(), name="acme certificates")

    def end(self) -> None:
        """Abort every stream that depends on this leadership term."""
        self._leashes.pull(self._seat.not_leader())
