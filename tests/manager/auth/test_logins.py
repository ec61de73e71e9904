"""A registry login of one namespace is of no use to another."""

import pytest

from swarmpy.agent.tasks.dependencies import DependencyCache
from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.errors import InUse, NotFound, PermissionDenied
from swarmpy.manager.dispatcher.assignments import image_assignments
from swarmpy.pb.control_pb2 import ObjectName
from tests.manager.auth.test_pod_security import warnings_of
from tests.manager.auth.test_references import service
from tests.manager.tenants import stack, tenants


@pytest.fixture
async def swarm():
    async with tenants() as fixture:
        yield fixture


def deploy(swarm, namespace, image):
    spec = service(f"{namespace}_x", image=image)
    return swarm.admin.apply_objects(stack(namespace, services=[spec]))


async def test_a_member_manages_only_the_logins_of_its_namespace(swarm):
    await swarm.admin.login_registry("r.test", "b", "x", namespace="b")
    await swarm.ed.login_registry("r.test", "a", "x", namespace="a")
    assert [row.username for row in await swarm.ed.registries(namespace="a")] == ["a"]
    for other in ("", "b"):
        for call in (
            swarm.ed.login_registry("r.test", "a", "x", namespace=other),
            swarm.ed.registries(namespace=other),
            swarm.ed.logout_registry("r.test", namespace=other),
        ):
            with pytest.raises(PermissionDenied):
                await call
    with pytest.raises(NotFound):
        await swarm.admin.logout_registry("r.test")
    await swarm.ed.logout_registry("r.test", namespace="a")
    assert [row.username for row in await swarm.admin.registries()] == ["b"]


async def test_neither_the_leader_nor_the_node_gives_a_task_a_foreign_login(swarm):
    await swarm.admin.login_registry("r.test/b", "b", "x", namespace="b")
    await swarm.admin.login_registry("r.test", "shared", "x")
    cache = DependencyCache()
    cache.registries = dict(swarm.store.view.registry_credentials.by_id())
    for namespace, expected in (("a", ["shared"]), ("b", ["b", "shared"])):
        await deploy(swarm, namespace, "r.test/b/app")
        planned = new_task(swarm.service(f"{namespace}_x"), slot=1)
        first, *logins = image_assignments(planned, swarm.store.view).items
        assert [item.registry_credential.username for item in logins] == expected
        assert [one.username for one in cache.for_task(first.task).registries.values()] == expected


async def test_a_login_names_only_the_services_that_it_takes_over(swarm):
    async def named(prefix, username, password="x", **options):
        texts = await warnings_of(swarm.admin.login_registry(prefix, username, password, **options))
        return [text.rpartition("images of ")[2] for text in texts if "replaces" in text]

    await deploy(swarm, "a", "r.test/a/app")
    await deploy(swarm, "b", "r.test/b/app")
    assert await named("r.test", "host") == []
    assert await named("r.test/a", "a") == ["a_x"]
    assert await named("r.test", "other") == ["b_x"]
    assert await named("r.test/b/app", "b", namespace="b") == []
    assert await named("r.test/b/app", "b", "renewed", namespace="b") == []
    assert await named("r.test/b/app", "other", namespace="b") == ["b_x"]


async def test_a_project_login_without_a_namespace_warns_that_members_can_use_it(swarm):
    texts = await warnings_of(swarm.admin.login_registry("r.test/b", "b", "x", verify=False))
    assert ["--namespace" in text for text in texts] == [True]


async def test_deleting_a_namespace_deletes_its_logins_and_removing_a_stack_does_not(swarm):
    for namespace in ("", "b", "c"):
        await swarm.admin.login_registry("r.test", "me", "x", namespace=namespace)
    await deploy(swarm, "c", "r.test/app")
    await swarm.admin.remove_stack("c")
    await swarm.admin.delete_objects([ObjectName(kind="stack", name="b")])
    with pytest.raises(InUse, match="is being removed"):
        await swarm.admin.login_registry("r.test", "me", "x", namespace="b")
    assert sorted(row.namespace for row in await swarm.admin.registries()) == ["", "c"]


async def remedy_of(call):
    with pytest.raises((NotFound, PermissionDenied)) as refused:
        await call
    return refused.value.remedy


async def test_a_member_is_told_the_namespaces_in_which_the_command_works(swarm):
    ed = swarm.ed
    await swarm.bind("view", "b")
    for call in (ed.login_registry("r.test", "a", "x"), ed.registries(), ed.logout_registry("r")):
        assert (await remedy_of(call)).endswith("with --namespace a")
    await swarm.bind("edit", "b")
    assert (await remedy_of(ed.registries())).endswith("with --namespace a or --namespace b")


async def test_removing_a_login_in_the_wrong_namespace_names_the_right_command(swarm):
    admin, rm = swarm.admin, "swarmpy registry rm"
    await admin.login_registry("r.test/b", "b", "x", namespace="b")
    await admin.login_registry("r.test", "all", "x")
    assert await remedy_of(admin.logout_registry("r.test/b")) == f"{rm} r.test/b --namespace b"
    assert await remedy_of(admin.logout_registry("r.test", namespace="b")) == f"{rm} r.test"
    assert await remedy_of(admin.logout_registry("other.test")) == "swarmpy registry ls"
    foreign = swarm.ed.logout_registry("r.test/b", namespace="a")
    assert await remedy_of(foreign) == "swarmpy registry ls --namespace a"
