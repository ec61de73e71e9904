"""A fake ingress router that resolves requests from its table, without sockets."""

import asyncio
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise

from swarmpy.core.routes.matcher import Matcher, compile_rules
from swarmpy.core.routes.table import IngressTable
from swarmpy.core.routes.url import normalize_host, target_path
from swarmpy.pb.access_log_pb2 import NodeAccessLog, NodeAccessLogRequest
from swarmpy.pb.http_pb2 import IngressReport, RouteReport, TaskTraffic


class FakeIngress:
    """Implements `interfaces.Ingress` for one node."""

    def __init__(self) -> None:
        self.tables: list[IngressTable] = []
        """Every table installed, oldest first."""
        self.closed: dict[str, str] = {}
        """Maps each "address:port" that cannot be opened to the reason. Set by tests."""
        self.running = False
        self.port_numbers = (80, 443)
        self.excluded: set[int] = set()
        self.may_follow = asyncio.Event()
        """Tests clear it to block `install`."""
        self.may_follow.set()
        self.has_answered = asyncio.Event()
        """Tests clear it to simulate requests still in flight to a removed task."""
        self.has_answered.set()
        self._matcher = Matcher([])
        self._status_counts: dict[str, Counter[int]] = {}
        self._request_counts: Counter[str] = Counter()

    async def start(self, excluded: Collection[int] = ()) -> None:
        self.running, self.excluded = True, set(excluded)

    async def install(self, table: IngressTable) -> Mapping[str, str]:
        assert self.running, "a table was installed before start() or after close()"
        await self.may_follow.wait()
        self._matcher = Matcher(map(compile_rules, table.routes), "http")
        self.tables.append(table)
        return self.closed

    async def answered(self) -> None:
        await self.has_answered.wait()

    def draining(self) -> Sequence[TaskTraffic]:
        if self.has_answered.is_set() or not self.tables:
            return ()
        routed = (
            {one.task_id for pool in table.pools.values() for one in pool.upstreams}
            for table in self.tables
        )
        removed = sorted({key for before, after in pairwise(routed) for key in before - after})
        return [TaskTraffic(task_id=task_id, has_requests=True) for task_id in removed]

    async def report(self) -> IngressReport:
        return IngressReport(
            table_version=self.tables[-1].version if self.tables else 0,
            routes=[
                RouteReport(route_id=route_id, answers=answers)
                for route_id, answers in sorted(self._status_counts.items())
            ],
            closed=self.closed,
        )

    async def read_log(self, request: NodeAccessLogRequest) -> NodeAccessLog:
        """The fake logs no requests."""
        return NodeAccessLog(cursor=request.cursor + 1)

    async def close(self) -> None:
        self.running = False

    def answer(self, host: str, path: str = "/", *, client: str = "192.0.2.9") -> tuple[int, str]:
        """Return the status of a GET request and the id of the task that serves it, if any."""
        assert self.running
        host_and_path = normalize_host(host.encode()), target_path(path.encode())
        rule = self._matcher.find(*host_and_path, b"GET", b"", client)
        if rule is None:
            return 404, ""
        route = self.tables[-1].routes[rule.route]
        pools = self.tables[-1].pools
        tasks = [one.task_id for share in route.shares for one in pools[share.pool_id].upstreams]
        status = 200 if tasks else 503
        self._status_counts.setdefault(route.id, Counter())[status // 100] += 1
        self._request_counts[route.id] += 1
        return status, tasks[self._request_counts[route.id] % len(tasks)] if tasks else ""
