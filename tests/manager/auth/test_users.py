"""Users get credentials by one-time invitation, and nobody gains rights by managing them."""

import asyncio
import json
import time

import pytest

from swarmpy.client.client import Client
from swarmpy.core.auth.pod_security import ENFORCE_LABEL
from swarmpy.errors import (
    AlreadyExists,
    DaemonUnreachable,
    InvalidInput,
    NotFound,
    PermissionDenied,
    TokenRefused,
)
from swarmpy.manager.api.access.users import Users
from swarmpy.manager.auth.credential_check import PRESENTED
from swarmpy.pb import users_pb2 as api
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditQuery
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.grpc_transport import GrpcTransport
from swarmpy.rpc.peer import peer_of_certificate
from swarmpy.security.certificates import Authority, new_key_and_csr, read_certificate
from swarmpy.security.invitations import Invitation
from tests.manager.one_manager import leader_context
from tests.manager.team import manager_identity, team
from tests.manager.tenants import manifest, namespace, stack
from tests.support import builders

ALICE = "system:serviceaccount:a:alice"


@pytest.fixture
async def swarm(tmp_path):
    async with team(tmp_path) as fixture:
        yield fixture


async def may(client, verb, resource, where="a"):
    question = AccessQuestion(verb=verb, resource=resource, namespace=where)
    return (await client.check_access(question)).allowed


async def listed(client, where=""):
    return [(user.namespace, user.name, *user.roles) for user in await client.users(where)]


def level(swarm, name="a"):
    return swarm.store.view.stacks.resolve(name).labels.get(ENFORCE_LABEL)


async def test_an_invitation_gives_one_credential_with_the_role_in_one_namespace(swarm):
    added = await swarm.admin.add_user("alice", "a", role="edit")
    assert (added.created, added.user.state) == (True, api.USER_STATE_INVITED)
    results = await asyncio.gather(swarm.accept(added), swarm.accept(added), return_exceptions=True)
    [membership] = [result for result in results if not isinstance(result, TokenRefused)]
    assert membership.user.state == api.USER_STATE_ACTIVE
    assert membership.identity.key_pem != Invitation.parse(added.invitation).identity.key_pem
    assert (await swarm.admin.audit_entries(AuditQuery(verb="list"))).entries == []
    alice = await swarm.connect(membership.identity)
    assert (await alice.check_access()).user == ALICE
    assert await may(alice, "create", "deployments")
    assert not await may(alice, "get", "deployments", "b")
    [credential] = await swarm.admin.credentials("a:alice")
    assert credential.credential.expires_at_ms == membership.user.credential_expires_at_ms
    entries = (await swarm.admin.audit_entries()).entries
    assert ["user/a_alice", "role/edit"] in [one.objects for one in entries if one.verb == "add"]
    accepted = [one for one in entries if one.verb == "accept"]
    assert sorted((one.user, one.outcome == AUDIT_OUTCOME_DENIED) for one in accepted) == [
        (ALICE, False),
        (ALICE, True),
    ]


async def test_an_invitation_is_not_a_credential_and_a_credential_not_an_invitation(swarm):
    alice = await swarm.member("alice", "admin")
    added = await swarm.admin.add_user("alice", "a")
    invited = await swarm.connect(Invitation.parse(added.invitation).identity)
    for call in (invited.check_access, invited.users, invited.health, invited.services):
        with pytest.raises(PermissionDenied):
            await call()
    for client in (alice, swarm.admin, swarm.ed):
        with pytest.raises(TokenRefused, match="not an invitation"):
            await client.accept_invitation()


async def test_an_invitation_trusts_only_its_own_swarm(swarm):
    invitation = Invitation.parse((await swarm.admin.add_user("al", "a", role="view")).invitation)
    other = manager_identity(Authority.create("c1", time.time()))
    server = await GrpcTransport(lambda: other).serve("127.0.0.1:0", lambda _server: None)
    try:
        with pytest.raises(DaemonUnreachable):
            await Client.connect(server.address, identity=invitation.identity)
    finally:
        await server.stop(0)


async def test_an_invitation_expires_and_survives_an_invalid_request():
    ctx = await leader_context()
    users = Users(ctx)
    added = await users.add_user(
        api.AddUserRequest(name="al", namespace="a", role="edit", invitation_ttl_s=60)
    )
    certificate = read_certificate(Invitation.parse(added.invitation).identity.certificate_pem)
    PRESENTED.set(peer_of_certificate(certificate).certificate)

    async def state():
        return (await users.list_users(api.ListUsersRequest())).users[0].state

    with pytest.raises(InvalidInput):
        await users.accept_invitation(api.AcceptInvitationRequest(csr_pem=b"no request"))
    assert await state() == api.USER_STATE_INVITED
    await ctx.clock.advance(60)
    with pytest.raises(TokenRefused, match="has expired"):
        await users.accept_invitation(api.AcceptInvitationRequest(csr_pem=new_key_and_csr()[1]))
    assert await state() == api.USER_STATE_EXPIRED


async def test_adding_again_changes_the_role_and_replaces_the_invitation(swarm):
    alice = await swarm.member("alice", "edit")
    first = await swarm.admin.add_user("alice", "a")
    assert (first.created, first.user.roles) == (False, ["edit"])
    second = await swarm.admin.add_user("alice", "a", role="view")
    assert await may(alice, "get", "deployments")
    assert not await may(alice, "create", "deployments")
    with pytest.raises(TokenRefused, match="replaced"):
        await swarm.accept(first)
    assert (await swarm.accept(second)).user.roles == ["view"]


async def test_a_removed_user_leaves_nothing_to_a_new_one_of_its_name(swarm):
    alice = await swarm.member("alice", "edit")
    pending = await swarm.admin.add_user("alice", "a")
    bindings = [
        {"name": "b_own", "role": "edit", "users": [ALICE]},
        {"name": "b_shared", "role": "view", "users": [ALICE, "bob"]},
    ]
    await swarm.admin.apply_objects(stack("b", role_bindings=bindings))
    await swarm.admin.remove_user("alice", "a")
    remaining = {row.spec.name: row.spec.users for row in swarm.store.view.role_bindings}
    assert remaining == {"a_ed": ["system:serviceaccount:a:ed"], "b_shared": ["bob"]}
    await swarm.admin.add_user("alice", "a", role="view")
    with pytest.raises(PermissionDenied, match="no longer exists"):
        await alice.check_access()
    with pytest.raises(TokenRefused, match="was removed"):
        await swarm.accept(pending)
    with pytest.raises(NotFound):
        await swarm.admin.remove_user("ed", "a")  # a service account


async def test_members_outlast_their_stack_but_not_their_namespace(swarm):
    added = await swarm.admin.add_user("alice", "c", role="edit")
    assert (added.created_namespace, level(swarm, "c")) == (True, "baseline")
    for _ in range(2):
        await swarm.admin.deploy(StackSpec(name="c", services=[builders.service_spec("c_web")]))
    assert (await swarm.admin.remove_stack("c")).namespace_kept
    assert swarm.store.view.services.resolve("c_web").removing
    assert (await listed(swarm.admin), level(swarm, "c")) == ([("c", "alice", "edit")], "baseline")
    await swarm.admin.delete_objects([ObjectName(kind="stack", name="c")])
    assert swarm.store.view.stacks.resolve("c").removing


async def test_only_an_admin_manages_members_and_only_in_its_namespace(swarm):
    alice, bob = await swarm.member("alice", "admin"), await swarm.member("bob", "edit")
    await swarm.admin.add_user("alice", "b", role="view")
    for role in ("view", "edit", "admin"):
        assert (await alice.add_user("carol", "a", role=role)).user.added_by == ALICE
    assert await listed(alice) == [
        ("a", "alice", "admin"), ("a", "bob", "edit"), ("a", "carol", "admin"),
    ]  # fmt: skip
    assert await listed(bob) == [("a", "bob", "edit")]
    assert await listed(swarm.admin, "b") == [("b", "alice", "view")]
    for client, where in ((bob, "a"), (alice, "b"), (alice, "new")):
        with pytest.raises(PermissionDenied):
            await client.add_user("dave", where, role="view")
        with pytest.raises(PermissionDenied):
            await client.users(where)
        with pytest.raises(PermissionDenied):
            await client.remove_user("alice", where)
    await alice.remove_user("carol", "a")
    assert len(await alice.users()) == 2


async def test_an_admin_cannot_grant_more_than_it_has(swarm):
    alice = await swarm.member("alice", "admin")
    rule = {"verbs": ["update"], "groups": [""]}
    roles = [
        {"name": "a_quotas", "rules": [{**rule, "resources": ["resourcequotas"]}]},
        {"name": "a_configs", "rules": [{**rule, "resources": ["configmaps"]}]},
    ]
    await swarm.admin.apply_objects(stack(roles=roles))
    assert (await alice.add_user("bob", "a", role="configs")).user.roles == ["configs"]
    with pytest.raises(PermissionDenied, match="may not update resourcequotas"):
        await alice.add_user("bob", "a", role="quotas")
    await swarm.admin.add_user("carol", "a", role="quotas")
    others = ["system:serviceaccount:a:bob", "system:serviceaccount:a:absent"]
    await swarm.admin.apply_objects(
        stack("b", role_bindings=[{"name": "b_x", "role": "view", "users": others}])
    )
    for name, role in (("carol", ""), ("bob", ""), ("bob", "view"), ("absent", "view")):
        with pytest.raises(PermissionDenied, match="permissions that the caller lacks"):
            await alice.add_user(name, "a", role=role)
    assert await listed(alice) == [
        ("a", "alice", "admin"), ("a", "bob", "configs"), ("a", "carol", "quotas"),
    ]  # fmt: skip


async def test_edit_cannot_delete_a_user_or_take_over_its_binding(swarm):
    await swarm.admin.add_user("alice", "a", role="admin")
    account = [ObjectName(kind="account", name="a_alice")]
    with pytest.raises(PermissionDenied, match="delete members"):
        await swarm.ed.delete_objects(account)
    metadata = {"name": "alice", "namespace": "a"}
    text = json.dumps({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata})
    write = {"kind": "ServiceAccount", "json": text.encode(), **metadata}
    with pytest.raises(PermissionDenied, match="delete members"):
        await swarm.ed.write_kubernetes_objects([write])
    await swarm.admin.delete_objects(account)
    with pytest.raises(PermissionDenied, match="create members"):
        await swarm.ed.apply_objects(stack(accounts=[{"name": "a_alice"}]))


async def test_a_workload_cannot_name_a_user_as_its_service_account(swarm):
    await swarm.admin.add_user("alice", "a", role="admin")
    spec = {"serviceAccountName": "alice", "containers": [{"name": "c", "image": "hello"}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "namespace": "a"}}
    with pytest.raises(PermissionDenied, match="is a user"):
        await swarm.ed.apply_objects(manifest({**pod, "spec": spec}))


@pytest.mark.parametrize(
    ("label", "default", "flag", "applies", "after"),
    [
        (None, "", "", "baseline", "baseline"),
        (None, "privileged", "", "baseline", "baseline"),
        (None, "restricted", "", "restricted", None),
        ("privileged", "", "", "privileged", "privileged"),
        ("restricted", "", "", "restricted", "restricted"),
        (None, "", "privileged", "privileged", "privileged"),
        ("baseline", "", "restricted", "restricted", "restricted"),
    ],
)
async def test_a_namespace_without_a_level_gets_baseline(label, default, flag, applies, after):
    ctx = await leader_context()
    async with ctx.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            cluster.spec.default_pod_security = default
        tx.stacks.create(Stack(id="s", name="a", labels={ENFORCE_LABEL: label} if label else {}))
    request = api.AddUserRequest(name="al", namespace="a", role="edit", pod_security=flag)
    added = await Users(ctx).add_user(request)
    assert (added.pod_security, added.changed_pod_security) == (applies, label != after)
    assert ctx.store.view.stacks.get("s").labels.get(ENFORCE_LABEL) == after


async def test_a_viewer_changes_no_level_until_it_may_edit(swarm):
    for role in ("view", ""):
        await swarm.admin.add_user("al", "a", role=role)
        assert level(swarm) is None
    await swarm.admin.add_user("al", "a", role="edit")
    assert level(swarm) == "baseline"


async def test_an_admin_sets_only_the_default_level(swarm):
    alice = await swarm.member("alice", "admin")
    await swarm.admin.apply_objects(namespace("a", {}))
    for flag in ("privileged", "restricted"):
        with pytest.raises(PermissionDenied):
            await alice.add_user("bob", "a", role="edit", pod_security=flag)
    assert level(swarm) is None
    await alice.add_user("bob", "a", role="edit")
    assert level(swarm) == "baseline"


async def test_a_rejected_request_changes_nothing(swarm):
    rules = [{"verbs": ["get"], "groups": [""], "resources": ["pods"]}]
    await swarm.admin.apply_objects(stack("b", roles=[{"name": "b_own", "rules": rules}]))
    for error, changes in [
        (InvalidInput, {"name": "Alice"}),
        (InvalidInput, {"name": "a" * 62}),
        (InvalidInput, {"name": "default"}),
        (InvalidInput, {"namespace": ""}),
        (InvalidInput, {"role": ""}),
        (InvalidInput, {"role": "cluster-admin"}),
        (InvalidInput, {"pod_security": "strict"}),
        (InvalidInput, {"invitation_ttl_s": 31 * 86400}),
        (InvalidInput, {"credential_ttl_s": float("nan")}),
        (InvalidInput, {"addresses": ["no port"]}),
        (NotFound, {"role": "editor"}),
        (NotFound, {"role": "b_own"}),
        (AlreadyExists, {"name": "ed"}),
    ]:
        with pytest.raises(error):
            await swarm.admin.add_user(
                **{"name": "al", "namespace": "a", "role": "edit", **changes}
            )
    assert (await swarm.admin.users(), level(swarm)) == ([], None)
