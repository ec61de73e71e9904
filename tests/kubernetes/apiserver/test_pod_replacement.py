"""Only a change to its template replaces a pod, and a failing rollout waits for its pods."""

import pytest

from swarmpy.core.container.projected_files import expand_task, projected_files
from swarmpy.core.model.task import is_ready, should_run
from swarmpy.core.status.service import service_status
from swarmpy.errors import Unhealthy
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, REVISION_OUTCOME_SUCCEEDED
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_ALWAYS, ServiceSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_DRAIN
from swarmpy.runtime.task_files import refresh_files, write_files
from tests.kubernetes.apiserver.simulated import APPS, CORE, MERGE_PATCH, with_api
from tests.kubernetes.apiserver.test_workload_pods import PODS, SETS, must, uids, workload

pytestmark = pytest.mark.slow

DEPLOYMENTS, MAPS, SECRETS = f"{APPS}/deployments", f"{CORE}/configmaps", f"{CORE}/secrets"
CRASHES = {"fake.exit_after_s": "0.2", "fake.exit_code": "1", "fake.ready_after_s": "1"}
READER = {
    "containers": [
        {
            "name": "c",
            "image": "db:1",
            "env": [{"name": "P", "valueFrom": {"secretKeyRef": {"name": "db", "key": "p"}}}],
            "envFrom": [{"configMapRef": {"name": "late", "optional": True}}],
            "volumeMounts": [
                {"name": "secret", "mountPath": "/all"},
                {"name": "secret", "mountPath": "/p", "subPath": "p"},
                {"name": "late", "mountPath": "/late"},
            ],
        }
    ],
    "volumes": [
        {"name": "secret", "secret": {"secretName": "db"}},
        {"name": "late", "configMap": {"name": "late", "optional": True}},
    ],
}


def with_spec(kind, pod_spec, **spec):
    obj = workload(kind, **spec)
    obj["spec"]["template"] = {"metadata": {"labels": {"app": "db"}}, "spec": pod_spec}
    return obj


def probed(kind="Deployment", **spec):
    probe = {"exec": {"command": ["ready"]}, "periodSeconds": 1}
    container = {"name": "c", "image": "db:1", "readinessProbe": probe}
    return with_spec(kind, {"containers": [container]}, **spec)


async def patch(api, path, body, then_s=5):
    return await must(api, "PATCH", path, body, MERGE_PATCH, then_s=then_s)


async def annotate(api, path, annotations, then_s):
    """Change the pod template. The annotations also script the fake containers."""
    await patch(
        api, path, {"spec": {"template": {"metadata": {"annotations": annotations}}}}, then_s
    )


async def create_secret(api):
    await must(api, "POST", SECRETS, {"metadata": {"name": "db"}, "stringData": {"p": "one"}})


def seen_by(api, task_id):
    """Return the variables and files that a pod's node computes for it now."""
    [needs] = (
        host.runtime.prepared[task_id]
        for host in api.swarm.hosts.values()
        if task_id in host.runtime.prepared
    )
    [task] = (
        fake.task
        for host in api.swarm.hosts.values()
        for fake in host.runtime._task_containers(task_id)[:1]
    )
    [container] = expand_task(task, needs.find, needs.values).spec.containers
    files = projected_files(container, needs.find, needs.values)
    variables = {key: container.environment.get(key) for key in "PL"}
    return variables | {
        file.target: file.data.decode() for file in files if "run" not in file.target
    }


def versions(api):
    """Return (spec version, whether it is ready) of each pod."""
    tasks = filter(should_run, api.store.view.tasks)
    return sorted((task.spec_version, is_ready(task)) for task in tasks)


async def reports(api):
    """Return the Progressing condition's reason, the revision's outcome, and the problems."""
    conditions = (await must(api, "GET", f"{DEPLOYMENTS}/db"))["status"]["conditions"]
    view = api.store.view
    service, now_ms = view.services.resolve("shop_db"), api.swarm.hosts["m1"].clock.now() * 1000
    problems = service_status(service, service_lookup(view), int(now_ms)).problems
    [reason] = (one["reason"] for one in conditions if one["type"] == "Progressing")
    return reason, verdict_of(view, service).outcome, {one.reason for one in problems}


def test_a_pod_keeps_its_values_and_its_replacement_gets_the_current_ones():
    async def scenario(api):
        await create_secret(api)
        await must(api, "POST", SETS, with_spec("StatefulSet", READER, replicas=1), then_s=5)
        before = await uids(api)
        await patch(api, f"{SECRETS}/db", {"stringData": {"p": "two"}})
        await must(api, "POST", MAPS, {"metadata": {"name": "late"}, "data": {"L": "l"}}, then_s=5)
        old = {"P": "one", "L": None, "/p": "one", "/all/p": "two", "/late/L": "l"}
        assert seen_by(api, before["db-0"]) == old

        await patch(api, f"{SETS}/db", {"spec": {"replicas": 2}})
        await patch(api, f"{SECRETS}/db", {"stringData": {"p": "three"}}, then_s=40)
        pods = await uids(api)
        assert pods["db-0"] == before["db-0"]
        assert seen_by(api, pods["db-1"]) == old | {
            "P": "two",
            "L": "l",
            "/p": "two",
            "/all/p": "three",
        }

        await must(api, "DELETE", f"{PODS}/db-0", then_s=40)
        assert seen_by(api, (await uids(api))["db-0"])["P"] == "three"
        assert api.store.view.services.resolve("shop_db").spec_version == 1

        reply = await api("PATCH", f"{SECRETS}/db", {"data": {"p": None, "q": "eA=="}}, MERGE_PATCH)
        assert (reply.code, "new pods of shop_db cannot start" in reply.warnings[0]) == (200, True)
        await patch(api, f"{SETS}/db", {"spec": {"replicas": 1}})
        assert list(await uids(api)) == ["db-0"]

    with_api(scenario, populated=False)


def test_going_back_to_the_previous_template_keeps_its_pods_after_a_secret_has_changed():
    async def scenario(api):
        await create_secret(api)
        await must(api, "POST", DEPLOYMENTS, with_spec("Deployment", READER), then_s=5)
        before = await uids(api)
        await annotate(api, f"{DEPLOYMENTS}/db", {"fake.image": "missing"}, 5)
        await patch(api, f"{SECRETS}/db", {"stringData": {"p": "two"}})
        await annotate(api, f"{DEPLOYMENTS}/db", None, 10)
        assert await uids(api) == before

    with_api(scenario, populated=False)


def test_a_finished_pod_never_runs_again():
    async def scenario(api):
        await create_secret(api)
        metadata = {"name": "once", "labels": {"a": "b"}, "annotations": {"fake.exit_after_s": "1"}}
        pod = {"metadata": metadata, "spec": READER | {"restartPolicy": "Never"}}
        await must(api, "POST", PODS, pod, then_s=10)
        [task] = api.store.view.tasks
        await patch(api, f"{SECRETS}/db", {"stringData": {"p": "two"}})
        await must(api, "POST", MAPS, {"metadata": {"name": "late"}, "data": {"L": "l"}})
        spec = {"type": "NodePort", "selector": {"a": "b"}, "ports": [{"port": 80}]}
        await must(api, "POST", f"{CORE}/services", {"metadata": {"name": "s"}, "spec": spec})
        await patch(api, f"{PODS}/once", {"spec": {"activeDeadlineSeconds": 500}})
        assert [one.id for one in api.store.view.tasks] == [task.id]
        assert (await must(api, "GET", f"{PODS}/once"))["status"]["phase"] == "Succeeded"

    with_api(scenario, populated=False)


def test_an_annotation_that_no_file_shows_leaves_the_task_unchanged():
    async def scenario(api):
        await create_secret(api)
        await must(api, "POST", PODS, {"metadata": {"name": "p"}, "spec": READER}, then_s=5)
        [before] = api.store.view.tasks
        await patch(api, f"{PODS}/p", {"metadata": {"annotations": {"role": "primary"}}})
        assert list(api.store.view.tasks) == [before]
        assert (await must(api, "GET", f"{PODS}/p"))["metadata"]["annotations"]["role"] == "primary"

    with_api(scenario, populated=False)


@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet"])
def test_on_delete_updates_only_the_deleted_pod(kind):
    async def scenario(api):
        obj = probed(kind, updateStrategy={"type": "OnDelete"})
        if kind == "DaemonSet":
            del obj["spec"]["replicas"]
        path = f"{APPS}/{kind.lower()}s"
        await must(api, "POST", path, obj, then_s=10)
        await annotate(api, f"{path}/db", {"v": "2"}, 10)
        assert versions(api) == [(1, True)] * 2
        await must(api, "DELETE", f"{PODS}/{min(await uids(api))}", then_s=10)
        assert versions(api) == [(1, True), (2, True)]
        await patch(api, f"{path}/db", {"spec": {"updateStrategy": {"type": "RollingUpdate"}}}, 20)
        assert versions(api) == [(2, True)] * 2

    with_api(scenario, populated=False)


def test_a_rollout_waits_beyond_its_deadline_and_completes_when_the_new_pods_are_ready():
    async def scenario(api):
        await must(api, "POST", DEPLOYMENTS, probed(progressDeadlineSeconds=60), then_s=5)
        await annotate(api, f"{DEPLOYMENTS}/db", CRASHES | {"fake.bad_runs": "4"}, 45)
        stuck = REVISION_OUTCOME_FAILED, {"TasksFailing", "RolloutPaused"}
        assert await reports(api) == ("ReplicaSetUpdated", *stuck)
        await api.swarm.run_for(20)
        assert await reports(api) == ("ProgressDeadlineExceeded", *stuck)
        assert versions(api) == [(1, True), (1, True), (2, False)]
        await api.swarm.run_for(20)
        assert (await reports(api))[0] == "ReplicaSetUpdated"
        await api.swarm.run_for(80)
        assert versions(api) == [(2, True)] * 2
        reason, outcome, problems = await reports(api)
        assert (reason, outcome) == ("NewReplicaSetAvailable", REVISION_OUTCOME_SUCCEEDED)
        assert "RolloutPaused" not in problems

    with_api(scenario, populated=False)


def test_the_first_version_has_a_deadline_too():
    async def scenario(api):
        obj = probed(progressDeadlineSeconds=20)
        obj["spec"]["template"]["metadata"]["annotations"] = {"fake.ready_after_s": "30"}
        await must(api, "POST", DEPLOYMENTS, obj)
        for reason in ("ReplicaSetUpdated", "ProgressDeadlineExceeded", "NewReplicaSetAvailable"):
            await api.swarm.run_for(12)
            assert (await reports(api))[0] == reason
        await patch(api, f"{DEPLOYMENTS}/db", {"spec": {"replicas": 3}}, 25)
        assert (await reports(api))[0] == "ReplicaSetUpdated"

    with_api(scenario, populated=False)


def test_a_version_that_is_ready_between_its_crashes_stops_spreading():
    async def scenario(api):
        obj = probed(replicas=3, strategy={"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}})
        await must(api, "POST", DEPLOYMENTS, obj, then_s=5)
        crashes = {"fake.exit_after_s": "0.9", "fake.exit_code": "1"}
        await annotate(api, f"{DEPLOYMENTS}/db", crashes, 100)
        assert versions(api) == [(1, True), (1, True), (2, False)]

    with_api(scenario, populated=False)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "failure", [CRASHES, {"fake.ready_after_s": "9999"}, {"fake.image": "missing"}]
)
def test_the_old_replica_set_replaces_its_own_pods(failure):
    async def scenario(api):
        await must(api, "POST", DEPLOYMENTS, probed(), then_s=5)
        await annotate(api, f"{DEPLOYMENTS}/db", failure, 40)
        stuck = [(1, True), (1, True), (2, False)]
        assert versions(api) == stuck
        for task in list(filter(should_run, api.store.view.tasks)):
            await api.client.remove_task(task.id)
        await api.swarm.run_for(10)
        assert versions(api) == stuck

        for node_id in sorted({task.node_id for task in api.store.view.tasks if is_ready(task)}):
            await api.client.update_node(node_id, availability=AVAILABILITY_DRAIN)
            await api.swarm.run_for(20)
            assert versions(api) == stuck
            assert not any(map(is_ready, api.store.view.tasks.by("node_id", node_id)))
            await api.client.update_node(node_id, availability=AVAILABILITY_ACTIVE)

    with_api(scenario, populated=False)


def test_a_stalled_deployment_fails_a_wait_and_scales_up_with_the_version_that_works():
    async def scenario(api):
        await must(api, "POST", DEPLOYMENTS, probed(), then_s=5)
        await annotate(api, f"{DEPLOYMENTS}/db", CRASHES, 0)
        with pytest.raises(Unhealthy, match="continues when the new pods become ready"):
            _ = [progress async for progress in api.client.wait(service="shop_db", timeout_s=60)]
        await patch(api, f"{DEPLOYMENTS}/db", {"spec": {"replicas": 3}})
        assert versions(api) == [(1, True)] * 3 + [(2, False)]

    with_api(scenario, populated=False)


def problems(api, name="shop_db"):
    view, now_ms = api.store.view, int(api.swarm.hosts["m1"].clock.now() * 1000)
    return service_status(view.services.resolve(name), service_lookup(view), now_ms).problems


def mounting(**volumes):
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in volumes]
    return {
        "containers": [{"name": "c", "image": "db:1", "volumeMounts": mounts}],
        "volumes": [{"name": name, **source} for name, source in volumes.items()],
    }


def reading(**fields):
    return {"containers": [{"name": "c", "image": "db:1", **fields}]}


async def create_map(api, name, **data):
    await must(api, "POST", MAPS, {"metadata": {"name": name}, "data": data}, then_s=3)


@pytest.mark.parametrize(
    ("kind", "pod_spec"),
    [
        ("configmap", mounting(v={"configMap": {"name": "db"}})),
        ("secret", mounting(v={"secret": {"secretName": "db"}}) | {"hostNetwork": True}),
        ("secret", reading(envFrom=[{"secretRef": {"name": "db"}}])),
    ],
)
def test_a_new_pod_waits_for_a_deleted_object(kind, pod_spec):
    async def scenario(api):
        path, field = (SECRETS, "stringData") if kind == "secret" else (MAPS, "data")
        await must(api, "POST", path, {"metadata": {"name": "db"}, field: {"P": "old"}})
        await must(api, "POST", SETS, with_spec("StatefulSet", pod_spec, replicas=1), then_s=5)
        first = (await uids(api))["db-0"]
        await must(api, "DELETE", f"{path}/db", then_s=3)
        assert not problems(api)
        await patch(api, f"{SETS}/db", {"spec": {"replicas": 2}})
        assert versions(api) == [(1, False), (1, True)]
        assert [one.cause for one in problems(api)] == [f'1 task is pending: {kind} "db" not found']

        await must(api, "POST", path, {"metadata": {"name": "db"}, field: {"P": "new"}}, then_s=5)
        pods = await uids(api)
        assert (pods["db-0"], versions(api)) == (first, [(1, True)] * 2)
        assert set(seen_by(api, pods["db-1"]).values()) == {"new", None}

    with_api(scenario, populated=False)


def test_a_pod_waits_for_a_secret_that_was_deleted_while_it_had_no_node():
    async def scenario(api):
        await create_secret(api)
        spec = mounting(v={"secret": {"secretName": "db"}}) | {"nodeSelector": {"disk": "ssd"}}
        await must(api, "POST", PODS, {"metadata": {"name": "db"}, "spec": spec}, then_s=3)
        await must(api, "DELETE", f"{SECRETS}/db")
        await patch(api, "/api/v1/nodes/w1", {"metadata": {"labels": {"disk": "ssd"}}}, 15)
        assert 'secret "db" not found' in problems(api)[0].cause
        await create_secret(api)
        await api.swarm.run_for(15)
        assert versions(api) == [(1, True)]

    with_api(scenario, populated=False)


@pytest.mark.parametrize("paused", [False, True])
def test_a_deleted_optional_object_leaves_an_empty_directory(paused):
    async def scenario(api):
        await create_secret(api)
        await create_map(api, "late", L="l")
        await must(api, "POST", DEPLOYMENTS, with_spec("Deployment", READER, replicas=1), then_s=5)
        [first] = (await uids(api)).values()
        await patch(api, f"{DEPLOYMENTS}/db", {"spec": {"paused": paused}}, 0)
        await must(api, "DELETE", f"{MAPS}/late", then_s=3)
        expected = {"P": "one", "L": "l", "/p": "one", "/all/p": "one", "/late": ""}
        assert seen_by(api, first) == expected
        await patch(api, f"{DEPLOYMENTS}/db", {"spec": {"replicas": 2}})
        [second] = set((await uids(api)).values()) - {first}
        assert seen_by(api, second) == expected | {"L": None}
        await create_map(api, "late", L="l")
        assert [seen_by(api, pod)["/late/L"] for pod in (first, second)] == ["l", "l"]

    with_api(scenario, populated=False)


def test_only_the_volume_that_lacks_an_object_or_key_stays_stale(tmp_path):
    async def scenario(api):
        await create_map(api, "cfg", a="1", b="1")
        await create_map(api, "gone", g="1")
        spec = mounting(
            i={"configMap": {"name": "cfg", "items": [{"key": k, "path": k} for k in "ab"]}},
            g={"configMap": {"name": "gone"}},
            p={"projected": {"sources": [{"configMap": {"name": "cfg"}}]}},
        )
        await must(api, "POST", PODS, {"metadata": {"name": "db"}, "spec": spec}, then_s=5)
        [task] = api.store.view.tasks
        [runtime] = (h.runtime for h in api.swarm.hosts.values() if task.id in h.runtime.prepared)
        [container] = runtime.made[task.id].spec.containers
        del container.secrets[:]  # the service account's token needs a tmpfs
        write_files(container, runtime.prepared[task.id], tmp_path)
        await must(api, "DELETE", f"{MAPS}/gone", then_s=3)
        await patch(api, f"{MAPS}/cfg", {"data": {"a": "2", "b": None}})
        refresh_files(container, runtime.prepared[task.id], tmp_path)
        found = {f"{p.parent.name}/{p.name}": p.read_text() for p in tmp_path.glob("?/?")}
        assert found == {"i/a": "1", "i/b": "1", "g/g": "1", "p/a": "2"}

    with_api(scenario, populated=False)


@pytest.mark.sample(1)
@pytest.mark.parametrize("failure", [CRASHES, {"fake.ready_after_s": "9999"}])
def test_a_stateful_pod_that_a_failing_update_has_not_reached_keeps_its_version(failure):
    async def scenario(api):
        await must(api, "POST", SETS, probed("StatefulSet", replicas=3), then_s=15)
        await annotate(api, f"{SETS}/db", failure, 40)
        stuck = [(1, True), (1, True), (2, False)]
        for name in await uids(api):
            await must(api, "DELETE", f"{PODS}/{name}")
        await api.swarm.run_for(20)
        assert versions(api) == stuck

        nodes = (api.store.view.nodes.get(t.node_id) for t in api.store.view.tasks if is_ready(t))
        node = next(node for node in nodes if node.description.hostname != "m1")
        await api.client.update_node(node.id, availability=AVAILABILITY_DRAIN)
        await api.swarm.run_for(10)
        assert versions(api) == stuck

        await api.swarm.crash(node.description.hostname)
        await api.swarm.run_for(40)
        await api.client.remove_node(node.id, force=True)
        await api.swarm.run_for(20)
        assert versions(api) == stuck

        await annotate(api, f"{SETS}/db", dict.fromkeys(failure) | {"v": "3"}, 60)
        assert versions(api) == [(3, True)] * 3

    with_api(scenario, populated=False)


def test_replica_sets_and_status_during_a_rollout_whose_pod_is_not_ready():
    async def replica_sets(api):
        items = (await must(api, "GET", f"{APPS}/replicasets"))["items"]
        return sorted(
            (one["metadata"]["creationTimestamp"], one["spec"]["replicas"]) for one in items
        )

    async def scenario(api):
        await must(api, "POST", DEPLOYMENTS, probed(progressDeadlineSeconds=10), then_s=5)
        await annotate(api, f"{DEPLOYMENTS}/db", {"fake.ready_after_s": "9999"}, 20)
        (old, _), (new, _) = await replica_sets(api)
        assert await replica_sets(api) == [(old, 2), (new, 1)]
        assert "1 of 2 tasks did not become ready" in problems(api)[-1].cause
        await patch(api, f"{DEPLOYMENTS}/db", {"spec": {"replicas": 3}})
        await annotate(api, f"{DEPLOYMENTS}/db", None, 10)
        assert await replica_sets(api) == [(old, 3), (new, 0)]

    with_api(scenario, populated=False)


def test_a_failed_pod_that_is_never_restarted_is_only_a_warning():
    async def scenario(api):
        metadata = {"name": "db", "annotations": CRASHES}
        pod = {"metadata": metadata, "spec": reading() | {"restartPolicy": "Never"}}
        await must(api, "POST", PODS, pod, then_s=5)
        assert [one.severity for one in problems(api)] == [SEVERITY_WARNING]

    with_api(scenario, populated=False)


def test_a_native_service_with_a_sidecar_keeps_its_container_and_follows_its_config():
    async def scenario(api):
        await api.client.create_config("motd", b"one")
        spec = ServiceSpec(name="web", replicated={"replicas": 1})
        spec.task.container_restart = CONTAINER_RESTART_ALWAYS
        spec.task.containers.add(name="c", image="db:1").configs.add(name="motd", target="/motd")
        spec.task.containers.add(name="side", image="db:1")
        await api.client.create_service(spec)
        await api.swarm.run_for(5)
        [task] = api.store.view.tasks
        [runtime] = (h.runtime for h in api.swarm.hosts.values() if task.id in h.runtime.prepared)
        before = (await runtime.inspect_pod(task.id))["side"]
        runtime.kill(task.id, container="side")
        await api.swarm.run_for(15)
        after = (await runtime.inspect_pod(task.id))["side"]
        assert (after.container_id, after.running) == (before.container_id, True)
        assert runtime.starts[f"{task.id}/side"] == 2
        await api.client.update_config("motd", b"two")
        await api.swarm.run_for(30)
        assert versions(api) == [(2, True)]

    with_api(scenario, populated=False)
