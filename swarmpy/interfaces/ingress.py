"""The interface to a node's HTTP ingress router."""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from swarmpy.core.routes.table import IngressTable
from swarmpy.pb.access_log_pb2 import NodeAccessLog, NodeAccessLogRequest
from swarmpy.pb.http_pb2 import IngressReport, TaskTraffic


class Ingress(Protocol):
    """Serves HTTP and HTTPS on this node according to an ingress table."""

    @property
    def port_numbers(self) -> Sequence[int]:
        """The configured ports."""

    async def start(self, excluded: Collection[int] = ()) -> None:
        """Start the router. It does not open the `excluded` ports."""

    async def install(self, table: IngressTable) -> Mapping[str, str]:
        """Route new requests by this table. Requests in flight are not affected.

        Returns once every worker uses the table, with an error message by "address:port" for each
        listener that could not be opened.
        """

    def draining(self) -> Sequence[TaskTraffic]:
        """Return the requests and streams to tasks that were removed from the table."""

    async def report(self) -> IngressReport:
        """Return the health of the backends, and the counters since the router started."""

    async def read_log(self, request: NodeAccessLogRequest) -> NodeAccessLog:
        """Query the access log, and start or renew the request's trace. It works before `start`."""

    async def close(self) -> None:
        """Stop accepting requests, and give those in flight up to 10 s to finish."""


class DashboardRelay(Protocol):
    """Relays the router's plain connections for the dashboard to a manager, over mutual TLS."""

    async def listen(self, manager_port: int) -> tuple[str, int]:
        """Return the loopback address and port to connect to. Raises OSError."""

    def close(self) -> None:
        """Stop listening and end all connections. `listen` may be called again."""
