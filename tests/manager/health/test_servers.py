"""A webhook or an identity provider that does not answer is a problem until it does."""

import asyncio
import json
import socket
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.core.model.kubernetes.kubernetes_object import VALIDATING, WEBHOOK_GROUP
from swarmpy.kubernetes.backend import Backend
from swarmpy.manager.health.servers import CHECK_S, FAILURES, watch_servers
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.pb.sso_pb2 import SsoSettings
from tests.manager.one_manager import leader_context, put
from tests.manager.stopped_clock import StoppedClock
from tests.oidc_provider import oidc_provider


class CheckClock(StoppedClock):
    """Lets a test wait for the end of a check, which uses real sockets."""

    def __init__(self):
        super().__init__()
        self.is_idle = asyncio.Event()

    async def sleep(self, seconds):
        self.is_idle.set()
        await super().sleep(seconds)


@asynccontextmanager
async def watching(ctx):
    async def problems_after(checks):
        for _ in range(checks):
            await asyncio.wait_for(ctx.clock.is_idle.wait(), 30)
            ctx.clock.is_idle.clear()
            await ctx.clock.advance(CHECK_S)
        await asyncio.wait_for(ctx.clock.is_idle.wait(), 30)
        return [(one.reason, one.cause) for one in health_of(take_snapshot(ctx)).problems]

    running = asyncio.create_task(watch_servers(ctx))
    try:
        yield problems_after
    finally:
        await cancel_and_wait([running])


@pytest.fixture
def closed_port():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound.getsockname()[1]


@pytest.mark.system
async def test_an_identity_provider(closed_port):
    ctx = await leader_context(CheckClock(), guarded=False)

    async def configure(settings):
        async with ctx.store.update() as tx:
            with tx.clusters.edit("c1") as cluster:
                cluster.sso.CopyFrom(settings)

    await configure(SsoSettings(issuer=f"http://127.0.0.1:{closed_port}", client_id="swarm"))
    async with watching(ctx) as problems_after:
        assert not await problems_after(FAILURES - 2)
        [(reason, cause)] = await problems_after(1)
        assert (reason, str(closed_port) in cause) == ("IdentityProviderUnavailable", True)
    async with watching(ctx) as problems_after:
        assert await problems_after(1), "a new leader keeps the problem"
        with oidc_provider() as provider:
            await configure(provider.settings())
            assert not await problems_after(2)


async def test_an_admission_webhook(closed_port):
    ctx = replace(await leader_context(CheckClock(), guarded=False), kubernetes=Backend())
    hook = {"name": "policy.test", "clientConfig": {"url": f"https://127.0.0.1:{closed_port}"}}
    obj = {"apiVersion": f"{WEBHOOK_GROUP}/v1", "kind": VALIDATING, "webhooks": [hook]}
    names = {"id": "k1", "group": WEBHOOK_GROUP, "kind": VALIDATING, "name": "policy"}
    row = KubernetesObject(json=json.dumps(obj).encode(), **names)
    await put(ctx.store, kubernetes_objects=[row])
    async with watching(ctx) as problems_after:
        assert not await problems_after(8), "its server has time to start"
        [(reason, cause)] = await problems_after(FAILURES)
        assert (reason, "policy.test" in cause) == ("WebhookUnavailable", True)
        async with ctx.store.update() as tx:
            tx.kubernetes_objects.delete("k1")
        assert not await problems_after(1)
