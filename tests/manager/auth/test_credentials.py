"""An account's credentials are recorded, listed and revoked individually."""

import pytest

from swarmpy.core.auth.credentials import ACTIVE_MAX, REVOKED_MAX, with_issued, with_revoked
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied, WrongState
from swarmpy.manager.api.access.credentials import Accounts
from swarmpy.manager.auth.credential_check import (
    FOR_CREDENTIAL,
    certificate_of,
    require_valid,
    while_valid,
)
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import Account, Credential
from swarmpy.pb.types_pb2 import NODE_ROLE_UNSPECIFIED
from swarmpy.rpc.peer import peer_of_certificate
from swarmpy.security.certificates import new_key_and_csr, read_certificate
from tests.manager.one_manager import leader_context, manager_peer, put


@pytest.fixture
async def ctx():
    leader = await leader_context()
    await put(
        leader.store, accounts=[Account(id=name, spec={"name": name}) for name in ("ci", "qa")]
    )
    return leader


def peer_of(pem):
    return peer_of_certificate(read_certificate(pem))


async def issue(ctx):
    request = api.CertifyAccountRequest(account="ci", csr_pem=new_key_and_csr()[1])
    return peer_of((await Accounts(ctx).certify_account(request)).certificate_pem).certificate


async def revoke(ctx, **fields):
    return await Accounts(ctx).revoke_credential(api.RevokeCredentialRequest(**fields))


async def listed(ctx):
    response = await Accounts(ctx).list_credentials(api.ListCredentialsRequest())
    return {
        entry.credential.id: bool(entry.credential.revoked_at_ms) for entry in response.credentials
    }


async def test_only_the_revoked_credential_is_refused_and_records_expire(ctx):
    first, second = await issue(ctx), await issue(ctx)
    revoked = await revoke(ctx, id=first.serial[:10].upper())
    await ctx.clock.advance(5)
    assert await revoke(ctx, id=first.serial) == revoked
    assert await listed(ctx) == {first.serial: True, second.serial: False}
    require_valid(ctx.store.view, second)
    with pytest.raises(PermissionDenied, match="was revoked"):
        require_valid(ctx.store.view, first)
    await ctx.clock.advance(3601)
    assert await listed(ctx) == {}
    third = await issue(ctx)
    assert [entry.id for entry in ctx.store.view.accounts.get("ci").credentials] == [third.serial]
    with pytest.raises(PermissionDenied, match="has expired"):  # on a connection that stayed open
        await while_valid(ctx, first, None, None)


@pytest.mark.parametrize("by_file", [True, False])
async def test_a_credential_without_a_record_works_until_it_is_revoked(ctx, by_file):
    pem = ctx.authority().sign(
        new_key_and_csr()[1],
        node_id="ci",
        role=NODE_ROLE_UNSPECIFIED,
        cluster_id="c1",
        ttl_s=60,
        now_s=ctx.clock.now(),
    )
    certificate = peer_of(pem).certificate
    require_valid(ctx.store.view, certificate)
    by_serial = {"id": "serial=" + certificate.serial.lstrip("0").upper(), "account": "ci"}
    await revoke(ctx, **({"certificate_pem": pem} if by_file else by_serial))
    with pytest.raises(PermissionDenied):
        require_valid(ctx.store.view, certificate)


async def test_an_invalid_request_revokes_nothing(ctx):
    certificate = await issue(ctx)
    for fields, error in [
        ({}, InvalidInput),
        ({"id": "xyz"}, InvalidInput),
        ({"id": "f" * 40}, NotFound),
        ({"id": "ffff", "account": "ci"}, NotFound),
        ({"id": certificate.serial, "account": "qa"}, InvalidInput),
        ({"certificate_pem": b"nonsense"}, InvalidInput),
    ]:
        with pytest.raises(error):
            await revoke(ctx, **fields)
    assert await listed(ctx) == {certificate.serial: False}


async def test_only_managers_may_name_another_credential(ctx):
    request = api.CertifyAccountRequest(account="ci", csr_pem=new_key_and_csr()[1])
    peer = peer_of((await Accounts(ctx).certify_account(request)).certificate_pem)
    other = await issue(ctx)
    metadata = {FOR_CREDENTIAL: other.encode()}
    assert certificate_of(peer, metadata) == peer.certificate != other
    assert certificate_of(manager_peer("m2"), metadata) == other


def test_records_are_bounded_and_revocations_are_never_evicted():
    revoked = [Credential(id=f"r{n}", expires_at_ms=5, revoked_at_ms=1) for n in range(REVOKED_MAX)]
    active = [Credential(id=f"a{n}", expires_at_ms=10 + n) for n in range(ACTIVE_MAX)]
    new = Credential(id="new", expires_at_ms=9)
    assert with_issued([*revoked, *active], new, 2) == [*revoked, *active[1:], new]
    with pytest.raises(WrongState, match="already has 1024 revoked"):
        with_revoked(revoked, Credential(id="x", expires_at_ms=9, revoked_at_ms=2), 2)
