"""Quotas and limit ranges bind the native objects that accounts write."""

import random

import pytest

from swarmpy.core.model.actions import CreateRun, RecordEvent
from swarmpy.core.model.service import STACK_LABEL
from swarmpy.core.orchestrator.task_factory import is_current, new_task
from swarmpy.core.status.cron_job import cron_job_status
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.controllers.native_limits import pool_limits
from swarmpy.kubernetes.lazy import LazyBackend
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.controllers.orchestrators import CronController
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.specs_pb2 import ServiceSpec, VolumeSpec
from swarmpy.pb.standby_pb2 import StandbyPolicy
from swarmpy.rpc.call_warnings import handled_by
from swarmpy.store.ids import IdSource
from tests.manager.kubernetes.swarm import config_map, deployment, migrated, new, row, write
from tests.manager.tenants import stack
from tests.support import builders

MIB = 1 << 20


@pytest.fixture
async def swarm():
    async with migrated() as swarm:
        await swarm.admin.apply_objects(stack(networks=[{"name": "a_default"}]))
        yield swarm


async def set_quota(swarm, **hard):
    hard = {name.replace("_", "."): str(value) for name, value in hard.items()}
    await write(swarm.admin, new("v1", "ResourceQuota", "q", spec={"hard": hard}))


async def set_range(swarm, **item):
    limits = [{"type": "Container", **item}]
    await write(swarm.admin, new("v1", "LimitRange", "r", spec={"limits": limits}))


def compose(deploy="", image="demo:1", name="web", more=""):
    """Return the request that creates or updates one service of a Compose file."""
    text = f"services: {{{name}: {{image: '{image}', deploy: {{{deploy}}}, {more}}}}}"
    spec = load_stack_text(text, name="a", deployed={}).spec
    return stack(services=spec.services)


def limit(memory, replicas=1):
    return f"replicas: {replicas}, resources: {{limits: {{memory: {memory}}}}}"


async def refused(swarm, request, message):
    before = swarm.specs()
    for request.dry_run in (True, False):
        with pytest.raises(PermissionDenied, match=message):
            await swarm.ed.apply_objects(request)
    assert swarm.specs() == before


async def test_a_quota_binds_an_account_but_not_an_administrator(swarm):
    await set_quota(swarm, pods=3)
    message = "a_web: exceeded quota: q, requested: pods=4, used: pods=0, limited: pods=3"
    await refused(swarm, compose("replicas: 4"), message)
    await swarm.ed.apply_objects(compose("replicas: 3"))
    with pytest.raises(PermissionDenied, match="requested: pods=1, used: pods=3"):
        await swarm.ed.scale("a_web", 4)
    await swarm.admin.scale("a_web", 6)
    # Above the quota, everything that needs no more is still possible.
    await swarm.ed.apply_objects(compose("replicas: 6", "demo:2"))
    await swarm.ed.restart("a_web")
    await swarm.ed.rollback("a_web")
    await swarm.ed.scale("a_web", 5)
    await refused(swarm, compose(name="other"), "exceeded quota")
    moved = compose("replicas: 4")
    moved.stacks[0].services.extend(compose(name="other").stacks[0].services)
    await swarm.ed.apply_objects(moved)


async def test_every_way_to_get_more_pods_counts(swarm):
    await set_quota(swarm, pods=2)
    job = builders.service_spec("a_job")
    job.replicated_job.completions = 3
    cron_job = builders.cron_job_spec("a_cron")
    cron_job.job.replicated_job.completions = 3
    scaled = builders.service_spec("a_web", task=builders.task_spec(cpus=0.1))
    scaled.autoscale.min_replicas, scaled.autoscale.max_replicas = 1, 3
    scaled.autoscale.cpu_ratio = 0.5
    for request in (
        compose("mode: global"),
        stack(services=[job]),
        stack(services=[scaled]),
        stack(services=[builders.stateful_spec("a_db")]),
        stack(cron_jobs=[cron_job]),
    ):
        await refused(swarm, request, "exceeded quota: q, requested: pods=3")
    on_managers = "mode: global, placement: {constraints: [node.role == manager]}"
    await swarm.ed.apply_objects(compose(on_managers))
    await refused(swarm, compose("mode: global"), "requested: pods=1")


async def test_a_kubernetes_workload_gets_what_fits_and_cannot_be_scaled_beyond_it(swarm):
    await set_quota(swarm, pods=3)
    await swarm.ed.apply_objects(compose())
    await write(swarm.ed, deployment(replicas=5))
    assert swarm.service("a_app").spec.replicated.replicas == 2
    assert "exceeded quota" in row(swarm, "Deployment", "app").waiting
    with pytest.raises(PermissionDenied, match="exceeded quota"):
        await swarm.ed.scale("a_app", 3)


async def test_a_quota_on_memory_needs_a_limit_from_what_grows(swarm):
    await swarm.ed.apply_objects(compose("replicas: 2"))
    await set_quota(swarm, limits_memory="1Gi")
    await swarm.ed.apply_objects(compose("replicas: 2", "demo:2"))
    await refused(swarm, compose("replicas: 3"), "must specify limits.memory")
    await refused(swarm, compose(limit("512m", 3)), "requested: limits.memory=1536Mi")
    await swarm.ed.apply_objects(compose(limit("512m", 2)))
    await refused(swarm, compose("replicas: 2"), "must specify limits.memory")


async def test_each_container_counts_with_the_limits_and_reservations_of_its_task(swarm):
    await set_quota(swarm, limits_memory="1Gi", requests_memory="256Mi")
    spec = builders.service_spec("a_pod", task=builders.task_spec(memory_bytes=MIB))
    spec.task.limits.memory_bytes = 600 * MIB
    second = spec.task.containers.add(name="second", image="demo:1")
    await refused(swarm, stack(services=[spec]), "limits.memory=1200Mi")
    spec.task.limits.memory_bytes, second.reservations.memory_bytes = 300 * MIB, 256 * MIB
    await refused(swarm, stack(services=[spec]), "requests.memory=257Mi")


async def test_a_limit_range_refuses_only_what_grows(swarm):
    await swarm.ed.apply_objects(compose(limit("4g")))
    await set_range(swarm, max={"memory": "1Gi"})
    message = "maximum memory usage per Container is 1Gi, but limit is"
    await refused(swarm, compose(limit("2g"), name="other"), message)
    await swarm.ed.apply_objects(compose(limit("3g"), "demo:2"))
    await refused(swarm, compose(limit("3g", 2)), message)
    await refused(swarm, compose(limit("4g")), message)
    await refused(swarm, compose(), "No limit is specified")
    await swarm.admin.apply_objects(compose(limit("8g"), name="other"))


async def test_only_new_workloads_get_defaults_and_their_spec_stays_as_written(swarm):
    await swarm.ed.apply_objects(compose(name="old"))
    await set_range(swarm, default={"memory": "256Mi"}, defaultRequest={"memory": "128Mi"})
    await set_quota(swarm, limits_memory="1Gi", requests_memory="1Gi")
    warnings = []
    with handled_by(warnings.append):
        await swarm.ed.apply_objects(compose(name="old", image="demo:2"))
        await swarm.ed.apply_objects(compose("replicas: 3"))
        await swarm.ed.apply_objects(compose(limit("64m"), name="small"))
    assert [text.partition(" for ")[2].partition(";")[0] for text in warnings] == [
        "a_web",
        "a_small",
    ]

    def resources(name):
        spec = new_task(swarm.service(name), slot=1).spec
        return spec.limits.memory_bytes // MIB, spec.reservations.memory_bytes // MIB

    assert [resources(name) for name in ("a_old", "a_web", "a_small")] == [
        (0, 0),
        (256, 128),
        (64, 64),
    ]
    await refused(swarm, compose("replicas: 4"), "requested: limits.memory=256Mi")
    task = new_task(swarm.service("a_web"), slot=1)
    await set_range(swarm, default={"memory": "32Mi"})
    response = await swarm.ed.apply_objects(compose("replicas: 3"))
    assert {change.action for change in response.changes} == {"unchanged"}
    await swarm.ed.apply_objects(compose("replicas: 3", "demo:2"))
    await swarm.ed.rollback("a_web")
    assert is_current(swarm.service("a_web"), task)


async def test_objects_count_whichever_api_creates_them(swarm):
    await set_quota(swarm, configmaps=1, secrets=0, persistentvolumeclaims=0, services_nodeports=1)
    await swarm.ed.apply_objects(stack(configs=[{"name": "a_c", "data": b"1"}]))
    await swarm.ed.apply_objects(stack(configs=[{"name": "a_c", "data": b"2"}]))
    await refused(swarm, stack(configs=[{"name": "a_d", "data": b"1"}]), "configmaps=1")
    with pytest.raises(PermissionDenied, match="configmaps=1"):
        await write(swarm.ed, config_map())
    await refused(swarm, stack(secrets=[{"name": "a_s", "data": b"1"}]), "secrets=1")
    await refused(swarm, stack(volumes=[{"name": "a_v"}]), "persistentvolumeclaims=1")
    await refused(swarm, compose(more="ports: ['81:80', '90']"), "services.nodeports=2")
    await set_quota(swarm, **{"count/deployments_apps": 1})
    await write(swarm.ed, deployment())
    await refused(swarm, compose(), "count/deployments.apps=1")


async def test_runs_of_an_accounts_cron_jobs_start_only_while_they_fit(swarm):
    await set_quota(swarm, pods=2)
    names = ["a_one", "a_two", "a_three"]
    await swarm.ed.apply_objects(stack(cron_jobs=map(builders.cron_job_spec, names)))
    await swarm.admin.apply_objects(stack(cron_jobs=[builders.cron_job_spec("a_backup")]))
    await swarm.ed.run_cron_job("a_one")
    view = swarm.store.view
    controller = CronController(swarm.store, SystemClock(), None)
    controller.kubernetes = LazyBackend()

    decided = {}

    def due(name):
        cron_job = view.cron_jobs.resolve(name)
        actions = controller.decide(
            view, cron_job.id, cron_job.considered_until_ms + 600_000
        ).actions
        decided[name] = actions
        [event] = [one.event for one in actions if isinstance(one, RecordEvent)]
        assert any(isinstance(one, CreateRun) for one in actions) == (event.reason == "RunStarted")
        return event

    events = [due(name) for name in ("a_two", "a_three", "a_backup")]  # in one pass
    assert [event.reason for event in events] == ["RunStarted", "RunLeftOut", "RunStarted"]
    assert "exceeded quota: q" in events[1].message
    async with swarm.store.update() as tx:
        apply_actions(tx, decided["a_three"], IdSource(random.Random(1)), 0)
    [problem] = cron_job_status(view.cron_jobs.resolve("a_three"), (), 0).problems
    assert (problem.reason, "exceeded quota: q" in problem.cause) == ("CronJobSkipped", True)
    await swarm.ed.run_cron_job("a_one")
    with pytest.raises(PermissionDenied, match="exceeded quota"):
        await swarm.ed.run_cron_job("a_one")


async def test_a_cron_job_is_exempt_once_an_administrator_changes_its_template(swarm):
    def is_subject():
        return swarm.store.view.cron_jobs.resolve("a_job").subject_to_quota

    spec = builders.cron_job_spec("a_job")
    spec.job.task.containers[0].secrets.add(name="a_s", target="/s")
    await swarm.ed.apply_objects(stack(cron_jobs=[spec], secrets=[{"name": "a_s", "data": b"1"}]))
    await swarm.admin.apply_objects(
        stack(cron_jobs=[spec], secrets=[{"name": "a_s", "data": b"2"}])
    )
    assert is_subject()
    spec.job.task.containers[0].image = "job:2"
    await swarm.admin.apply_objects(stack(cron_jobs=[spec]))
    assert not is_subject()


async def test_an_account_cannot_label_an_object_as_part_of_another_stack(swarm):
    labels = {STACK_LABEL: "b"}
    for request in (
        compose(f"labels: {{{STACK_LABEL}: b}}"),
        compose(more=f"labels: {{{STACK_LABEL}: b}}"),
        stack(secrets=[{"name": "a_s", "data": b"1", "labels": labels}]),
        stack(configs=[{"name": "a_c", "data": b"1", "labels": labels}]),
        stack(volumes=[{"name": "a_v", "labels": labels}]),
    ):
        await refused(swarm, request, f"{STACK_LABEL}=b names another stack")
    await swarm.ed.apply_objects(compose(f"labels: {{{STACK_LABEL}: a}}"))
    spec, warnings = ServiceSpec(), []
    spec.CopyFrom(swarm.service("a_web").spec)
    spec.labels.update(labels)
    with pytest.raises(PermissionDenied, match="names another stack"):
        await swarm.ed.update_service("a_web", spec)
    with handled_by(warnings.append):
        await swarm.admin.update_service("a_web", spec)
    assert "stays in stack 'a'" in warnings[0]
    await swarm.ed.scale("a_web", 2)


def with_standby(standby, deploy="", scope="pinned", image="demo:1"):
    text = f"""
services: {{db: {{image: "{image}", volumes: ["data:/data"], {deploy}}}}}
volumes: {{data: {{x-swarmpy: {{scope: {scope}, standby: {standby}}}}}}}
"""
    return load_stack_text(text, name="a", deployed={}).spec


async def test_both_pools_of_a_volume_count_toward_the_storage_quota(swarm):
    await set_quota(swarm, requests_storage="1Gi")
    for call in (swarm.ed.plan_stack, swarm.ed.deploy):
        with pytest.raises(PermissionDenied, match=r"requested: requests\.storage=1400Mi") as error:
            await call(with_standby("{pool_size: 700M}"))
    assert "pool_size" in error.value.remedy
    with pytest.raises(PermissionDenied, match=r"requested: requests\.storage=2Gi"):
        await swarm.ed.create_volume(VolumeSpec(name="a_other", standby=StandbyPolicy()))
    await swarm.ed.deploy(with_standby("{pool_size: 300M}"))
    with pytest.raises(PermissionDenied, match=r"used: requests\.storage=600Mi"):
        await write(swarm.ed, claim("500Mi"))


async def test_a_namespace_above_its_storage_quota_can_deploy_what_needs_no_more(swarm):
    await swarm.ed.deploy(with_standby("{pool_size: 700M}"))
    await set_quota(swarm, requests_storage="100Mi")
    await swarm.ed.deploy(with_standby("{pool_size: 700M, every: 5s}", image="demo:2"))
    with pytest.raises(PermissionDenied, match=r"requested: requests\.storage=2Mi"):
        await swarm.ed.deploy(with_standby("{pool_size: 701M}"))


async def test_each_slot_counts_before_it_has_its_volume(swarm):
    await set_quota(swarm, requests_storage="2Gi")
    deploy = "deploy: {replicas: 2}, x-swarmpy: {stateful: true}"
    await swarm.ed.deploy(with_standby("{pool_size: 512M}", deploy, "slot"))
    with pytest.raises(PermissionDenied, match=r"requested: requests\.storage=1Gi"):
        await swarm.ed.scale("a_db", 3)


def claim(size, **annotations):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    obj = new("v1", "PersistentVolumeClaim", "claim", spec=spec)
    obj["metadata"]["annotations"] = {f"swarmpy.io/{k}": v for k, v in annotations.items()}
    return obj


async def test_a_claim_counts_its_request_or_its_pools_and_they_share_what_is_left(swarm):
    await set_quota(swarm, requests_storage="10Gi")
    with pytest.raises(PermissionDenied, match=r"requested: requests\.storage=12Gi"):
        await write(swarm.ed, claim("1Gi", standby="{pool_size: 6G}"))
    await write(swarm.ed, claim("6Gi", standby="{every: 30s}"))
    await swarm.ed.deploy(with_standby("{every: 30s}"))
    view = swarm.store.view
    limits = {view.volumes.get(key).spec.name: one for key, one in pool_limits(view, "a").items()}
    assert limits == {"a_claim": (3584 * MIB, "q", False), "a_data": (1536 * MIB, "q", False)}
