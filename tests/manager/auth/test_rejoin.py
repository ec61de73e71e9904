"""A member renews an expired certificate: by proof of possession, or later with a node token."""

import pytest

from swarmpy.core.validation.stack import validate_cluster_settings
from swarmpy.daemon.keys.self_signing import sign_from_state
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied, TokenRefused, WrongState
from swarmpy.manager.api.access.credentials import Tokens
from swarmpy.manager.api.cluster import Clusters
from swarmpy.manager.auth.join import MAX_FAILURES, Enrollment
from swarmpy.pb.control_pb2 import CreateTokenRequest, UpdateClusterRequest
from swarmpy.pb.join_pb2 import JoinRequest
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_UNSPECIFIED, NODE_ROLE_WORKER
from swarmpy.security.certificates import Authority, new_key_and_csr, read_certificate, subject_of
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.possession import sign_request
from swarmpy.security.tokens import parse
from tests.manager.auth.test_join import join_over_sockets
from tests.manager.one_manager import AUTHORITY, leader_context, put, this_version
from tests.manager.stopped_clock import EPOCH_S
from tests.support import builders

DAY_S = 86400
_, CSR_PEM = new_key_and_csr()


def expired(node_id="w1", days=10, role=NODE_ROLE_WORKER, authority=AUTHORITY):
    key_pem, csr_pem = new_key_and_csr()
    issued_s = EPOCH_S - (90 + days) * DAY_S
    certificate_pem = authority.sign(
        csr_pem, node_id=node_id, role=role, cluster_id="c1", ttl_s=90 * DAY_S, now_s=issued_s
    )
    return NodeIdentity.read(certificate_pem, key_pem, authority.ca_certificate_pem)


def request(identity, token=None):
    return JoinRequest(
        csr_pem=CSR_PEM,
        now_ms=int(EPOCH_S * 1000),
        expired_certificate_pem=identity.certificate_pem,
        csr_signature=sign_request(identity.key_pem, CSR_PEM),
        token_id=token and token.token_id,
        secret=token and token.secret,
        **this_version(),
    )


async def swarm_with_workers():
    ctx = await leader_context()
    await put(ctx.store, nodes=[builders.node("w1"), builders.node("w2")])
    return ctx


async def token_for(ctx, node=""):
    wanted = CreateTokenRequest(role=NODE_ROLE_WORKER, node=node)
    return parse((await Tokens(ctx).create_token(wanted)).secret)


@pytest.mark.parametrize(
    ("grace_days", "late_days", "renewed"),
    [
        (None, 364, True),
        (None, 366, False),
        (7, 6, True),
        (7, 8, False),
        (0, 1, False),
        (0, -1, True),
    ],
)
async def test_a_member_renews_within_the_grace_period(grace_days, late_days, renewed):
    ctx = await swarm_with_workers()
    if grace_days is not None:
        settings = ClusterSpec(node_certificate_grace_s=grace_days * DAY_S)
        await Clusters(ctx).update_cluster(UpdateClusterRequest(settings=settings))
    renewal = Enrollment(ctx).admit(request(expired(days=late_days)))
    if renewed:
        certificate = read_certificate((await renewal).certificate_pem)
        assert subject_of(certificate).node_id == "w1"
        assert certificate.not_valid_after_utc.timestamp() == EPOCH_S + 90 * DAY_S
    else:
        with pytest.raises(PermissionDenied, match="grace period") as refused:
            await renewal
        assert "swarmpy token create --node w1" in refused.value.remedy
    assert len(ctx.store.view.nodes) == 3


@pytest.mark.parametrize("grace_s", [-1, float("nan"), 1e12])
def test_an_impossible_grace_period_is_refused(grace_s):
    with pytest.raises(InvalidInput, match="node_certificate_grace_s"):
        validate_cluster_settings(ClusterSpec(node_certificate_grace_s=grace_s))


async def test_the_role_comes_from_the_store():
    ctx = await swarm_with_workers()
    response = await Enrollment(ctx).admit(request(expired(role=NODE_ROLE_MANAGER)))
    assert subject_of(read_certificate(response.certificate_pem)).role == NODE_ROLE_WORKER


@pytest.mark.parametrize(
    ("identity", "message"),
    [
        (expired("removed"), "no longer a member"),
        (expired("removed", role=NODE_ROLE_MANAGER), "no longer a member"),
        (expired(role=NODE_ROLE_UNSPECIFIED), "not a node certificate"),
        (expired(authority=Authority.create("c1", EPOCH_S)), "not issued by"),
    ],
)
async def test_only_members_renew(identity, message):
    with pytest.raises(PermissionDenied, match=message):
        await Enrollment(await swarm_with_workers()).admit(request(identity))


@pytest.mark.parametrize(
    "change",
    [
        {"csr_signature": b"garbage"},
        {"csr_signature": sign_request(expired("w2").key_pem, CSR_PEM)},
        {"csr_pem": new_key_and_csr()[1]},
    ],
    ids=["no signature", "another key", "another request"],
)
async def test_the_certificate_alone_proves_nothing(change):
    changed = request(expired())
    changed.MergeFrom(JoinRequest(**change))
    with pytest.raises(PermissionDenied, match="not signed with the key"):
        await Enrollment(await swarm_with_workers()).admit(changed)


async def test_a_node_token_restores_its_node_once():
    ctx = await swarm_with_workers()
    late = request(expired(days=400), await token_for(ctx, "w1"))
    assert (await Enrollment(ctx).admit(late)).node_id == "w1"
    assert len(ctx.store.view.nodes) == 3
    with pytest.raises(TokenRefused, match="used up"):
        await Enrollment(ctx).admit(late)


async def test_join_and_rejoin_tokens_are_not_interchangeable():
    ctx = await swarm_with_workers()
    of_node, ordinary = await token_for(ctx, "w1"), await token_for(ctx)
    new_node = request(expired(), of_node)
    new_node.ClearField("expired_certificate_pem")
    for wrong in (new_node, request(expired("w2"), of_node), request(expired(), ordinary)):
        with pytest.raises(TokenRefused, match="existing"):
            await Enrollment(ctx).admit(wrong)
    assert [token.uses_left for token in ctx.store.view.join_tokens] == [1, 1]


async def test_a_node_token_does_not_restore_a_removed_node():
    ctx = await swarm_with_workers()
    token = await token_for(ctx, "w1")
    await ctx.write(lambda tx: tx.nodes.delete("w1"))
    with pytest.raises(PermissionDenied, match="no longer a member"):
        await Enrollment(ctx).admit(request(expired(), token))
    with pytest.raises(NotFound):
        await token_for(ctx, "w1")


async def test_refused_renewals_do_not_lock_out_the_rejoin():
    ctx, late = await swarm_with_workers(), expired(days=400)
    refused = [request(late)] * (MAX_FAILURES + 1)
    _, responses = await join_over_sockets(ctx, *refused, request(late, await token_for(ctx, "w1")))
    assert all("grace period" in reply.error for reply in responses[:-1])
    assert responses[-1].node_id == "w1"


async def test_only_a_node_stored_as_a_manager_signs_its_own_certificate():
    view = (await swarm_with_workers()).store.view
    manager = expired("m1", days=4000, role=NODE_ROLE_MANAGER)
    renewed = sign_from_state(view, manager, EPOCH_S)
    assert (renewed.node_id, renewed.role) == ("m1", NODE_ROLE_MANAGER)
    assert renewed.is_valid_at(EPOCH_S)
    with pytest.raises(WrongState, match="demoted"):
        sign_from_state(view, expired("w1", role=NODE_ROLE_MANAGER), EPOCH_S)
    with pytest.raises(PermissionDenied):
        sign_from_state(view, expired("removed", role=NODE_ROLE_MANAGER), EPOCH_S)
    with pytest.raises(WrongState, match="clock"):
        sign_from_state(view, manager, 0)
