"""Which bind mounts meet baseline, whichever call writes them, and which nodes get their tasks."""

import pytest

from swarmpy.core.auth.rbac import BUILT_IN_ROLES, Grant
from swarmpy.core.auth.users import only_views
from swarmpy.core.storage.host_paths import path_row
from swarmpy.errors import PermissionDenied
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND
from tests.manager.auth.test_pod_security import label
from tests.manager.auth.test_references import cron_job, service, workload
from tests.manager.tenants import tenants

OWN = "/var/lib/swarmpy-projects/a"


def bind(source, **fields):
    return {"mounts": [{"type": MOUNT_TYPE_BIND, "source": source, "target": "/m", **fields}]}


@pytest.fixture
async def swarm():
    async with tenants() as fixture:
        await label(fixture, "baseline")
        yield fixture


async def test_only_the_own_directory_and_the_time_zone_are_admitted(swarm):
    for fields in (
        bind("/etc/localtime", read_only=True),
        bind("/etc/timezone", read_only=True),
        bind(OWN),
        bind(f"{OWN}/data"),
    ):
        await swarm.ed.apply_objects(workload(**fields))
    await swarm.ed.apply_objects(cron_job(**bind(f"{OWN}/data")))
    assert (await swarm.ed.run_cron_job("a_x")).pod_security == "baseline"
    for fields in (
        *map(bind, (f"{OWN}b/data", f"{OWN}/../b", f"{OWN}/", "/var/lib/swarmpy-projects")),
        bind(OWN + '/{{".."}}/b'),
        bind(f"{OWN}/logs/x", sub_path="x"),
        bind(f"{OWN}/data", propagation="rshared"),
        bind(f"{OWN}/data", create=True),
        bind("/etc/localtime"),
        bind("/etc/timezone", read_only=True, create=True),
        bind("/etc/shadow", read_only=True),
    ):
        with pytest.raises(PermissionDenied, match="host path"):
            await swarm.ed.update_service("a_x", service(**fields))


@pytest.mark.accepts("StartsEmpty")
async def test_no_mount_is_inside_a_writable_one_of_the_stack(swarm):
    await swarm.ed.apply_objects(workload(**bind(f"{OWN}/data")))
    for source in (f"{OWN}/data/x", OWN):
        with pytest.raises(PermissionDenied, match="inside the writable mount"):
            await swarm.ed.apply_objects(workload("a_y", **bind(source)))
    await swarm.ed.apply_objects(workload("a_y", **bind(OWN, read_only=True)))
    await swarm.ed.update_service("a_x", service(**bind(f"{OWN}/data/x")))


async def test_a_member_cannot_plan_the_directories_of_another_stack(swarm):
    spec = StackSpec(name="b", services=[service("b_x", **bind("/var/lib/swarmpy-projects/b/x"))])
    with pytest.raises(PermissionDenied, match="may not"):
        await swarm.ed.plan_stack(spec)


async def test_a_member_backs_up_only_the_own_directory(swarm):
    spec = StackSpec(name="a", services=[service(**bind(f"{OWN}/data"))])
    spec.backup.policy.schedule = "@daily"
    await swarm.ed.deploy(spec)
    spec.backup.paths.append("/srv/other")
    with pytest.raises(PermissionDenied, match="administrator may back up the host path /srv"):
        await swarm.ed.deploy(spec)


async def test_a_member_neither_reads_nor_restores_the_backup_of_a_host_path(swarm):
    row = path_row("/srv/db", ())
    row.id, row.host_path.stack, row.node_ids[:] = "path", "a", ["m1"]
    async with swarm.store.update() as tx:
        tx.volumes.create(row)
    for into in ("", "a_copy"):
        with pytest.raises(PermissionDenied):
            await swarm.ed.restore_snapshot("/srv/db", into=into)


@pytest.mark.parametrize(("role", "expected"), [("view", True), ("edit", False), ("admin", False)])
def test_only_a_viewer_needs_no_pod_security(role, expected):
    assert only_views([Grant("a", BUILT_IN_ROLES[role])]) == expected
