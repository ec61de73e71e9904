"""Deploying a stack keeps the objects of its namespace that no deployment declared."""

import pytest

from swarmpy.core.stack.objects import NOT_IN_COMPOSE
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.specs_pb2 import StackSpec
from tests.manager.kubernetes.swarm import config_map, migrated, new, row, write
from tests.manager.tenants import stack

RBAC = "rbac.authorization.k8s.io/v1"
TEAM = [
    new("v1", "ServiceAccount", "ci"),
    new(
        RBAC, "Role", "reader", rules=[{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
    ),
    new(
        RBAC,
        "RoleBinding",
        "ci",
        roleRef={"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "reader"},
        subjects=[{"kind": "ServiceAccount", "name": "ci", "namespace": "a"}],
    ),
    new("networking.k8s.io/v1", "NetworkPolicy", "deny", spec={"podSelector": {}}),
    new("v1", "Service", "front", spec={"selector": {"app": "web"}, "ports": [{"port": 80}]}),
    new("v1", "ResourceQuota", "q", spec={"hard": {"pods": "3"}}),
]
INLINE_SECRET = "secrets: {pw: {content: x}}"


def compose(image, extra=""):
    text = f"services: {{web: {{image: {image}}}}}\n{extra}"
    return load_stack_text(text, name="a", deployed={}).spec


def names(swarm):
    view = swarm.store.view
    stack_id = view.stacks.resolve("a").id
    return {
        table: sorted(one.spec.name for one in view.table(table).by("stack_id", stack_id))
        for table in NOT_IN_COMPOSE
    }


async def test_deployments_plans_and_rollbacks_keep_the_access_of_a_team():
    async with migrated() as swarm:
        await swarm.admin.deploy(compose("demo:1"))
        await write(swarm.admin, *TEAM, config_map())
        before = names(swarm)
        assert all(before.values())
        for response in (
            await swarm.admin.plan_stack(compose("demo:1")),
            await swarm.admin.deploy(compose("demo:1")),
            await swarm.admin.deploy(compose("demo:2")),
            await swarm.admin.rollback_stack("a", 1),
            await swarm.admin.deploy(StackSpec(name="a")),
        ):
            removed = {change.kind for change in response.changes if change.action == "removed"}
            assert removed <= {"service", "network"}
        assert names(swarm) == before
        assert all(row(swarm, one["kind"], one["metadata"]["name"]) for one in TEAM)
        assert swarm.store.view.configs.by("family", "a_settings")


async def test_a_program_removes_only_what_its_previous_deployment_declared():
    async with migrated() as swarm:
        await swarm.admin.deploy(stack(accounts=[{"name": "a_x"}, {"name": "a_y"}]).stacks[0])
        await swarm.admin.deploy(stack(accounts=[{"name": "a_x"}]).stacks[0])
        assert names(swarm)["accounts"] == ["a_ed", "a_x"]
        await swarm.admin.deploy(StackSpec(name="a"))
        assert names(swarm)["accounts"] == ["a_ed"]


@pytest.mark.parametrize("extra", ["", INLINE_SECRET])
async def test_a_compose_file_keeps_what_a_program_has_deployed(extra):
    async with migrated() as swarm:
        await swarm.admin.deploy(stack(accounts=[{"name": "a_x"}]).stacks[0])
        await swarm.admin.deploy(compose("demo:1", extra))
        assert names(swarm)["accounts"] == ["a_ed", "a_x"]
