"""Authorizes requests on the TLS metrics port: from the local replica, or through a manager."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

from swarmpy.errors import NotFound, PermissionDenied, SwarmPyError, Unavailable
from swarmpy.interfaces import Transport
from swarmpy.pb.monitoring_pb2 import AuthorizeScrapeRequest
from swarmpy.pb.monitoring_pb2_grpc import MonitoringStub
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.rpc.peer import PeerCertificate

if TYPE_CHECKING:
    from swarmpy.manager.health.exporter import ManagerExporter

CALL_TIMEOUT_S: Final = 2.0
"""Short, so that a scrape survives a manager that has just lost power."""


class ScrapeAccess:
    """Call its methods on the main loop. No decision is cached, so a revocation applies at once."""

    def __init__(
        self,
        local: Callable[[], ManagerExporter | None],
        managers: Callable[[], Sequence[str]],
        transport: Transport,
    ) -> None:
        self._local = local
        self._managers = managers
        self._transport = transport
        self._preferred = ""
        """The manager that responded last."""

    async def authorize(self, credential: PeerCertificate, source: str) -> None:
        """Raise PermissionDenied, or Unavailable if no manager can decide."""
        if (local := self._local()) is not None:
            try:
                return local.authorize(credential, source)
            except Unavailable:
                pass  # another manager may have loaded the state
        request = AuthorizeScrapeRequest(credential=credential.encode(), source=source)
        for address in sorted(self._managers(), key=lambda one: one != self._preferred):
            try:
                await self._call(address, request)
            except PermissionDenied:
                self._preferred = address
                raise
            except SwarmPyError:  # it is down or locked
                continue
            self._preferred = address
            return None
        raise Unavailable(
            "no manager is available to authorize this request",
            remedy="start or unlock a manager",
        )

    async def targets(self) -> list[dict[str, Any]]:
        """Return the scrape targets. Raises NotFound on a worker, and Unavailable."""
        if (local := self._local()) is None:
            raise NotFound(
                "only an unlocked manager serves service discovery",
                remedy="use a manager's address",
            )
        return local.targets()

    async def _call(self, address: str, request: AuthorizeScrapeRequest) -> None:
        channel = self._transport.channel(address)
        try:
            with convert_grpc_errors():
                await MonitoringStub(channel).AuthorizeScrape(request, timeout=CALL_TIMEOUT_S)
        finally:
            await channel.close(None)
