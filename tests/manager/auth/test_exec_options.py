"""The user, variables and directory of a command are checked before a node gets them."""

import pytest

from swarmpy.core.auth.pod_security import BASELINE, RESTRICTED, check_exec_user
from swarmpy.errors import InvalidInput, PermissionDenied, SwarmPyError, WrongState
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, TASK_STATE_FAILED
from tests.manager.auth.test_pod_security import label
from tests.manager.auth.test_references import workload
from tests.manager.one_manager import put
from tests.manager.tenants import tenants
from tests.support import builders

ADMITTED = "is not running"
"""The task has ended, which the leader finds after it has checked the options."""


@pytest.fixture
async def swarm():
    async with tenants() as fixture:
        await fixture.admin.apply_objects(workload())
        await add_task(fixture)
        yield fixture


async def add_task(swarm, task_id="t1", *, on="m1", pod_security=""):
    task = builders.task(task_id, on=on, state=TASK_STATE_FAILED)
    task.service_id, task.pod_security = swarm.service("a_x").id, pod_security
    await put(swarm.store, tasks=[task])


async def run(client, task_id="t1", argv=("id",), **options):
    return [output async for output in client.exec(task_id, argv, **options)]


@pytest.mark.parametrize(
    "user",
    ["0", "00", "+0", "-0", " 0", "0:33", ":33", "root", "git", "4294967296", "1\n", "\u0661"],
)
def test_restricted_refuses_every_user_that_may_be_root(user):
    check_exec_user(user, BASELINE)
    with pytest.raises(PermissionDenied, match="a number other than 0"):
        check_exec_user(user, RESTRICTED)


@pytest.mark.parametrize("user", ["", "33", "033", "33:33", "33:0", "33:www-data"])
def test_restricted_admits_the_users_that_it_admits_for_a_container(user):
    check_exec_user(user, RESTRICTED)


async def test_a_task_that_was_admitted_under_restricted_gets_no_root(swarm):
    await add_task(swarm, "t2", pod_security=RESTRICTED)
    for client in (swarm.ed, swarm.admin):
        with pytest.raises(SwarmPyError, match="violates PodSecurity"):
            await run(client, "t2", user="0")
        with pytest.raises(WrongState, match=ADMITTED):
            await run(client, "t2", user="33")


async def test_the_callers_level_applies_to_a_task_that_was_admitted_without_one(swarm):
    with pytest.raises(WrongState, match=ADMITTED):
        await run(swarm.ed, user="root")
    await swarm.admin.update_cluster(ClusterSpec(default_pod_security=RESTRICTED))
    with pytest.raises(SwarmPyError, match="violates PodSecurity"):
        await run(swarm.ed, user="root")
    with pytest.raises(WrongState, match=ADMITTED):
        await run(swarm.admin, user="root")
    await label(swarm, RESTRICTED)
    with pytest.raises(SwarmPyError, match="violates PodSecurity"):
        await run(swarm.admin, user="root")


async def test_a_member_cannot_choose_the_user_in_a_task_with_access_to_its_host(swarm):
    task = builders.task("t2", on="m1", state=TASK_STATE_FAILED)
    task.service_id = swarm.service("a_x").id
    task.spec.containers.add().mounts.add(type=MOUNT_TYPE_BIND, source="/etc", target="/host")
    await put(swarm.store, tasks=[task])
    await swarm.admin.update_cluster(ClusterSpec(default_pod_security=BASELINE))
    with pytest.raises(SwarmPyError, match="only an administrator may choose the user"):
        await run(swarm.ed, "t2", user="33")
    for client, options in ((swarm.ed, {"working_dir": "/"}), (swarm.admin, {"user": "0"})):
        with pytest.raises(WrongState, match=ADMITTED):
            await run(client, "t2", **options)


async def test_invalid_options_are_refused_without_quoting_a_value(swarm):
    for options, message in (
        ({"working_dir": "tmp"}, "an absolute path"),
        ({"environment": {"A=B": "hidden"}}, "one without '='"),
        ({"environment": {"A": "hidden\0"}}, "NUL byte"),
        ({"argv": (), "user": "33"}, "attach takes no options"),
    ):
        with pytest.raises(InvalidInput, match=message) as raised:
            await run(swarm.admin, **options)
        assert "hidden" not in raised.value.message
