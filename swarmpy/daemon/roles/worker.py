"""The local socket of a worker, which directs the CLI to the managers."""

import asyncio
from pathlib import Path

import grpc

from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.roles.locked import NotLocked, refuse_control, serve_lock
from swarmpy.errors import WrongState, lost_managers_hint
from swarmpy.rpc.grpc_transport import serve_local

STOP_GRACE_S = 0.5


class WorkerRole:
    """Serves the local socket, and rejects control API calls with the managers' addresses."""

    def __init__(self, socket_path: Path, known: KnownManagers, status: NodeStatus) -> None:
        self._socket_path = socket_path
        self._known = known
        self._status = status

    async def run(self) -> None:
        """Serve until cancelled."""
        server = await serve_local(self._socket_path, self._register)
        try:
            await asyncio.Event().wait()
        finally:
            await server.stop(STOP_GRACE_S)

    def _register(self, server: grpc.aio.Server) -> None:
        refuse_control(server, self._refusal)
        serve_lock(server, NotLocked(), self._status)

    def _refusal(self) -> WrongState:
        managers = ", ".join(address.rpartition(":")[0] for address in self._known.api_addresses())
        remedy = f"run the command on a manager ({managers or 'none is known'})"
        if not self._status.has_leader:
            remedy += f"; no leader responds now; {lost_managers_hint(on_manager=False)}"
        return WrongState("this node is a worker and cannot manage the swarm", remedy=remedy)
