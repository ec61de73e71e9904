"""Statements of the Kubernetes pages on the pod lifecycle, volumes and the downward API.

Each is checked through the API of a simulated swarm. Those that need a real engine are in
tests/runtime/docker/test_kubernetes_pods.py.
"""

import asyncio

import pytest

from swarmpy.core.container.projected_files import expand_task, projected_files
from tests.kubernetes.apiserver.simulated import APPS, CORE, MERGE_PATCH, with_api
from tests.kubernetes.apiserver.test_workload_pods import BATCH, PODS, must

pytestmark = pytest.mark.slow


def container(name="c", fields=None, **settings):
    """Return a container that behaves as the settings of the fake runtime say."""
    env = [{"name": f"fake.{key}", "value": str(value)} for key, value in settings.items()]
    return {"name": name, "image": "app:1", "env": env, **(fields or {})}


def exits(code, name="c", fields=None, **settings):
    return container(name, fields, exit_after_s=1, exit_code=code, **settings)


def probe(kind, command):
    return {f"{kind}Probe": {"exec": {"command": [command]}, "periodSeconds": 1}}


def pod(*containers, policy="Always", inits=(), **spec):
    return {"containers": containers, "initContainers": inits, "restartPolicy": policy, **spec}


def summary(status):
    """Return the phase, readiness, and "state or reason/restarts" of each container."""
    ready = next(one["status"] for one in status["conditions"] if one["type"] == "Ready")
    words = [status["phase"], "ready" if ready == "True" else "unready"]
    for one in (*status.get("initContainerStatuses", ()), *status["containerStatuses"]):
        [(state, details)] = one["state"].items()
        words.append(f"{details.get('reason', state)}/{one['restartCount']}")
    return " ".join(words)


SIDECAR = {"restartPolicy": "Always"}
LIFECYCLE = {
    "waits-for-a-pull": (pod(container(prepare_s=99)), "Pending unready ContainerCreating/0"),
    "is-ready-without-probes": (pod(container()), "Running ready running/0"),
    "succeeds": (pod(exits(0), policy="Never"), "Succeeded unready Completed/0"),
    "fails-if-one-container-does": (
        pod(exits(0), exits(1, "d"), policy="Never"), "Failed unready Completed/0 Error/0",
    ),
    "runs-while-one-container-does": (
        pod(exits(1), container("d"), policy="Never"), "Running unready Error/0 running/0",
    ),
    "always-restarts-a-success": (pod(exits(0, bad_runs=1)), "Running ready running/1"),
    "on-failure-keeps-a-success": (
        pod(exits(0), policy="OnFailure"), "Succeeded unready Completed/0",
    ),
    "on-failure-restarts-a-failure": (
        pod(exits(1, bad_runs=1), policy="OnFailure"), "Running ready running/1",
    ),
    "backs-off-for-0-10-and-20-s": (pod(exits(1)), "Running unready CrashLoopBackOff/2"),
    "reports-an-oom-kill": (pod(exits(0, oom="yes"), policy="Never"), "Failed unready OOMKilled/0"),
    "waits-for-init-containers": (
        pod(container(), inits=[container("i")]), "Pending unready running/0 PodInitializing/0",
    ),
    "runs-an-init-container-once": (
        pod(exits(1, bad_runs=1), inits=[exits(0, "i")]), "Running ready Completed/0 running/1",
    ),
    "restarts-a-failed-init-container": (
        pod(container(), inits=[exits(1, "i")]),
        "Pending unready CrashLoopBackOff/2 PodInitializing/0",
    ),
    "fails-with-its-init-container": (
        pod(container(), inits=[exits(1, "i")], policy="Never"),
        "Failed unready Error/0 PodInitializing/0",
    ),
    "restarts-a-sidecar-under-never": (
        pod(container(), inits=[exits(0, "s", SIDECAR, bad_runs=1)], policy="Never"),
        "Running ready running/1 running/0",
    ),
    "is-not-restarted-for-readiness": (
        pod(container("c", probe("readiness", "ready"), unready_after_s=2)),
        "Running unready running/0",
    ),
    "is-restarted-for-liveness": (
        pod(container("c", probe("liveness", "alive"), dead_after_s=2, bad_runs=1)),
        "Running ready running/1",
    ),
    "applies-never-to-liveness": (
        pod(container("c", probe("liveness", "alive"), dead_after_s=2), policy="Never"),
        "Failed unready Error/0",
    ),
    "is-restarted-for-startup": (
        pod(container("c", probe("startup", "alive"), dead_after_s=0, bad_runs=1)),
        "Running ready running/1",
    ),
    "fails-at-its-deadline": (pod(container(), activeDeadlineSeconds=5), "Failed unready Error/0"),
    "retries-a-refused-start": (
        pod(container(refuse_start="no such command")), "Running unready CrashLoopBackOff/2",
    ),
    "retries-a-refused-start-after-init": (
        pod(container(refuse_start="no such command"), inits=[exits(0, "i")]),
        "Running unready Completed/0 CrashLoopBackOff/2",
    ),
    "applies-never-to-a-refused-start": (
        pod(container(refuse_start="no such command"), policy="Never"),
        "Failed unready StartError/0",
    ),
}  # fmt: skip


async def create(api, name, spec, then_s=0, **metadata):
    body = {"metadata": {"name": name, **metadata}, "spec": spec}
    return await must(api, "POST", PODS, body, then_s=then_s)


def simulated(scenario):
    def test():
        with_api(scenario, populated=False)

    return test


@simulated
async def test_phases_and_container_states(api):
    for name, (spec, _) in LIFECYCLE.items():
        await create(api, name, spec)
    await api.swarm.run_for(25)
    items = (await must(api, "GET", PODS))["items"]
    found = {item["metadata"]["name"]: summary(item["status"]) for item in items}
    assert found == {name: expected for name, (_, expected) in LIFECYCLE.items()}


@simulated
async def test_a_pod_that_could_not_be_created_is_retried_and_does_not_fail_its_job(api):
    spec = pod(container(), policy="Never")
    for host in api.swarm.hosts.values():
        host.runtime.settings_of = lambda _spec: {"refuse": "the disk is full"}
    await create(api, "bare", spec)
    job = {"metadata": {"name": "job"}, "spec": {"backoffLimit": 0, "template": {"spec": spec}}}
    await must(api, "POST", f"{BATCH}/jobs", job, then_s=5)
    assert not (await must(api, "GET", f"{BATCH}/jobs/job"))["status"].get("failed")
    for host in api.swarm.hosts.values():
        host.runtime.settings_of = lambda _spec: {}
    await api.swarm.run_for(20)
    found = [summary(item["status"]) for item in (await must(api, "GET", PODS))["items"]]
    assert found == ["Running ready running/0"] * 2


async def read_log(api, query):
    sent = []

    async def send(message):
        sent.append(message)

    async with asyncio.timeout(30):
        await api.request("GET", f"{PODS}/p/log?{query}", send, None, {})
    body = b"".join(message["body"] for message in sent[1:])
    return body.decode() if sent[0]["status"] == 200 else sent[0]["status"]


LOGS = {
    "container=i&follow=true": "prepared\n",
    "container=c&follow=true": "hello\nworld\n",
    "container=d&limitBytes=3&follow=true": "sti",
    "container=c&limitBytes=8": "hello\nwo",
    "container=c&sinceTime=1970-01-01T00:00:01Z": "hello\nworld\n",
    "container=d&previous=False": "still\n",
    "container=d&previous=True": 404,
    "container=d&previous=1": 404,
    "sinceTime=yesterday": 400,
    "sinceTime=2026-01-01T00:00:00Z&sinceSeconds=1": 400,
    "limitBytes=0": 400,
}


@simulated
async def test_log_options(api):
    work = container(log="hello\nworld", exit_after_s=10, bad_runs=1)
    spec = pod(work, container("d", log="still"), inits=[exits(0, "i", log="prepared")])
    await create(api, "p", spec, then_s=5)
    assert {query: await read_log(api, query) for query in LOGS} == LOGS


@simulated
async def test_normal_events_are_not_stored(api):
    uid = (await create(api, "p", pod(container()), then_s=5))["metadata"]["uid"]
    selected = await must(api, "GET", f"{CORE}/events?fieldSelector=involvedObject.uid={uid}")
    found = {(event["type"], event["reason"]) for event in selected["items"]}
    assert found == {("Normal", "Scheduled"), ("Normal", "Started")}
    assert not {event.reason for event in api.store.view.events} & {"Scheduled", "Started"}


def field(path):
    return {"fieldRef": {"fieldPath": path}}


def amount(resource, divisor="1"):
    return {"resourceFieldRef": {"resource": resource, "containerName": "c", "divisor": divisor}}


METADATA = {"labels": {"app": "db"}, "annotations": {"note": 'a"b\n{{c}}'}}
VARIABLES = {
    "NAME": (field("metadata.name"), "p"),
    "NAMESPACE": (field("metadata.namespace"), "shop"),
    "LABEL": (field("metadata.labels['app']"), "db"),
    "NOTE": (field("metadata.annotations['note']"), 'a"b\n{{c}}'),
    "ACCOUNT": (field("spec.serviceAccountName"), "default"),
    "REQUEST": (amount("requests.cpu", "1m"), "250"),
    "ROUNDED": (amount("requests.cpu"), "1"),
    "NO_REQUEST": (amount("requests.memory"), "0"),
    "NODE_CPU": (amount("limits.cpu", "1m"), "4000"),
    "NODE_DISK": (amount("limits.ephemeral-storage", "1Gi"), "100"),
}
FILES = {
    "labels": field("metadata.labels"),
    "annotations": field("metadata.annotations"),
    "role": field("metadata.labels['role']"),
    "cpu": amount("limits.cpu") | {"mode": 0o400},
}
ADDRESSED = {
    "UID": "metadata.uid", "NODE": "spec.nodeName", "IP": "status.podIP", "HOST": "status.hostIP",
}  # fmt: skip


def downward_pod():
    sources = {name: source for name, (source, _) in VARIABLES.items()}
    sources |= {name: field(path) for name, path in ADDRESSED.items()}
    fields = {
        "env": [{"name": name, "valueFrom": source} for name, source in sources.items()],
        "resources": {"requests": {"cpu": "250m"}},
        "volumeMounts": [
            {"name": "info", "mountPath": "/info"},
            {"name": "info", "mountPath": "/once", "subPath": "labels"},
        ],
    }
    items = [{"path": path, **source} for path, source in FILES.items()]
    return pod(container("c", fields), volumes=[{"name": "info", "downwardAPI": {"items": items}}])


def runtime_of(api, task):
    return api.swarm.hosts[api.store.view.nodes.get(task.node_id).description.hostname].runtime


def on_node(api):
    """Return the only task, and the variables and files that its node has given it."""
    [task] = api.store.view.tasks
    runtime = runtime_of(api, task)
    needs = runtime.prepared[task.id]
    [spec] = expand_task(task, needs.find, needs.values).spec.containers
    files = {file.target: file for file in projected_files(spec, needs.find, needs.values)}
    return task, runtime.made[task.id].spec.containers[0].environment, files


@simulated
async def test_downward_api_values(api):
    await create(api, "p", downward_pod(), then_s=5, **METADATA)
    served = await must(api, "GET", f"{PODS}/p")
    _, variables, files = on_node(api)
    expected = {name: value for name, (_, value) in VARIABLES.items()} | {
        "UID": served["metadata"]["uid"],
        "NODE": served["spec"]["nodeName"],
        "IP": served["status"]["podIP"],
        "HOST": served["status"]["hostIP"],
    }
    assert {name: variables[name] for name in expected} == expected
    assert {path: (file.data, file.mode, file.live) for path, file in files.items()} == {
        "/info/labels": (b'app="db"', 0o644, True),
        "/info/annotations": (b'note="a\\"b\\n{{c}}"', 0o644, True),
        "/info/role": (b"", 0o644, True),
        "/info/cpu": (b"4", 0o400, True),
        "/once": (b'app="db"', 0o644, False),
    }


@pytest.mark.parametrize("kind", ["Pod", "StatefulSet"])
def test_downward_api_files_are_updated_in_place(kind):
    async def scenario(api):
        if kind == "Pod":
            await create(api, "p-0", downward_pod(), then_s=5, **METADATA)
        else:
            template = {"metadata": METADATA, "spec": downward_pod()}
            spec = {"selector": {"matchLabels": {"app": "db"}}, "template": template}
            body = {"metadata": {"name": "p"}, "spec": spec}
            await must(api, "POST", f"{APPS}/statefulsets", body, then_s=5)
        before, _, _ = on_node(api)
        patch = {
            "metadata": {"labels": {"role": "primary"}, "annotations": {"note": None, "x": "y"}}
        }
        served = await must(api, "PATCH", f"{PODS}/p-0", patch, MERGE_PATCH, then_s=5)
        task, _, files = on_node(api)
        labels = sorted(served["metadata"]["labels"].items())
        assert task.id == before.id
        assert files["/info/labels"].data.decode() == "\n".join(f'{k}="{v}"' for k, v in labels)
        assert (files["/info/role"].data, files["/info/annotations"].data) == (b"primary", b'x="y"')

    with_api(scenario, populated=False)


@simulated
async def test_deletion_stops_the_sidecars_last_and_kills_after_the_grace_period(api):
    sidecars = [container(name, SIDECAR, stop_s=1) for name in ("first", "second")]
    spec = pod(container(stop_s=99), inits=sidecars, terminationGracePeriodSeconds=10)
    await create(api, "p", spec, then_s=5)
    [task] = api.store.view.tasks
    runtime, stopped_at_s = runtime_of(api, task), {}
    await must(api, "DELETE", f"{PODS}/p")
    assert "deletionTimestamp" in (await must(api, "GET", f"{PODS}/p"))["metadata"]
    for second in range(20):
        running = {one.name for one in runtime.running_containers().values()}
        for name in {"c", "first", "second"} - running:
            stopped_at_s.setdefault(name, second)
        await api.swarm.run_for(1)
    assert 10 <= stopped_at_s["c"] < stopped_at_s["second"] < stopped_at_s["first"]
    assert (await api("GET", f"{PODS}/p")).code == 404


@simulated
async def test_an_empty_dir_is_shared_and_outlives_a_crash(api):
    first, second = ({"volumeMounts": [{"name": "v", "mountPath": path}]} for path in ("/a", "/b"))
    spec = pod(container("c", first), container("d", second), volumes=[{"name": "v"}])
    await create(api, "p", spec, then_s=5)
    [task] = api.store.view.tasks
    runtime = runtime_of(api, task)
    assert runtime.files_at(task.id, "/a") == {}
    runtime.files_at(task.id, "/a")["file"] = b"kept"
    runtime.kill(task.id, container="d")
    await api.swarm.run_for(5)
    assert (runtime.starts[f"{task.id}/d"], runtime.files_at(task.id, "/b")) == (
        2,
        {"file": b"kept"},
    )


@simulated
async def test_an_optional_secret_reaches_a_running_pod(api):
    main = container("c", {"volumeMounts": [{"name": "v", "mountPath": "/extra"}]})
    volume = {"name": "v", "secret": {"secretName": "later", "optional": True}}
    await create(api, "p", pod(main, volumes=[volume]), then_s=5)
    assert list(on_node(api)[2]) == ["/extra"]
    secret = {"metadata": {"name": "later"}, "stringData": {"a": "1"}}
    await must(api, "POST", f"{CORE}/secrets", secret, then_s=5)
    assert {path: file.data for path, file in on_node(api)[2].items()} == {"/extra/a": b"1"}


@pytest.mark.parametrize("interrupted", ["recreate", "restart"])
def test_volumes_outlive_a_container_restart_that_a_daemon_restart_interrupts(interrupted):
    async def scenario(api):
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        body = {"metadata": {"name": "d"}, "spec": claim}
        await must(api, "POST", f"{CORE}/persistentvolumeclaims", body)
        mounts = [{"name": name, "mountPath": f"/{name}"} for name in "de"]
        volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": "d"}}, {"name": "e"}]
        spec = pod(container("c", {"volumeMounts": mounts}), volumes=volumes)
        await create(api, "p", spec | {"nodeSelector": {"kubernetes.io/hostname": "w1"}}, then_s=5)
        [task] = api.store.view.tasks
        runtime = runtime_of(api, task)
        for path in ("/d", "/e"):
            runtime.files_at(task.id, path)["file"] = b"kept"
        reached = asyncio.Event()

        async def hang(*_arguments):
            reached.set()
            await asyncio.Future()

        setattr(runtime, interrupted, hang)
        runtime.kill(task.id, container="c")
        await api.swarm.until(reached.is_set, 20, "the restart has begun")
        await api.swarm.stop_for_restart("w1")
        delattr(runtime, interrupted)
        api.swarm.restart("w1")
        await api.swarm.run_for(20)
        assert summary((await must(api, "GET", f"{PODS}/p"))["status"]) == "Running ready running/1"
        assert [runtime.files_at(task.id, path) for path in ("/d", "/e")] == [{"file": b"kept"}] * 2

    with_api(scenario, populated=False)
