"""RBAC over real gRPC: an account can do what its roles allow, on any manager."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
from google.protobuf.message import Message

from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.errors import PermissionDenied
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.access_pb2 import (
    AccessQuestion,
    AccessRule,
    AccountSpec,
    RoleBindingSpec,
    RoleSpec,
)
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_BLOCKED,
    CANARY_STATE_PROMOTED,
    ROLLOUT_STATE_PAUSED,
    Account,
    Role,
    RoleBinding,
    Secret,
    Stack,
)
from swarmpy.pb.specs_pb2 import SecretSpec, StackSpec
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.manager.one_manager import put
from tests.manager.two_managers import Managers, control, two_managers
from tests.support import builders

VIEWER = "account:viewer"
DEPLOYER = "account:deployer"
LIST_PODS = AccessQuestion(verb="list", resource="pods", namespace="shop")


@pytest.fixture
async def managers() -> AsyncIterator[Managers]:
    """Stacks shop and blog with one service each. One account may view the shop's pods, and another
    may edit the shop.
    """
    rule = AccessRule(verbs=["get", "list"], groups=[""], resources=["pods"])
    async with two_managers() as cluster:
        shop, blog = builders.service("web"), builders.service("blog")
        shop.stack_id, shop.spec.name, blog.stack_id = "s1", "shop_web", "s2"
        tasks = [builders.task("t1", of=shop, slot=1), builders.task("t2", of=blog, slot=1)]
        bound = {
            "shop_view": RoleBindingSpec(role="viewer", users=[f"{USER_PREFIX}shop:viewer"]),
            "shop_edit": RoleBindingSpec(role="edit", users=[f"{USER_PREFIX}shop:deployer"]),
        }
        await put(
            cluster.stores["m1"],
            stacks=[Stack(id="s1", name="shop"), Stack(id="s2", name="blog")],
            services=[shop, blog],
            tasks=tasks,
            secrets=[Secret(id="x", stack_id="s2", spec=SecretSpec(name="blog_key", data=b"hush"))],
            accounts=[
                Account(id=name, stack_id="s1", spec=AccountSpec(name=f"shop_{name}"))
                for name in ("viewer", "deployer")
            ],
            roles=[Role(id="r", spec=RoleSpec(name="viewer", rules=[rule]))],
            role_bindings=[
                RoleBinding(id=name, stack_id="s1", spec=spec) for name, spec in bound.items()
            ],
        )
        yield cluster


async def visible_ids(managers: Managers, at: str, who: str, *reads: AccessQuestion) -> set[str]:
    """Return the ids of all objects in the first batch of an unfiltered watch."""
    async with managers.channel(at, who) as channel:
        batches = control(channel).Watch(api.WatchRequest(reads=reads))
        with convert_grpc_errors():
            batch = await batches.read()
        batches.cancel()
    return {getattr(change, change.WhichOneof("row")).id for change in batch.changes}


@pytest.mark.parametrize("at", ["m1", "m2"], ids=["leader", "follower"])
async def test_an_account_sees_only_the_objects_that_it_may_read(
    managers: Managers, at: str
) -> None:
    rows = await visible_ids(managers, at, VIEWER, LIST_PODS)
    assert {"s1", "t1"} <= rows
    assert rows.isdisjoint({"s2", "t2", "x", "viewer", "r", "shop_view"})


async def test_a_rule_for_one_name_exposes_only_that_object(managers: Managers) -> None:
    rule = AccessRule(verbs=["get"], groups=[""], resources=["secrets"], names=["key"])
    async with managers.stores["m1"].update() as tx:
        tx.secrets.create(Secret(id="y", stack_id="s2", spec=SecretSpec(name="blog_other")))
        tx.roles.create(Role(id="k", spec=RoleSpec(name="key", rules=[rule])))
        bound = RoleBindingSpec(name="key", role="key", users=[f"{USER_PREFIX}shop:viewer"])
        tx.role_bindings.create(RoleBinding(id="k", stack_id="s2", spec=bound))
    key = AccessQuestion(verb="get", resource="secrets", namespace="blog", name="key")
    rows = await visible_ids(managers, "m1", VIEWER, key)
    assert {"x", "s2"} <= rows
    assert "y" not in rows


@pytest.mark.parametrize("at", ["m1", "m2"], ids=["leader", "follower"])
async def test_a_denial_names_the_missing_permission(managers: Managers, at: str) -> None:
    pods_of_blog = AccessQuestion(verb="list", resource="pods", namespace="blog")
    with pytest.raises(PermissionDenied) as error:
        await visible_ids(managers, at, VIEWER, pods_of_blog)
    assert error.value.message == (
        "system:serviceaccount:shop:viewer may not list pods in namespace 'blog'"
    )
    assert '{apiGroups: [""], resources: ["pods"], verbs: ["list"]}' in error.value.remedy


def deployed(stack: str, secret: str = "") -> api.ApplyObjectsRequest:
    spec = builders.service_spec(f"{stack}_new")
    if secret:
        spec.task.containers[0].secrets.append(FileReference(name=secret, target="/key"))
    return api.ApplyObjectsRequest(stacks=[StackSpec(name=stack, services=[spec])])


CLUSTER_BINDING = api.ApplyObjectsRequest(
    role_bindings=[RoleBindingSpec(name="me", role="cluster-admin")]
)
NAMESPACE_BINDING = api.ApplyObjectsRequest(
    stacks=[StackSpec(name="shop", role_bindings=[RoleBindingSpec(name="shop_me", role="admin")])]
)


@pytest.mark.parametrize(
    ("who", "call", "request_", "missing"),
    [
        (VIEWER, "RemoveTask", api.RemoveTaskRequest(task="t1"), "delete pods"),
        (VIEWER, "ScaleService", api.ScaleServiceRequest(service="shop_web"), "patch deploym"),
        (VIEWER, "PromoteService", api.PromoteServiceRequest(service="shop_web"), "patch deploym"),
        (VIEWER, "ListNodes", api.ListNodesRequest(), "requires cluster-admin"),
        (VIEWER, "GetUnlockKey", api.GetUnlockKeyRequest(), "requires cluster-admin"),
        (VIEWER, "ApplyObjects", deployed("shop"), "create deployments 'new'"),
        (DEPLOYER, "ApplyObjects", deployed("blog"), "create deployments 'new' in namespace 'b"),
        (DEPLOYER, "ApplyObjects", deployed("shop", "blog_key"), "get secrets 'key' in namespace"),
        (DEPLOYER, "ApplyObjects", deployed("new"), "create namespaces 'new'"),
        (DEPLOYER, "ApplyObjects", CLUSTER_BINDING, "requires cluster-admin"),
        (DEPLOYER, "ApplyObjects", NAMESPACE_BINDING, "requires cluster-admin"),
        (DEPLOYER, "CertifyAccount", api.CertifyAccountRequest(account="viewer"), "cluster-admin"),
        ("account:gone", "CheckAccess", api.CheckAccessRequest(), "no longer exists"),
    ],
)
async def test_a_denied_call_changes_nothing(
    managers: Managers, who: str, call: str, request_: Message, missing: str
) -> None:
    before = managers.stores["m1"].index
    async with managers.channel("m2", who) as channel:
        with pytest.raises(PermissionDenied, match=missing), convert_grpc_errors():
            await getattr(control(channel), call)(request_)
    assert managers.stores["m1"].index == before


async def test_an_account_that_may_edit_a_namespace_deploys_there(managers: Managers) -> None:
    async with managers.channel("m2", DEPLOYER) as channel:
        response = await control(channel).ApplyObjects(deployed("shop"))
        assert [change.action for change in response.changes] == ["created"]
        scaled: Any = await control(channel).ScaleService(
            api.ScaleServiceRequest(service="shop_new", replicas=4)
        )
        assert scaled.spec.replicated.replicas == 4
        gone = api.DeleteObjectsRequest(objects=[api.ObjectName(kind="service", name="shop_new")])
        assert [
            change.action for change in (await control(channel).DeleteObjects(gone)).changes
        ] == ["removed"]


async def test_an_account_that_may_edit_a_namespace_promotes_a_canary(managers: Managers) -> None:
    store = managers.stores["m1"]
    async with store.update() as tx:
        with tx.services.edit(store.view.services.resolve("shop_web").id) as row:
            row.rollout.state, row.rollout.canary.state = ROLLOUT_STATE_PAUSED, CANARY_STATE_BLOCKED
            row.rollout.spec_version = row.spec_version
    async with managers.channel("m2", DEPLOYER) as channel:
        request = api.PromoteServiceRequest(service="shop_web")
        promoted: Any = await control(channel).PromoteService(request)
    assert promoted.rollout.canary.state == CANARY_STATE_PROMOTED
    assert "CanaryPromoted" in {event.reason for event in store.view.events}


async def test_a_watch_ends_when_its_account_is_deleted(managers: Managers) -> None:
    async with managers.channel("m2", VIEWER) as channel:
        batches = control(channel).Watch(api.WatchRequest(tables=["tasks"], reads=[LIST_PODS]))
        assert (await batches.read()).resync
        async with managers.stores["m1"].update() as tx:
            tx.accounts.delete("viewer")
            tx.tasks.delete("t1")
        with pytest.raises(PermissionDenied, match="no longer exists"), convert_grpc_errors():
            await batches.read()


async def test_an_account_can_check_only_its_own_permissions(managers: Managers) -> None:
    async with managers.channel("m1", VIEWER) as channel:
        request = api.CheckAccessRequest(account="shop_deployer", question=LIST_PODS)
        with pytest.raises(PermissionDenied, match="may not impersonate"), convert_grpc_errors():
            await control(channel).CheckAccess(request)
        response = await control(channel).CheckAccess(api.CheckAccessRequest(question=LIST_PODS))
    assert (response.user, response.allowed) == ("system:serviceaccount:shop:viewer", True)


async def test_a_worker_cannot_call_on_behalf_of_an_account(managers: Managers) -> None:
    async with managers.channel("m1", "worker:w1") as channel:
        claim = (("swarmpy-for-account", "deployer"),)
        with pytest.raises(PermissionDenied, match="worker"), convert_grpc_errors():
            await control(channel).CheckAccess(api.CheckAccessRequest(), metadata=claim)
