"""Impersonation needs a permission, and limits a call to the impersonated user's permissions."""

import pytest

from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.rpc.call_metadata import IMPERSONATE, Impersonation, attached
from tests.manager.tenants import stack, tenants

ED, UNKNOWN_USER = "system:serviceaccount:a:ed", "system:serviceaccount:a:unknown"
SECRETS = AccessQuestion(verb="get", resource="secrets", namespace="a")


def acting_as(user, *groups):
    return attached(IMPERSONATE, Impersonation(user, groups).encode())


@pytest.fixture
async def swarm():
    async with tenants() as fixture:
        yield fixture


async def allow_impersonating(swarm, resource, *names):
    rule = {"verbs": ["impersonate"], "groups": [""], "resources": [resource], "names": names}
    await swarm.admin.apply_objects(
        ApplyObjectsRequest(roles=[{"name": resource, "rules": [rule]}])
    )
    await swarm.bind(resource)


async def test_an_administrator_gets_only_the_permissions_of_the_impersonated_user(swarm):
    with acting_as(UNKNOWN_USER):
        assert not (await swarm.admin.check_access(SECRETS)).allowed
        with pytest.raises(PermissionDenied, match=f"{UNKNOWN_USER} may not create configmaps"):
            await swarm.admin.apply_objects(stack(configs=[{"name": "a_x"}]))
    with acting_as(ED):
        await swarm.admin.apply_objects(stack(configs=[{"name": "a_x"}]))
        with pytest.raises(PermissionDenied):
            await swarm.admin.scale("b_web", 0)
        async for changes in swarm.admin.watch(["configs"]):
            assert [row.spec.name for row in changes.rows] == ["a_x.1"]
            break


async def test_an_account_needs_the_permission_for_the_user_and_for_each_group(swarm):
    with acting_as("alice"), pytest.raises(PermissionDenied, match="may not impersonate users"):
        await swarm.ed.check_access()
    await allow_impersonating(swarm, "users", "alice")
    with acting_as("alice"):
        assert (await swarm.ed.check_access()).user == "alice"
    for other in (["bob"], [UNKNOWN_USER], ["alice", "system:masters"]):
        with acting_as(*other), pytest.raises(PermissionDenied, match="may not impersonate"):
            await swarm.ed.check_access()
    await allow_impersonating(swarm, "groups")
    with acting_as("alice", "system:masters"):
        await swarm.ed.scale("b_web", 2)


async def test_checking_another_accounts_access_counts_as_impersonation(swarm):
    await swarm.admin.apply_objects(stack("b", accounts=[{"name": "b_other"}]))
    assert (await swarm.ed.check_access(SECRETS, account=ED)).allowed
    for other in ("system:serviceaccount:b:other", UNKNOWN_USER):
        with pytest.raises(PermissionDenied, match="may not impersonate"):
            await swarm.ed.check_access(SECRETS, account=other)


async def test_rules_are_listed_for_one_namespace(swarm):
    assert "secrets" in (await swarm.ed.access_rules("a"))[0].resources
    assert await swarm.ed.access_rules("b") == []
    rules = [(one.verbs, one.resources, one.paths) for one in await swarm.admin.access_rules("b")]
    assert rules == [(["*"], ["*"], []), (["*"], [], ["*"])]


@pytest.mark.parametrize("value", ["", "[]", '[""]', '["", "group"]', "[1]", '"alice"', "[" * 2000])
async def test_malformed_metadata_is_refused_and_not_ignored(swarm, value):
    with attached(IMPERSONATE, value), pytest.raises(InvalidInput, match="needs a user name"):
        await swarm.admin.scale("b_web", 0)
