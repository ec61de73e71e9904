"""A node's own metrics when its engine fails, and the renewal of an older certificate."""

import asyncio
from types import SimpleNamespace

from swarmpy.daemon.metrics import local
from swarmpy.daemon.metrics.tls_port import obtain_common_name
from swarmpy.errors import EngineUnavailable, NoLeader
from swarmpy.interfaces import Usage
from swarmpy.pb.local_pb2 import GetStatusResponse
from tests.manager.health.test_metrics import samples
from tests.manager.one_manager import AUTHORITY
from tests.support import builders as b


class PartlyHungRuntime:
    async def disk(self):
        raise EngineUnavailable("no response")

    async def usage(self, task_id):
        if task_id == "hung":
            await asyncio.Event().wait()
        if task_id == "failing":
            raise EngineUnavailable("no response")
        return Usage(1.5, 4096, 1)


async def test_a_hung_engine_leaves_out_only_what_it_does_not_report(tmp_path, monkeypatch):
    async def status():
        return GetStatusResponse(conditions=[{"reason": "EngineUnavailable"}])

    monkeypatch.setattr(local, "TIMEOUT_S", 0.05)
    tasks = [b.task(name) for name in ("hung", "failing", "good")]
    measured = await local.measure(PartlyHungRuntime(), tasks, tmp_path, status())
    found = samples(local.local_metrics(measured, "n1", AUTHORITY.ca_certificate_pem))
    assert found["task_cpu_seconds_total", "web", "web.1", "good"] == 1.5
    assert found["task_memory_bytes", "web", "web.1", "good"] == 4096
    assert (found["tasks_running",], found["tasks_unmeasured",]) == (3, 2)
    assert (found["daemon_ready",], found["daemon_condition", "EngineUnavailable"]) == (0, 1)
    assert ("disk_free_bytes", "engine") not in found


async def test_a_certificate_is_renewed_until_it_has_the_name_that_prometheus_verifies():
    def identity(name):
        return SimpleNamespace(
            certificate_pem=AUTHORITY.sign_api_server([name], ttl_s=9, now_s=1e9)[0]
        )

    outcomes = [NoLeader("electing"), identity("n1.node.swarmpy"), identity("node.swarmpy")]
    delays = []

    async def renew():
        if isinstance(outcome := outcomes.pop(0), Exception):
            raise outcome
        renewal.identity = outcome

    async def sleep(seconds):
        delays.append(seconds)

    renewal = SimpleNamespace(identity=identity("n1.node.swarmpy"), renew=renew)
    await obtain_common_name(renewal, SimpleNamespace(sleep=sleep))
    assert (outcomes, delays) == ([], [2, 4, 8])
