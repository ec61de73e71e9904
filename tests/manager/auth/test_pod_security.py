"""Namespace labels and the cluster default decide which workloads are admitted."""

import pytest

from swarmpy.core.auth.pod_security import ENFORCE_LABEL, LABEL_PREFIX, WARN_LABEL
from swarmpy.core.findings.finding import uncoded
from swarmpy.core.orchestrator.task_factory import new_task, successor
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.manager.auth.default_level import set_default_level
from swarmpy.pb.specs_pb2 import ClusterSpec, StackSpec
from swarmpy.rpc import call_warnings
from tests.manager.auth.test_references import cron_job, service, volume, workload
from tests.manager.tenants import namespace, stack, tenants

PRIVILEGED = {"host": {"privileged": True}}
CONFINED = {
    "user": "1000",
    "cap_drop": ["ALL"],
    "host": {"security_options": ["no-new-privileges"]},
}
BIND = {"name": "a_root", "options": {"type": "none", "o": "bind", "device": "/"}}


@pytest.fixture
async def swarm():
    """A swarm whose default level admits everything."""
    async with tenants() as fixture:
        await fixture.admin.update_cluster(ClusterSpec(default_pod_security="privileged"))
        yield fixture


async def warnings_of(call):
    texts = []
    with call_warnings.handled_by(texts.append):
        await call
    return texts


def label(swarm, level, key=ENFORCE_LABEL):
    return swarm.admin.apply_objects(namespace("a", {key: level}))


async def test_baseline_is_the_default_for_accounts():
    async with tenants() as swarm:
        with pytest.raises(PermissionDenied, match='violates PodSecurity "baseline:latest"'):
            await swarm.ed.apply_objects(workload(**PRIVILEGED))
        await swarm.admin.apply_objects(workload(**PRIVILEGED))


async def test_with_the_default_privileged_everything_is_admitted(swarm):
    assert await warnings_of(swarm.ed.apply_objects(workload(**PRIVILEGED))) == []
    assert swarm.service("a_x").pod_security == ""


async def test_the_enforce_label_applies_to_every_caller_and_api(swarm):
    await swarm.ed.apply_objects(stack(volumes=[BIND]))
    await label(swarm, "baseline")
    await swarm.ed.apply_objects(workload())
    before = swarm.store.index
    dry = workload(**PRIVILEGED)
    dry.dry_run = True
    compose = StackSpec(name="a", services=[service(**PRIVILEGED)])
    for call in (
        lambda: swarm.ed.apply_objects(workload("a_new", **PRIVILEGED)),
        lambda: swarm.ed.apply_objects(dry),
        lambda: swarm.ed.apply_objects(cron_job(**PRIVILEGED)),
        lambda: swarm.ed.apply_objects(volume("a_root")),
        lambda: swarm.ed.apply_objects(volume('a_{{"root"}}')),
        lambda: swarm.ed.apply_objects(stack(volumes=[{**BIND, "name": "a_more"}])),
        lambda: swarm.ed.update_service("a_x", service(**PRIVILEGED)),
        lambda: swarm.admin.deploy(compose),
        lambda: swarm.admin.plan_stack(compose),
    ):
        with pytest.raises(PermissionDenied, match='violates PodSecurity "baseline:latest"'):
            await call()
    assert swarm.store.index == before


async def test_the_default_applies_only_to_other_accounts_in_unlabelled_namespaces(swarm):
    await swarm.admin.update_cluster(ClusterSpec(default_pod_security="restricted"))
    with pytest.raises(PermissionDenied, match="must drop ALL"):
        await swarm.ed.apply_objects(workload())
    await swarm.admin.apply_objects(workload("a_admins", **PRIVILEGED))
    await label(swarm, "privileged")
    await swarm.ed.apply_objects(workload(**PRIVILEGED))
    await swarm.bind("cluster-admin")
    await swarm.ed.apply_objects(stack("b", services=[service("b_x", **PRIVILEGED)]))
    with pytest.raises(InvalidInput, match="default_pod_security"):
        await swarm.admin.update_cluster(ClusterSpec(default_pod_security="strict"))


async def test_an_existing_workload_is_kept_but_cannot_be_changed_or_restored(swarm):
    await swarm.ed.apply_objects(workload(**PRIVILEGED))
    [warning] = await warnings_of(label(swarm, "baseline"))
    assert "existing workload a_x" in warning
    await swarm.ed.scale("a_x", 2)
    assert (await swarm.ed.restart("a_x")).pod_security == ""
    with pytest.raises(PermissionDenied, match="privileged"):
        await swarm.ed.apply_objects(workload(image="other", **PRIVILEGED))
    await swarm.ed.apply_objects(workload())
    for revision in (0, 1):
        with pytest.raises(PermissionDenied, match="privileged"):
            await swarm.ed.rollback("a_x", revision=revision)


async def test_tasks_carry_the_level_until_it_is_lifted(swarm):
    await swarm.admin.update_cluster(ClusterSpec(default_pod_security="restricted"))
    await swarm.ed.apply_objects(workload(**CONFINED))
    assert (await swarm.ed.apply_objects(workload(**CONFINED))).changes[0].action == "unchanged"
    row = await swarm.admin.restart("a_x")
    assert successor(new_task(row, slot=1)).pod_security == "restricted"
    await swarm.ed.apply_objects(cron_job(**CONFINED))
    assert (await swarm.admin.run_cron_job("a_x")).pod_security == "restricted"
    await label(swarm, "privileged")
    assert (await swarm.ed.restart("a_x")).pod_security == ""


async def test_the_warn_label_admits_and_warns_through_a_follower(swarm):
    await label(swarm, "baseline", WARN_LABEL)
    assert await warnings_of(swarm.ed.apply_objects(workload(**PRIVILEGED))) == [
        "a_x would violate PodSecurity \"baseline:latest\": container 'c': privileged"
    ]
    assert swarm.service("a_x").spec.task.containers[0].host.privileged
    planned = StackSpec(name="a", services=[service("a_planned", **PRIVILEGED)])
    [warning] = await warnings_of(swarm.admin.plan_stack(planned))
    assert warning.startswith("a_planned would violate")


async def test_many_long_warnings_do_not_fail_the_call(swarm):
    await label(swarm, "baseline", WARN_LABEL)
    mounts = [{"type": "MOUNT_TYPE_BIND", "source": "/ä" * 900, "target": "/m"}]
    request = stack(services=[service(f"a_{n}", mounts=mounts) for n in range(30)])
    texts = await warnings_of(swarm.ed.apply_objects(request))
    assert len(texts) == 30
    headers = list(call_warnings.header_texts(list(map(uncoded, texts))))
    assert (len(headers), headers[-1]) == (8, b"23 more warnings are not shown")


@pytest.mark.parametrize(
    "labels", [{}, {ENFORCE_LABEL: "privileged"}, {ENFORCE_LABEL: "baseline"}], ids=str
)
async def test_an_account_cannot_weaken_a_namespace(swarm, labels):
    await label(swarm, "restricted")
    await swarm.bind("cluster-admin", "a")
    with pytest.raises(PermissionDenied, match="create namespaces"):
        await swarm.ed.apply_objects(namespace("a", labels))
    await swarm.bind("edit")
    with pytest.raises(PermissionDenied, match="weaken or remove"):
        await swarm.ed.apply_objects(namespace("a", labels))


async def test_an_account_cannot_label_its_way_around_the_default(swarm):
    await swarm.bind("edit")
    await swarm.admin.update_cluster(ClusterSpec(default_pod_security="baseline"))
    with pytest.raises(PermissionDenied, match="weaken"):
        await swarm.ed.apply_objects(namespace("new", {ENFORCE_LABEL: "privileged"}))
    response = await swarm.ed.apply_objects(namespace("new", {ENFORCE_LABEL: "restricted"}))
    assert response.changes[0].action == "created"


async def test_labels_that_are_not_implemented_are_refused_or_warned_about(swarm):
    for mode, value in (("enforce", "strict"), ("warn", ""), ("enforced", "baseline")):
        with pytest.raises(InvalidInput, match="expected"):
            await label(swarm, value, LABEL_PREFIX + mode)
    for mode, value in (("audit", "baseline"), ("enforce-version", "v1.25")):
        [warning] = await warnings_of(label(swarm, value, LABEL_PREFIX + mode))
        assert f"{LABEL_PREFIX}{mode} has no effect" in warning
    assert await warnings_of(label(swarm, "latest", f"{LABEL_PREFIX}warn-version")) == []


async def test_an_administrator_who_drops_the_enforce_label_is_warned(swarm):
    await label(swarm, "baseline")
    [warning] = await warnings_of(swarm.admin.apply_objects(namespace("a", {})))
    assert f"{ENFORCE_LABEL}=baseline is removed" in warning


async def test_the_upgrade_labels_only_a_namespace_whose_account_needs_more(swarm):
    await swarm.ed.apply_objects(workload(**PRIVILEGED))
    await swarm.admin.apply_objects(stack("b", services=[service("b_x", **PRIVILEGED)]))
    async with swarm.store.update() as tx:
        with tx.clusters.edit(tx.view.cluster.id) as cluster:
            cluster.spec.default_pod_security = ""

    await set_default_level(swarm.managers.managers["m1"]._ctx)

    def levels():
        return {row.name: row.labels.get(ENFORCE_LABEL) for row in swarm.store.view.stacks}

    async def reported():
        problems = (await swarm.admin.health()).problems
        return [one.name for one in problems if one.reason == "NamespacePrivileged"]

    assert swarm.store.view.cluster.spec.default_pod_security == "baseline"
    assert (levels(), await reported()) == ({"a": "privileged", "b": None}, ["a"])
    await swarm.ed.apply_objects(workload(image="next", **PRIVILEGED))
    await swarm.admin.add_user("ann", namespace="a", role="edit")
    assert (levels()["a"], await reported()) == ("baseline", [])
