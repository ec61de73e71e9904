"""Single sign-on against a real provider, with a follower that forwards to the leader."""

import asyncio
import socket
import subprocess
import sys
import time
from contextlib import aclosing
from urllib.parse import parse_qsl, urlencode, urlsplit

import grpc
import pytest

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.auth.sso import ATTEMPT_TTL_S, login_redirect_uri
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied, SwarmPyError, WrongState
from swarmpy.manager.auth.credential_check import FOR_CREDENTIAL
from swarmpy.manager.auth.oidc import gateway, sign_in
from swarmpy.manager.forwarding import FOR_ACCOUNT
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AUDIT_OUTCOME_SUCCEEDED, AuditQuery
from swarmpy.pb.control_pb2 import ApplyObjectsRequest, ObjectName
from swarmpy.pb.sign_in_pb2 import SignInRequest
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.rpc.peer import PeerCertificate
from swarmpy.security.certificates import Authority, new_key_and_csr, read_certificate
from tests.manager.tenants import stack, tenants
from tests.manager.two_managers import dispatcher
from tests.oidc_provider import ALICE, SECRET, oidc_provider

pytestmark = pytest.mark.slow

USER = "oidc:alice@example.com"
TEAM = {"name": "b_team", "role": "edit", "groups": ["oidc:shop-team"]}


class Swarm:
    """Namespaces a and b. The group shop-team may edit b."""

    def __init__(self, fixture, provider):
        self.managers, self.admin, self.ed = fixture.managers, fixture.admin, fixture.ed
        self.store, self.bind, self.provider = fixture.store, fixture.bind, provider

    async def step(self, at="m2", **step):
        served = self.managers.managers[at].sign_in_gateway
        return await served.serve(SignInRequest(**step), "login", "192.0.2.7")

    async def begin(self):
        return await self.step(begin={"redirect_uri": login_redirect_uri()})

    async def visit(self, url):
        return urlsplit(await asyncio.to_thread(self.provider.visit, url)).query

    async def finish(self, begun, response, **options):
        return await self.step(finish={"attempt": begun.attempt, "response": response}, **options)

    async def sign_in(self, csr_pem=b""):
        begun = await self.begin()
        response = await self.visit(begun.authorization_url)
        finish = {"attempt": begun.attempt, "response": response, "csr_pem": csr_pem}
        return await self.step(finish=finish)

    def client(self, person, **changes):
        """Connect as the dashboard does."""
        credential = PeerCertificate.decode(person.credential)._replace(**changes)
        metadata = [(FOR_ACCOUNT, credential.account_id), (FOR_CREDENTIAL, credential.encode())]
        address = self.managers.addresses["m2"]
        return Client(Connection([address], grpc.aio.insecure_channel, metadata=metadata))

    async def may(self, person, verb, namespace):
        question = AccessQuestion(verb=verb, resource="deployments", namespace=namespace)
        async with self.client(person) as client:
            return (await client.check_access(question)).allowed

    def people(self):
        return sorted(row.spec.name for row in self.store.view.accounts if row.HasField("sso"))


@pytest.fixture(scope="module")
def provider():
    with oidc_provider() as started:
        yield started


@pytest.fixture
async def unconfigured(provider, tmp_path):
    provider.behave()
    async with tenants(tmp_path) as fixture:
        swarm = Swarm(fixture, provider)
        await swarm.admin.apply_objects(stack("b", role_bindings=[TEAM]))
        yield swarm


@pytest.fixture
async def swarm(unconfigured):
    await unconfigured.admin.set_sso(unconfigured.provider.settings())
    return unconfigured


@pytest.fixture
def advance(monkeypatch):
    """Return a function that puts the managers' clocks ahead of the provider's."""

    def by(seconds):
        monkeypatch.setattr(SystemClock, "now", lambda _self: time.time() + seconds)

    return by


async def test_a_person_gets_the_roles_of_their_groups_and_is_named_in_the_audit_log(swarm):
    person = await swarm.sign_in()
    assert (person.user, person.groups, person.namespace) == (USER, ["oidc:shop-team"], "b")
    async with swarm.client(person) as client:
        await client.scale("b_web", 3)
        with pytest.raises(PermissionDenied, match=USER):
            await client.apply_objects(stack("a", configs=[{"name": "a_x", "data": b"x"}]))
    entries = (await swarm.admin.audit_entries(AuditQuery(user=USER))).entries
    assert [(entry.user, entry.verb, entry.outcome) for entry in entries] == [
        (USER, "login", AUDIT_OUTCOME_SUCCEEDED),
        (USER, "scale", AUDIT_OUTCOME_SUCCEEDED),
        (USER, "apply", AUDIT_OUTCOME_DENIED),
    ]
    assert {entry.credential for entry in entries} == {person.credential.split("/")[1]}
    assert entries[0].source == "192.0.2.7"


async def test_public_clients_claims_in_tokens_and_other_claims_work(swarm, provider):
    provider.behave(
        claims_in_token=True, person=ALICE | {"nickname": "al", "email_verified": False}
    )
    changes = {"client_id": "public", "client_secret": "", "username_claim": "nickname"}
    await swarm.admin.set_sso(provider.settings(**changes))
    person = await swarm.sign_in()
    assert (person.user, person.groups) == ("oidc:al", ["oidc:shop-team"])


async def test_each_sign_in_has_its_own_state_nonce_and_code_challenge(swarm):
    first, second = [
        dict(parse_qsl(urlsplit((await swarm.begin()).authorization_url).query)) for _ in range(2)
    ]
    assert (first["response_type"], first["code_challenge_method"]) == ("code", "S256")
    assert first["scope"] == "openid email profile groups"
    names = ("state", "nonce", "code_challenge")
    assert len({query[name] for query in (first, second) for name in names}) == 6


async def test_a_response_counts_once_and_only_for_its_own_attempt(swarm):
    begun, other = await swarm.begin(), await swarm.begin()
    response = await swarm.visit(begun.authorization_url)
    with pytest.raises(PermissionDenied, match="for another sign-in"):
        await swarm.finish(other, response)
    with pytest.raises(PermissionDenied, match="invalid_grant"):  # the PKCE verifier differs
        await swarm.finish(other, response.replace(begun.state, other.state))
    other.attempt = begun.attempt[:-2]
    with pytest.raises(PermissionDenied, match="not valid"):
        await swarm.finish(other, response)
    assert swarm.people() == []
    assert (await swarm.finish(begun, response, at="m1")).user == USER
    with pytest.raises(PermissionDenied, match="invalid_grant"):
        await swarm.finish(begun, response)


async def test_a_wrong_issuer_is_refused_in_the_settings_and_in_a_redirect(swarm, provider):
    with pytest.raises(WrongState, match=f"names its issuer '{provider.issuer}'"):
        await swarm.admin.set_sso(provider.settings(issuer=f"{provider.issuer}/"))
    assert (await swarm.admin.sso()).settings.issuer == provider.issuer
    begun = await swarm.begin()
    response = dict(parse_qsl(await swarm.visit(begun.authorization_url)))
    with pytest.raises(PermissionDenied, match="from another provider"):
        await swarm.finish(begun, urlencode(response | {"iss": "https://other.example"}))


REFUSED = {
    "wrong issuer": ({"token_claims": {"iss": "https://other.example"}}, "ID token.*'iss'"),
    "wrong audience": ({"token_claims": {"aud": "public"}}, "ID token.*'aud'"),
    "issued to another party": (
        {"token_claims": {"aud": ["swarm", "public"], "azp": "public"}},
        "ID token.*'azp'",
    ),
    "expired": ({"token_claims": {"exp": 1_000_000_000}}, "ID token.*expired"),
    "wrong nonce": ({"token_claims": {"nonce": "another"}}, "ID token.*'nonce'"),
    "another subject": ({"token_claims": {"sub": "2"}}, "not about the token's subject"),
    "unpublished key": ({"token_key": "unpublished"}, "ID token.*bad_signature"),
    "no signature": ({"token_key": "none"}, "ID token.*algorithm"),
    "signed with the client secret": ({"token_key": "client secret"}, "ID token.*algorithm"),
    "unverified email": (
        {"person": ALICE | {"email_verified": False}},
        "not verified the email address alice@example.com",
    ),
    "unverified email in the token": (
        {"person": ALICE | {"email_verified": False}, "claims_in_token": True},
        "not verified the email",
    ),
    "no email": ({"person": {"sub": "1", "groups": ["shop-team"]}}, "no usable claim 'email'"),
    "no role": ({"person": ALICE | {"groups": ["guests"]}}, f"no role binding names {USER}"),
    "cancelled": ({"person": None}, "refused the sign-in: access_denied"),
    "wrong client secret": ({"client_secret": "another"}, "invalid_client"),
}


async def test_an_invalid_sign_in_is_refused_audited_and_stores_nothing(swarm, provider):
    for case, (behavior, message) in REFUSED.items():
        provider.behave(**behavior)
        with pytest.raises(PermissionDenied, match=message) as refused:
            await swarm.sign_in()
        *_, entry = (await swarm.admin.audit_entries(AuditQuery(verb="login"))).entries
        assert (entry.outcome, entry.error) == (AUDIT_OUTCOME_DENIED, refused.value.message), case
        assert swarm.people() == [], case
    provider.behave(token_claims={})  # signing again does not cause the refusals
    assert (await swarm.sign_in()).user == USER


async def test_tokens_and_attempts_expire(swarm, advance):
    begun = await swarm.begin()
    response = await swarm.visit(begun.authorization_url)
    advance(300)  # the provider's tokens last 120 s
    with pytest.raises(PermissionDenied, match=r"ID token.*expired"):
        await swarm.finish(begun, response)
    advance(ATTEMPT_TTL_S + 1)
    with pytest.raises(PermissionDenied, match="sign-in has expired"):
        await swarm.finish(begun, response)


async def test_rotated_keys_count_at_once(swarm, provider):
    before = await swarm.sign_in()
    provider.behave(key="second")
    assert (await swarm.sign_in()).user == USER
    provider.behave(key="second", token_key="first")
    with pytest.raises(PermissionDenied, match=r"ID token.*invalid_key_id"):
        await swarm.sign_in()
    assert await swarm.may(before, "update", "b")


async def test_a_provider_that_is_down_stops_only_new_sign_ins(swarm, provider):
    person = await swarm.sign_in()
    begun = await swarm.begin()
    response = await swarm.visit(begun.authorization_url)
    outages = {"reset": "not available", "error": "503", "page": "malformed", "flood": "1 MiB"}
    for outage, message in outages.items():
        provider.behave(outage=outage)
        with pytest.raises(WrongState, match=message) as failed:
            await swarm.begin()
        with pytest.raises(WrongState, match=message):
            await swarm.finish(begun, response)
        assert (await swarm.admin.sso()).provider_error == failed.value.message
    assert await swarm.may(person, "update", "b")
    provider.behave()
    assert not (await swarm.admin.sso()).provider_error
    assert (await swarm.sign_in()).user == USER


async def test_the_local_socket_works_while_the_provider_hangs(swarm, provider, monkeypatch):
    """The number of sign-ins exceeds the threads of any default executor."""
    provider.behave(outage="hang")
    waiting = [
        asyncio.create_task(swarm.step("m1", begin={"redirect_uri": login_redirect_uri()}))
        for _ in range(40)
    ]
    await swarm.admin.health()
    await swarm.admin.scale("b_web", 2)
    assert not all(task.done() for task in waiting)
    monkeypatch.setattr(sign_in, "PROVIDER_TIMEOUT_S", 0.01)
    with pytest.raises(WrongState, match="did not respond"):
        await swarm.begin()
    await swarm.admin.remove_sso()
    for task in waiting:
        task.cancel()
    await asyncio.wait(waiting)
    provider.behave()


async def test_a_provider_cannot_name_a_built_in_group_or_identity(swarm, provider):
    built_in = ["system:masters", "system:serviceaccounts", "system:serviceaccounts:a"]
    binding = {"name": "accounts", "role": "cluster-admin", "groups": built_in[1:]}
    await swarm.admin.apply_objects(ApplyObjectsRequest(role_bindings=[binding]))
    await swarm.admin.set_sso(provider.settings(username_claim="nickname"))
    for name in ("system:admin", "system:serviceaccount:a:ed", "a_ed"):
        provider.behave(person=ALICE | {"nickname": name, "groups": [*built_in, "shop-team"]})
        person = await swarm.sign_in()
        async with swarm.client(person) as client:
            access = await client.check_access(EVERYTHING)
        assert (access.user, access.allowed) == (f"oidc:{name}", False)
        assert not await swarm.may(person, "get", "a")


async def test_a_credential_is_short_lived_and_cannot_be_extended(swarm, advance):
    _, csr_pem = new_key_and_csr()
    started_s = time.time()
    person = await swarm.sign_in(csr_pem)
    expires_at_s = read_certificate(person.certificate_pem).not_valid_after_utc.timestamp()
    assert started_s - 1 <= expires_at_s - 3600 <= time.time()
    with pytest.raises(InvalidInput, match="single sign-on"):
        await swarm.admin.certify_account(USER, ttl_s=86400)
    await swarm.admin.update_cluster(ClusterSpec(dashboard={"enabled": True}))
    advance(3500)
    async with swarm.client(person) as client:
        link = await client.create_dashboard_link()
        assert (link.user, link.expires_at_ms) == (USER, expires_at_s * 1000)
        advance(3601)
        with pytest.raises(PermissionDenied, match="has expired") as expired:
            await client.check_access()
    assert "swarmpy login" in expired.value.remedy


async def drain(batches):
    async for _ in batches:
        pass


async def test_a_stream_ends_with_its_credential(swarm):
    person = await swarm.sign_in()
    async with swarm.client(person) as client, aclosing(client.watch(["services"])) as batches:
        await anext(batches)
        await swarm.admin.remove_sso()
        with pytest.raises(PermissionDenied):
            await drain(batches)
    assert swarm.people() == []
    with pytest.raises(WrongState, match="not set up"):
        await swarm.begin()


async def test_a_stream_ends_when_its_credential_expires(swarm, monkeypatch):
    person = await swarm.sign_in()
    last_moment_s = PeerCertificate.decode(person.credential).expires_at_s - 0.2
    monkeypatch.setattr(SystemClock, "now", lambda _self: last_moment_s)
    async with swarm.client(person) as client:
        with pytest.raises(PermissionDenied, match="has expired"):
            await drain(client.watch(["services"]))


async def test_an_administrator_lists_and_revokes_a_persons_credentials(swarm):
    first, second = await swarm.sign_in(), await swarm.sign_in()
    listed = await swarm.admin.credentials(USER)
    assert [row.user for row in listed] == [USER, USER]
    await swarm.admin.revoke_credential(listed[0].credential.id)
    await swarm.sign_in()
    with pytest.raises(PermissionDenied, match="revoked"):
        await swarm.may(first, "get", "b")
    assert await swarm.may(second, "get", "b")


async def test_the_latest_sign_in_decides_the_groups_of_all_credentials(swarm, provider):
    viewer = {"name": "a_alice", "role": "view", "users": [USER]}
    await swarm.admin.apply_objects(stack("a", role_bindings=[viewer]))
    earlier = await swarm.sign_in()
    provider.behave(person=ALICE | {"groups": []})
    await swarm.sign_in()
    assert await swarm.may(earlier, "get", "a")
    assert not await swarm.may(earlier, "get", "b")
    provider.behave(person=ALICE | {"sub": "someone else"})
    await swarm.sign_in()
    with pytest.raises(PermissionDenied):
        await swarm.may(earlier, "get", "a")


async def test_the_accounts_of_people_who_no_longer_sign_in_are_deleted(swarm, provider, advance):
    await swarm.sign_in()
    bob = ALICE | {"sub": "2", "email": "bob@example.com"}
    provider.behave(person=bob, token_claims={"exp": 2**32})
    await swarm.sign_in()
    assert swarm.people() == [USER, "oidc:bob@example.com"]
    advance(sign_in.ACCOUNT_RETENTION_MS / 1000 + 1)
    await swarm.sign_in()
    assert swarm.people() == ["oidc:bob@example.com"]


async def test_credentials_end_only_when_names_change_their_meaning(swarm, provider):
    person = await swarm.sign_in()
    await swarm.admin.set_sso(provider.settings(client_secret="new", credential_ttl_s=600))
    assert await swarm.may(person, "get", "b")
    await swarm.admin.set_sso(provider.settings(groups_claim="roles"))
    with pytest.raises(PermissionDenied) as ended:
        await swarm.may(person, "get", "b")
    assert "swarmpy login" in ended.value.remedy


async def test_a_person_is_not_a_service_account_of_the_default_namespace(swarm):
    await swarm.sign_in()
    await swarm.bind("edit", "default")
    for client in (swarm.admin, swarm.ed):
        async with aclosing(client.watch(["accounts"])) as batches:
            assert USER not in repr(await anext(batches))
    with pytest.raises(PermissionDenied):
        await swarm.ed.delete_objects([ObjectName(kind="account", name=USER)])
    with pytest.raises(NotFound):
        await swarm.admin.create_account_token("default", USER)
    assert swarm.people() == [USER]


async def test_only_an_administrator_has_the_settings_and_nobody_the_secret(swarm, provider):
    for call in (swarm.ed.sso, swarm.ed.remove_sso, lambda: swarm.ed.set_sso(provider.settings())):
        with pytest.raises(PermissionDenied):
            await call()
    admin = swarm.admin
    responses = [await admin.set_sso(provider.settings()), await admin.sso(), await admin.cluster()]
    responses += [await swarm.begin(), await swarm.sign_in(), await admin.audit_entries()]
    assert not any(SECRET.encode() in item.SerializeToString() for item in responses)


async def test_only_managers_forward_sign_ins_and_each_address_is_limited(swarm):
    async with swarm.managers.channel("m1", "worker:w1") as channel:
        with pytest.raises(grpc.aio.AioRpcError, match="not a manager"):
            await dispatcher(channel).SignIn(SignInRequest())
    steps = [swarm.step("m1") for _ in range(2 * gateway.STEPS_BURST)]
    errors = await asyncio.gather(*steps, return_exceptions=True)
    assert "not valid" in errors[0].message
    assert "too many sign-ins" in errors[-1].message


async def test_settings_that_cannot_work_change_nothing(unconfigured, provider):
    swarm = unconfigured
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for changes, message in [
            ({"issuer": f"http://127.0.0.1:{closed.getsockname()[1]}"}, "Connection refused"),
            ({"issuer": f"{provider.issuer}/realm"}, "404"),
            ({"credential_ttl_s": 86400}, "1 minute to 12 hours"),
            ({"issuer": "https://127.0.0.1:1", "ca_certificates_pem": b"x"}, "expected PEM"),
        ]:
            with pytest.raises(SwarmPyError, match=message):
                await swarm.admin.set_sso(provider.settings(**changes))
    assert not (await swarm.admin.sso()).HasField("settings")


async def test_a_providers_certificate_is_verified(unconfigured, tmp_path):
    swarm, now_s = unconfigured, time.time()
    authority = Authority.create("provider", now_s)
    pem, ca_file = tmp_path / "server.pem", tmp_path / "ca.pem"
    pem.write_bytes(b"".join(authority.sign_api_server(["127.0.0.1"], ttl_s=3600, now_s=now_s)))
    ca_file.write_bytes(authority.ca_certificate_pem)
    with oidc_provider(pem, ca_file) as swarm.provider:
        with pytest.raises(WrongState, match="certificate verify failed"):
            await swarm.admin.set_sso(swarm.provider.settings())
        settings = swarm.provider.settings(ca_certificates_pem=authority.ca_certificate_pem)
        await swarm.admin.set_sso(settings)
        assert (await swarm.sign_in()).user == USER
        settings.issuer = settings.issuer.replace("127.0.0.1", "localhost")
        with pytest.raises(WrongState, match="mismatch"):
            await swarm.admin.set_sso(settings)


def test_a_manager_does_not_load_the_libraries_before_they_are_used():
    program = "import sys, swarmpy.daemon.roles.manager; print(*sys.modules)"
    modules = set(subprocess.check_output([sys.executable, "-c", program], text=True).split())
    assert sign_in.__name__ in modules
    assert modules.isdisjoint({"authlib", "joserfc"})


@pytest.mark.parametrize("verified", [{}, {"email_verified": False}], ids=["Entra ID", "authentik"])
async def test_the_subject_admits_a_person_whose_address_is_never_verified(swarm, verified):
    person = {"sub": "x1", "email": "a@example.com", "groups": ["shop-team"], **verified}
    swarm.provider.behave(person=person, claims_in_token=True)
    with pytest.raises(PermissionDenied) as refused:
        await swarm.sign_in()
    assert "--username-claim sub" in refused.value.remedy
    await swarm.admin.set_sso(swarm.provider.settings(username_claim="sub"))
    admitted = await swarm.sign_in()
    assert (admitted.user, admitted.groups) == ("oidc:x1", ["oidc:shop-team"])
