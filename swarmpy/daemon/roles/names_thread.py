"""The node's name server on a thread of its own: no control loop's thinking delays an answer."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from swarmpy.core.dns.zone import Book
from swarmpy.daemon.roles.threads import SideLoop
from swarmpy.dataplane.dns import DnsServer


class NamesThread:
    """Implements `seams.NameServer` at home. `run` in the parent's TaskGroup."""

    def __init__(self, server: DnsServer) -> None:
        self._server = server
        self._side = SideLoop("names")
        self._runs = asyncio.Event()
        self._asking = asyncio.Lock()
        """Held while something runs on the thread, which must not end before."""

    async def run(self) -> None:
        """Answer until cancelled."""
        async with self._side.running():
            self._runs.set()
            try:
                await self._side.run(self._server.run())
            finally:
                self._runs.clear()
                async with self._asking:
                    pass

    # --- seams.NameServer

    def install(self, book: Book) -> None:
        self._server.install(book)

    async def serve(self, network_id: str, address: str) -> str:
        if self._server.serves(network_id, address):
            return ""
        async with self._asking:
            if not self._runs.is_set():
                return "the name server does not run"
            return await self._side.run(self._server.serve(network_id, address))

    async def keep(self, network_ids: Collection[str]) -> None:
        if self._server.serves_only(network_ids):
            return
        async with self._asking:
            if self._runs.is_set():
                await self._side.run(self._server.keep(network_ids))
