"""The router of HTTP requests that a node may run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from swarmpy.core.routes.table import IngressTable
from swarmpy.pb.http_pb2 import IngressReport


class Ingress(Protocol):
    """Answers HTTP and HTTPS on this node as a table says."""

    async def start(self) -> None: ...

    async def install(self, table: IngressTable) -> Mapping[str, str]:
        """Have every request that begins from now on follow the table; those under way go on.

        Returns, once every worker follows it, "address:port" -> why for each that is not open.
        """

    async def answered(self) -> None:
        """Return once no request waits for the answer of a task that has left the table."""

    async def report(self) -> IngressReport:
        """Return how the tasks behind the routes do, and what was counted since the start."""

    async def close(self) -> None:
        """Take no more requests; finish those under way, 10 s at most."""
