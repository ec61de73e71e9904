"""Loads the code for leases only in a swarm that has one."""

from collections.abc import Callable, Iterator
from functools import cached_property
from typing import TYPE_CHECKING

from swarmpy.core.storage.leases.terms import concerns_leases
from swarmpy.manager.auth.credential_check import require_valid
from swarmpy.manager.auth.permission import require_node
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.duplicates import require_address
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.pb.leases_pb2 import SyncLeasesRequest, SyncLeasesResponse
from swarmpy.rpc.peer import Peer

if TYPE_CHECKING:
    from swarmpy.manager.storage.leases.renewals import Renewals


class LeaderLeases:
    """The leases during one leadership term."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._sessions = sessions

    @cached_property
    def renewals(self) -> Renewals:
        from swarmpy.manager.storage.leases.renewals import Renewals  # noqa: PLC0415

        return Renewals(self._ctx)

    async def run(self) -> None:
        await run_keyed_jobs(self._ctx.store, "volumes", self._jobs, "leases")

    def _jobs(self) -> Iterator[KeyedJob]:
        if any(map(concerns_leases, self._ctx.store.view.volumes)):
            yield "keeper", self._keep

    async def _keep(self) -> None:
        from swarmpy.manager.storage.leases.keeper import LeaseKeeper  # noqa: PLC0415

        await LeaseKeeper(self._ctx, self._sessions, self.renewals).run()


class LeaseHandler:
    def __init__(self, ctx: ManagerContext, leases: Callable[[], LeaderLeases]) -> None:
        """`leases` raises NotLeader on other managers."""
        self._ctx = ctx
        self._leases = leases

    async def sync_leases(self, peer: Peer, request: SyncLeasesRequest) -> SyncLeasesResponse:
        leases = self._leases()
        require_address(require_node(self._ctx.store.view, peer), request.address)
        require_valid(self._ctx.store.view, peer.certificate)
        await leases.renewals.record(peer.node_id, request)
        handovers = []
        if request.stop.volume_ids:
            from swarmpy.manager.storage.leases.handover import hand_over  # noqa: PLC0415

            handovers = await hand_over(self._ctx, peer.node_id, request.stop)
        view = await self._ctx.read()
        if self._leases() is not leases:  # the next term would not know of this renewal
            raise self._ctx.not_leader()
        require_address(require_node(view, peer), request.address)
        response = leases.renewals.respond(view, peer.node_id, request)
        response.handovers.extend(handovers)
        return response
