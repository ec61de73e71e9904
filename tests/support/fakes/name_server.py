"""A fake DNS server that records its configuration and serves no queries."""

from collections.abc import Collection

from swarmpy.core.dns.zone import DOMAIN, Zone
from swarmpy.interfaces import PidLookup


class FakeNameServer:
    """Implements `interfaces.NameServer` for one node."""

    def __init__(self) -> None:
        self.domain = DOMAIN
        self.books: list[Zone] = []
        """Every zone installed, oldest first."""
        self.served: dict[str, str] = {}
        """Network id -> address."""
        self.refused: dict[str, str] = {}
        """Network id -> reason why it cannot be served. Set by tests."""

    def install(self, book: Zone, pid_of: PidLookup | None = None) -> None:
        del pid_of
        self.books.append(book)

    async def serve(self, network_id: str, address: str) -> str:
        if network_id not in self.refused:
            self.served[network_id] = address
        return self.refused.get(network_id, "")

    async def keep(self, network_ids: Collection[str]) -> None:
        self.served = {key: address for key, address in self.served.items() if key in network_ids}
