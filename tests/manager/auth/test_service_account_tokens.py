"""Bearer tokens: who gets one, what it is valid for, and when it is renewed and ends."""

import base64
import json
import random
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.core.auth.service_accounts import DIRECTORY
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.manager.auth.credential_check import FOR_CREDENTIAL, authenticate_token
from swarmpy.manager.dispatcher.assignments import assignments_for, diff_assignments
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.manager.dispatcher.task_tokens import TaskTokens
from swarmpy.manager.forwarding import FOR_ACCOUNT
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.access_pb2 import AccessRule, AccountSpec, RoleBindingSpec, RoleSpec
from swarmpy.pb.objects_pb2 import Account, Cluster, Network, Role, RoleBinding, Stack
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_EPHEMERAL, TASK_STATE_COMPLETE, TASK_STATE_RUNNING
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.security.certificates import Authority
from swarmpy.store.view import View
from tests.manager.one_manager import AUTHORITY, put
from tests.manager.two_managers import Managers, control, two_managers
from tests.support import builders


@dataclass
class SetClock:
    now_s: float = 1_750_000_000.0

    def now(self):
        return self.now_s


def cluster_with(authority):
    return Cluster(
        id="c1", ca_certificate_pem=authority.ca_certificate_pem, ca_key_pem=authority.ca_key_pem
    )


def account(account_id, stack_id, name, **spec):
    return Account(id=account_id, stack_id=stack_id, spec=AccountSpec(name=name, **spec))


def web_service(account_name):
    service = builders.service("web")
    service.stack_id, service.spec.name = "s1", "shop_web"
    service.spec.task.service_account.name = account_name
    return service


class Swarm:
    """The namespace shop, with an account "app" and one task on the node w1."""

    def __init__(self, account_name="app"):
        self.view, self.clock = View(), SetClock()
        self.tokens = TaskTokens(self.clock, random.Random(1))
        service = web_service(account_name)
        self.task = builders.task("t1", of=service, slot=1, on="w1", state=TASK_STATE_RUNNING)
        self.task.addresses.add(network_id="n1", address="10.244.0.2/16")
        pods = Network(id="n1", spec=NetworkSpec(name="pods"), subnet="10.244.0.0/16")
        self.put("clusters", cluster_with(AUTHORITY))
        self.put("stacks", Stack(id="s1", name="shop"))
        self.put("accounts", account("a1", "s1", "shop_app"))
        self.put("networks", pods)
        self.put("services", service)
        self.put("tasks", self.task)

    def put(self, table, row):
        self.view.table(table).put(row.id, row)

    def assignments(self, node_id="w1"):
        return assignments_for(node_id, self.view, Balancers(), self.tokens)

    def files(self):
        secrets = [item for (table, _), item in self.assignments().items() if table == "secrets"]
        return {key: data.decode() for one in secrets for key, data in one.spec.entries.items()}

    def authenticate(self, token):
        return authenticate_token(self.view, token, self.clock.now())


def test_a_node_gets_the_token_of_its_task_only_as_a_secret():
    swarm = Swarm()
    files, task = swarm.files(), swarm.assignments()["tasks", "t1"]
    credential = swarm.authenticate(files["token"])
    assert (credential.account_id, credential.task_id, files["namespace"]) == ("a1", "t1", "shop")
    assert files["token"].encode() not in task.SerializeToString()  # nodes write tasks to disk
    assert f"{DIRECTORY}/token" in [file.target for file in task.spec.containers[0].secrets]
    assert task.environment["KUBERNETES_SERVICE_HOST"] == "10.244.255.253"
    assert swarm.assignments("w2") == {}


def test_a_token_is_renewed_halfway_and_the_old_one_lasts_until_it_expires():
    swarm = Swarm()
    before, first = swarm.assignments(), swarm.files()["token"]
    swarm.clock.now_s += 1799
    assert swarm.tokens.nodes_to_renew(swarm.view) == set()
    assert diff_assignments(before, swarm.assignments(), 1) is None
    swarm.clock.now_s += 1
    assert swarm.tokens.nodes_to_renew(swarm.view) == {"w1"}
    diff = diff_assignments(before, swarm.assignments(), 1)
    assert [item.WhichOneof("item") for item in diff.changed] == ["secret", "newest"]
    second = swarm.files()["token"]
    assert swarm.authenticate(first).serial != swarm.authenticate(second).serial
    swarm.clock.now_s += 1800
    assert swarm.authenticate(second).account_id == "a1"
    with pytest.raises(PermissionDenied, match="has expired"):
        swarm.authenticate(first)


def test_no_task_gets_the_token_of_a_user():
    swarm, user = Swarm(), account("a1", "s1", "shop_app")
    user.user.added_by = "system:admin"
    swarm.put("accounts", user)
    assert swarm.files() == {}


def test_a_token_ends_with_its_task():
    swarm = Swarm()
    token = swarm.files()["token"]
    service = swarm.view.services.get(swarm.task.service_id)
    swarm.put("tasks", builders.task("t1", of=service, on="w1", state=TASK_STATE_COMPLETE))
    assert swarm.files() == {}
    with pytest.raises(PermissionDenied, match="has ended"):
        swarm.authenticate(token)


def test_a_token_ends_with_its_account_even_if_the_name_is_used_again():
    swarm = Swarm()
    token = swarm.files()["token"]
    swarm.view.accounts.drop("a1")
    assert swarm.files() == {}
    swarm.put("accounts", account("a2", "s1", "shop_app"))
    assert swarm.authenticate(swarm.files()["token"]).account_id == "a2"
    with pytest.raises(PermissionDenied, match="no longer exists"):
        swarm.authenticate(token)


def test_a_token_ends_with_its_ca_and_the_task_gets_a_new_one():
    swarm = Swarm()
    token = swarm.files()["token"]
    successor = Authority.create("c1", swarm.clock.now(), "swarmpy-ca-2")
    swarm.put("clusters", cluster_with(successor))
    assert swarm.authenticate(swarm.files()["token"]).issuer == "swarmpy-ca-2"
    assert swarm.files()["ca.crt"].encode() == successor.ca_certificate_pem
    with pytest.raises(PermissionDenied, match="not issued by"):
        swarm.authenticate(token)


def encoded(value):
    return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")


def test_altered_and_malformed_tokens_are_refused():
    swarm = Swarm()
    header, payload, signature = swarm.files()["token"].split(".")
    claims = json.loads(base64.urlsafe_b64decode(payload + "=="))
    for token in (
        f"{header}.{encoded({**claims, 'exp': claims['exp'] + 1})}.{signature}",
        f"{encoded({'alg': 'none'})}.{payload}.",
        f"{header}.{payload}.{'A' * 86}",
        f"{header}.{payload}.{signature[:-1]}",
        f"{header}.{payload}.{signature}\n",
        "é.é.é",
        "",
    ):
        with pytest.raises(PermissionDenied, match="not issued by"):
            swarm.authenticate(token)


def test_a_projected_token_for_another_audience_is_useless_at_the_api():
    swarm = Swarm()
    swarm.task.spec.service_account.automount = False
    swarm.task.spec.service_account.tokens.add(audience="vault")
    swarm.task.spec.containers[0].service_account_files.add(key="token-0", target="/vault/token")
    assert "token" not in swarm.files()
    with pytest.raises(PermissionDenied, match="another audience"):
        swarm.authenticate(swarm.files()["token-0"])


@pytest.mark.parametrize(
    ("of_task", "account_opts_out", "has_token"),
    [(None, False, True), (None, True, False), (True, True, True), (False, False, False)],
)
def test_the_task_s_automount_setting_overrides_the_account_s(of_task, account_opts_out, has_token):
    swarm = Swarm()
    swarm.put("accounts", account("a1", "s1", "shop_app", no_automount=account_opts_out))
    if of_task is not None:
        swarm.task.spec.service_account.automount = of_task
    assert ("token" in swarm.files()) == has_token


@pytest.mark.parametrize(
    ("target", "read_only", "has_token"),
    [(DIRECTORY, False, False), ("/run/secrets", True, False), ("/var/run", False, True)],
)
def test_a_container_s_own_mount_takes_precedence(target, read_only, has_token):
    swarm = Swarm()
    mounts = swarm.task.spec.containers[0].mounts
    mounts.add(type=MOUNT_TYPE_EPHEMERAL, source="v", target=target, read_only=read_only)
    assert ("token" in swarm.files()) == has_token


def test_the_default_account_needs_no_object_and_ends_with_its_namespace():
    swarm = Swarm("default")
    token = swarm.files()["token"]
    assert swarm.authenticate(token).task_id == "t1"
    swarm.view.stacks.drop("s1")
    with pytest.raises(PermissionDenied, match="no longer exists"):
        swarm.authenticate(token)


def test_a_name_with_an_underscore_does_not_reach_another_namespace():
    swarm = Swarm("eu_admin")
    swarm.put("stacks", Stack(id="s2", name="shop_eu"))
    swarm.put("accounts", account("a2", "s2", "shop_eu_admin"))
    assert swarm.files() == {}


@pytest.mark.parametrize(
    "host", ["kubernetes.default.svc", "*.default.svc", "kubernetes.default.svc.cluster.local"]
)
def test_a_route_gets_no_certificate_for_the_api_s_names(host):
    with pytest.raises(InvalidInput, match="reserved for the Kubernetes API"):
        AUTHORITY.sign_host(host, ttl_s=60, now_s=SetClock().now())


# --- through the control API


def binding(name, role, stack_id="s1"):
    spec = RoleBindingSpec(name=f"{name}-{role}", role=role, users=[f"{USER_PREFIX}shop:{name}"])
    return RoleBinding(id=spec.name, stack_id=stack_id, spec=spec)


def role(name, verb, resource, *names):
    rule = AccessRule(verbs=[verb], groups=[""], resources=[resource], names=names)
    return Role(id=name, spec=RoleSpec(name=name, rules=[rule]))


@pytest.fixture
async def managers(tmp_path: Path) -> AsyncIterator[Managers]:
    async with two_managers(audit_dir=tmp_path) as cluster:
        service = web_service("app")
        await put(
            cluster.stores["m1"],
            stacks=[Stack(id="s1", name="shop"), Stack(id="s2", name="blog")],
            services=[service],
            tasks=[builders.task("t1", of=service, slot=1, on="w1", state=TASK_STATE_RUNNING)],
            accounts=[
                account(name, "s1", f"shop_{name}")
                for name in ("app", "editor", "trusted", "issuer", "global", "neighbour")
            ],
            roles=[
                role("issue", "create", "serviceaccounts/token", "app"),
                role("act", "impersonate", "serviceaccounts", "global"),
            ],
            role_bindings=[
                binding("app", "view"),
                binding("editor", "edit"),
                binding("trusted", "edit"),
                binding("trusted", "act"),
                binding("issuer", "issue"),
                binding("global", "view", stack_id=""),
                binding("neighbour", "view", stack_id="s2"),
            ],
        )
        yield cluster


async def call(managers, who, method, request, at="m2"):
    async with managers.channel(at, who and f"account:{who}") as channel:
        with convert_grpc_errors():
            return await getattr(control(channel), method)(request)


def token_request(name, **fields):
    return api.CreateAccountTokenRequest(namespace="shop", account=name, **fields)


async def test_issuing_a_token_needs_its_own_permission_and_is_audited(managers, tmp_path):
    for who, name in (("editor", "app"), ("issuer", "global"), ("issuer", "missing")):
        with pytest.raises(PermissionDenied, match="may not create serviceaccounts/token"):
            await call(managers, who, "CreateAccountToken", token_request(name))
    with pytest.raises(NotFound):
        await call(managers, "", "CreateAccountToken", token_request("missing"))
    issued = await call(managers, "issuer", "CreateAccountToken", token_request("app"))
    managers.audit_logs["m2"].close()
    text = "".join(path.read_text() for path in (tmp_path / "m2").iterdir())
    assert "account/shop_app/token" in text.splitlines()[-1]
    assert issued.token.rpartition(".")[2] not in text


async def test_an_issued_token_is_listed_and_a_dry_run_issues_none(managers):
    dry = await call(managers, "", "CreateAccountToken", token_request("app", dry_run=True))
    issued = await call(managers, "", "CreateAccountToken", token_request("app"))
    listed = await call(managers, "", "ListCredentials", api.ListCredentialsRequest())
    credential = authenticate_token(managers.stores["m1"].view, issued.token, 0)
    assert dry.token == ""
    assert [row.credential.id for row in listed.credentials] == [credential.serial]


@pytest.mark.parametrize("at", ["m1", "m2"], ids=["leader", "follower"])
async def test_a_watch_ends_with_the_pod_of_its_token(managers, at):
    store = managers.stores["m1"]
    identity = TaskTokens(SetClock(4e9), random.Random(1)).identity_of(
        store.view.tasks.get("t1"), store.view
    )
    credential = authenticate_token(store.view, identity.secret.spec.entries["token"].decode(), 4e9)
    metadata = [(FOR_ACCOUNT, "app"), (FOR_CREDENTIAL, credential.encode())]
    async with managers.channel(at) as channel:
        batches = control(channel).Watch(api.WatchRequest(tables=["stacks"]), metadata=metadata)
        assert [change.stack.name for change in (await batches.read()).changes] == ["shop"]
        async with store.update() as tx:
            tx.tasks.delete("t1")
        with pytest.raises(PermissionDenied, match="has ended"), convert_grpc_errors():
            await batches.read()


@pytest.mark.parametrize(
    ("who", "name", "is_allowed"),
    [
        ("editor", "default", True),
        ("editor", "issuer", True),
        ("editor", "global", False),
        ("editor", "neighbour", False),
        ("trusted", "global", True),
        ("trusted", "neighbour", False),
    ],
)
async def test_an_account_with_rights_elsewhere_needs_impersonation(
    managers, who, name, is_allowed
):
    [stored] = managers.stores["m1"].view.services
    request = api.UpdateServiceRequest(
        service=stored.id, version=stored.version, spec=web_service(name).spec
    )
    if is_allowed:
        await call(managers, who, "UpdateService", request)
    else:
        with pytest.raises(PermissionDenied, match="has rights outside its namespace"):
            await call(managers, who, "UpdateService", request)
    [stored] = managers.stores["m1"].view.services
    assert stored.spec.task.service_account.name == (name if is_allowed else "app")
