"""The leader's side of a CA rotation, and joins and recovery in each of its phases."""

import asyncio
import contextlib
from dataclasses import replace

import pytest

from swarmpy.core.auth.ca_rotation import advance, pending_nodes, required_state, trusted_roots
from swarmpy.daemon.keys.self_signing import sign_from_state
from swarmpy.errors import PermissionDenied, Unavailable, WrongState
from swarmpy.manager.api.access.credentials import Accounts, Tokens
from swarmpy.manager.api.cluster import Clusters
from swarmpy.manager.auth.credential_check import require_valid
from swarmpy.manager.auth.join import JoinServer, sign_node_certificate
from swarmpy.manager.certs.ca_rotation import CaRotator
from swarmpy.manager.certs.host_certificates import HostCertificateIssuer
from swarmpy.manager.dispatcher.membership import Membership
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.dispatcher_pb2 import RenewCertificateRequest, ReportCaRequest
from swarmpy.pb.objects_pb2 import (
    CA_ROTATION_PHASE_ISSUE,
    CA_ROTATION_PHASE_RETIRE,
    CA_ROTATION_PHASE_TRUST,
    Account,
    Route,
)
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarmpy.rpc.cluster_port import JOIN_PROTOCOL, ClusterPort
from swarmpy.rpc.join_client import join, rejoin
from swarmpy.rpc.peer import PeerCertificate, peer_of_certificate
from swarmpy.rpc.streams import on_streams
from swarmpy.security.certificates import new_key_and_csr, read_certificate
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.trust import issuer_of
from tests.daemon.keys.test_renewal import listening
from tests.manager.auth.test_join import NoTransport
from tests.manager.auth.test_rejoin import expired
from tests.manager.one_manager import leader_context, put, worker
from tests.support import builders


@pytest.fixture
async def ctx():
    leader = await leader_context()
    await put(leader.store, nodes=[builders.node("w1")], accounts=[Account(id="ci")])
    return leader


async def rotate(ctx, *, pause=False):
    return await Clusters(ctx).rotate_ca(api.RotateCaRequest(pause=pause))


async def next_phase(ctx):
    async with ctx.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            advance(cluster)


async def report(ctx, *node_ids):
    state = required_state(ctx.store.view.cluster.ca_rotation)
    for node_id in node_ids:
        peer = replace(worker(node_id), certificate=PeerCertificate(issuer=state.issuer))
        await Membership(ctx, lambda: None).report_ca(peer, ReportCaRequest(trusted=state.trusted))


async def phase_after_a_new_leader(ctx):
    running = asyncio.create_task(CaRotator(ctx).run())
    await ctx.clock.advance(30)
    running.cancel()
    await asyncio.wait([running])
    return ctx.store.view.cluster.ca_rotation.phase


def identity_now(ctx, node_id="m1", role=NODE_ROLE_MANAGER):
    key_pem, csr_pem = new_key_and_csr()
    roots = trusted_roots(ctx.store.view.cluster)
    return NodeIdentity.read(sign_node_certificate(ctx, csr_pem, node_id, role), key_pem, roots)


@contextlib.asynccontextmanager
async def join_address(ctx, identity):
    port = ClusterPort(lambda: identity)
    server = JoinServer(ctx, NoTransport())
    port.register(JOIN_PROTOCOL, on_streams(server.handle), needs_certificate=False)
    async with listening(port) as address:
        yield address


async def new_token(ctx):
    return (await Tokens(ctx).create_token(api.CreateTokenRequest(role=NODE_ROLE_WORKER))).secret


async def test_each_phase_waits_for_every_node_and_any_leader_continues(ctx):
    view, old = ctx.store.view, identity_now(ctx)
    await new_token(ctx)
    started = await rotate(ctx)
    assert not started.ca_rotation.new_key_pem
    assert (await rotate(ctx)).ca_rotation == started.ca_rotation
    for phase in (CA_ROTATION_PHASE_TRUST, CA_ROTATION_PHASE_ISSUE, CA_ROTATION_PHASE_RETIRE):
        assert await phase_after_a_new_leader(ctx) == phase
        await report(ctx, "m1")
        assert await phase_after_a_new_leader(ctx) == phase
        assert [node.id for node in pending_nodes(view.cluster.ca_rotation, view.nodes)] == ["w1"]
        assert len(view.join_tokens) == (phase == CA_ROTATION_PHASE_TRUST)
        await report(ctx, "w1")
    assert not await phase_after_a_new_leader(ctx)
    assert trusted_roots(view.cluster) == started.ca_rotation.new_certificate_pem
    assert not (await Clusters(ctx).get_cluster(api.GetClusterRequest())).HasField("ca_rotation")
    peer = peer_of_certificate(read_certificate(old.certificate_pem))
    renewal = RenewCertificateRequest(csr_pem=new_key_and_csr()[1])
    with pytest.raises(PermissionDenied, match="replaced"):
        await Membership(ctx, lambda: None).renew_certificate(peer, renewal)


async def test_a_credential_issued_during_the_pause_outlasts_the_rotation(ctx):
    await rotate(ctx, pause=True)
    await report(ctx, "m1", "w1")
    assert await phase_after_a_new_leader(ctx) == CA_ROTATION_PHASE_TRUST
    request = api.CertifyAccountRequest(account="ci", csr_pem=new_key_and_csr()[1])
    response = await Accounts(ctx).certify_account(request)
    assert response.ca_certificate_pem.count(b"BEGIN") == 2
    await rotate(ctx)
    assert await phase_after_a_new_leader(ctx) == CA_ROTATION_PHASE_ISSUE
    with pytest.raises(WrongState, match="can no longer be paused"):
        await rotate(ctx, pause=True)
    await next_phase(ctx)
    peer = peer_of_certificate(read_certificate(response.certificate_pem))
    require_valid(ctx.store.view, peer.certificate)


@pytest.mark.parametrize("steps", [0, 1])
@pytest.mark.parametrize("manager_is_renewed", [False, True])
async def test_an_expired_worker_recovers_during_a_rotation(ctx, steps, manager_is_renewed):
    await rotate(ctx)
    manager, node = identity_now(ctx), expired()
    if steps:
        node = replace(node, ca_certificate_pem=manager.ca_certificate_pem)
        await next_phase(ctx)
    async with join_address(ctx, identity_now(ctx) if manager_is_renewed else manager) as address:
        renewed, _ = await rejoin(address, node, ctx.now_ms)
    cluster = ctx.store.view.cluster
    assert issuer_of(renewed.certificate_pem) == required_state(cluster.ca_rotation).issuer
    assert renewed.ca_certificate_pem == trusted_roots(cluster)


async def test_a_join_never_trusts_a_root_that_its_token_does_not_pin(ctx):
    await rotate(ctx)
    not_renewed, csr_pem = identity_now(ctx), new_key_and_csr()[1]
    await next_phase(ctx)
    token = await new_token(ctx)
    async with join_address(ctx, not_renewed) as address:
        with pytest.raises(Unavailable, match="rotating its CA"):
            await join(address, token, csr_pem, ctx.now_ms)
    async with join_address(ctx, identity_now(ctx)) as address:
        response = await join(address, token, csr_pem, ctx.now_ms)
    assert response.ca_certificate_pem == trusted_roots(ctx.store.view.cluster)


async def test_a_manager_never_signs_itself_back_to_the_old_ca(ctx):
    await rotate(ctx)
    before = identity_now(ctx)
    await next_phase(ctx)
    after = sign_from_state(ctx.store.view, before, ctx.clock.now())
    assert issuer_of(after.certificate_pem) == ctx.store.view.cluster.ca_rotation.new_name
    assert after.ca_certificate_pem == before.ca_certificate_pem
    with pytest.raises(WrongState, match="older than"):
        sign_from_state((await leader_context()).store.view, after, ctx.clock.now())


async def test_ingress_certificates_follow_the_new_ca(ctx):
    spec = {"name": "shop", "matches": [{"hosts": ["shop.example"]}], "tls": {"cluster": True}}
    await put(ctx.store, routes=[Route(id="r", spec=spec)])
    rotation = (await rotate(ctx)).ca_rotation
    for issuer in (rotation.old_name, rotation.new_name):
        await HostCertificateIssuer(ctx).run_once()
        assert [issuer_of(row.chain_pem) for row in ctx.store.view.certificates] == [issuer]
        await next_phase(ctx)
