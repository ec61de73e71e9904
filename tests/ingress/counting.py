"""A fake ingress that counts responses with the real one's code."""

from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.ingress.worker.report import _services
from swarmpy.ingress.worker.state import RouteConfig
from swarmpy.pb.http_pb2 import IngressReport
from tests.support.fakes.ingress import FakeIngress


class CountingIngress(FakeIngress):
    def __init__(self):
        super().__init__()
        self.config = RouteConfig(seed=1)
        self.pool_answers = []

    async def install(self, table):
        self.config.update(diff_tables(self.tables[-1] if self.tables else IngressTable(), table))
        return await super().install(table)

    async def report(self):
        report, pools = await super().report(), _services(self.config.pools(), 0.0)
        report.services.extend(merge_reports([IngressReport(services=pools)]).services)
        report.pool_answers.extend(self.pool_answers)
        return report

    def count(self, task_id, status):
        """Count a response of a task in the current table."""
        upstreams = ((pool, one) for pool in self.config.pools() for one in pool.upstreams)
        pool, upstream = next(pair for pair in upstreams if pair[1].task_id == task_id)
        pool.record_response(upstream, 0.0, 0.01, status)
        pool.counts().record(status, 0.01)
