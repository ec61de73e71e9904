"""What a pod sees and reports, on a real engine and through the real kubectl."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import ENGINE, LocalSwarm, local_swarm
from tests.support.servers.registry import Registry, serving

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

WAIT_S = 120
IMAGE = "swarmpy/hello:1"
CRASHING_STACK = f"""
services:
  crash:
    image: {IMAGE}
    entrypoint: [sh, -c, "echo cannot reach the database; exit 3"]
    deploy: {{restart_policy: {{delay: 4s}}}}
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=0) as started:
        yield started


@pytest.fixture(scope="module")
def kubectl(swarm: LocalSwarm, tmp_path_factory: pytest.TempPathFactory) -> RealClient:
    kubeconfig = write_kubeconfig(swarm, tmp_path_factory.mktemp("kubectl"))
    client = RealClient(tool("SWARMPY_TEST_KUBECTL"), kubeconfig)
    result = client.run("apply", "-f", str(Path(__file__).with_name("pods.yaml")))
    assert (result.returncode, result.stderr) == (0, "")
    return client


def pods(kubectl: RealClient, prefix: str, namespace: str = "default") -> list[Any]:
    found = kubectl.json("get", "pods", "-n", namespace)["items"]
    return [pod for pod in found if pod["metadata"]["name"].startswith(prefix)]


def wait_for(
    kubectl: RealClient, prefix: str, status: str, namespace: str = "default"
) -> list[str]:
    """Return the columns of `kubectl get pods` for the first pod that shows this status."""
    rows: list[list[str]] = []

    def is_shown() -> bool:
        lines = kubectl("get", "pods", "-n", namespace, "--no-headers").splitlines()
        rows[:] = (line.split() for line in lines if line.startswith(prefix))
        return any(row[2] == status for row in rows)

    try:
        until(is_shown, WAIT_S, f"{prefix} is {status}")
    except AssertionError as error:
        error.add_note(json.dumps([pod["status"] for pod in pods(kubectl, prefix, namespace)]))
        raise
    return next(row for row in rows if row[2] == status)


def shell(kubectl: RealClient, pod: str, script: str) -> list[str]:
    wait_for(kubectl, pod, "Running")
    return kubectl("exec", pod, "-c", "main", "--", "sh", "-ec", script).splitlines()


def create_pod(kubectl: RealClient, name: str, **spec: Any) -> None:
    spec["terminationGracePeriodSeconds"] = 0
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    kubectl("create", "-f", "-", stdin=json.dumps(pod))


def test_a_crash_loop_shows_its_restarts_and_each_runs_log(kubectl: RealClient) -> None:
    def status() -> Any:
        return pods(kubectl, "crash")[0]["status"].get("containerStatuses", [{}])[0]

    until(lambda: status().get("restartCount") == 2 and status()["ready"], WAIT_S, "the third run")
    last = status()["lastState"]["terminated"]
    assert (last["exitCode"], last["reason"]) == (3, "Error")
    assert kubectl("logs", "crash") == "run 3\n"
    assert kubectl("logs", "crash", "--previous") == "run 2\n"
    assert kubectl("logs", "crash", "--previous", "--tail=1") == "run 2\n"
    assert "not found" in kubectl.run("logs", "db-0", "--previous").stderr


def test_a_crashing_pod_and_a_crashing_compose_service_back_off(
    kubectl: RealClient, swarm: LocalSwarm, tmp_path: Path
) -> None:
    command = ["sh", "-c", "echo cannot reach the database; exit 3"]
    create_pod(kubectl, "loop", containers=[{"name": "main", "image": IMAGE, "command": command}])
    (tmp_path / "stack.yaml").write_text(CRASHING_STACK)
    swarm.must("stack", "deploy", "--detach", "-c", str(tmp_path / "stack.yaml"), "shop")
    for namespace, prefix in (("default", "loop"), ("shop", "crash")):
        until(
            lambda: int(wait_for(kubectl, prefix, "CrashLoopBackOff", namespace)[3]) > 0,  # noqa: B023
            WAIT_S,
            "a restart is counted",
        )
        name = wait_for(kubectl, prefix, "CrashLoopBackOff", namespace)[0]
        assert kubectl("logs", "-n", namespace, name, "-p") == "cannot reach the database\n"
    until(lambda: "CrashLoopBackOff" in swarm.must("service", "ps", "shop_crash"), WAIT_S, "ps")
    swarm.must("delete", "namespace", "shop")
    kubectl("delete", "pod", "loop", "--wait=false")


def test_a_pod_has_its_name_and_the_variables_of_kubernetes(kubectl: RealClient) -> None:
    name = wait_for(kubectl, "web-", "Running")[0]
    hostname, *lines = shell(kubectl, name, "hostname; env")
    found = dict(line.split("=", 1) for line in lines)
    address = kubectl.json("get", "service", "web")["spec"]["clusterIP"]
    expected = {
        "POD": name,
        "ONE": "pa$$word",
        "TWO": "x$(USERNAME)y",
        "THREE": "{{.Node.Hostname}}",
        "URL": "pg://u:pa$$word@db",
        "EARLY": "$(LATER)",
        "WEB_SERVICE_HOST": address,
        "WEB_SERVICE_PORT_HTTP": "8080",
        "WEB_PORT": f"tcp://{address}:8080",
    }
    assert hostname == name
    assert {key: found.get(key) for key in expected} == expected


def test_fs_group_and_sub_paths(kubectl: RealClient) -> None:
    script = """
        hostname; cat /app.conf /secret/ONE; echo
        echo a > /first/a; echo b > /second/b; touch /whole/c
        cat /whole/first/a /whole/pods/around/b
        stat -c %g /whole/c /first/a
    """
    expected = ["around", "generated", "pa$$word", "a", "b", "2002", "2002"]
    assert shell(kubectl, "around", script) == expected


def test_links_in_a_volume_do_not_lead_out_of_it(kubectl: RealClient, tmp_path: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir(mode=0o700)
    shell(kubectl, "around", f"ln -s {outside} /whole/link")
    mount = {"name": "data", "mountPath": "/mnt", "subPath": "link/new"}
    create_pod(
        kubectl,
        "linked",
        securityContext={"fsGroup": 3003},
        containers=[{"name": "main", "image": IMAGE, "volumeMounts": [mount]}],
        volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    )
    wait_for(kubectl, "linked", "CreateContainerConfigError")
    until(lambda: "leads out of the volume" in str(pods(kubectl, "linked")), WAIT_S, "the cause")
    assert shell(kubectl, "around", "stat -c %g /whole") == ["3003"]
    assert (outside.stat().st_gid, outside.stat().st_mode & 0o7777) == (0, 0o700)
    assert not list(outside.iterdir())


def test_a_job_with_a_sidecar_completes(kubectl: RealClient) -> None:
    kubectl("wait", "--for=condition=complete", "job/side", f"--timeout={WAIT_S}s")
    [pod] = pods(kubectl, "side-0-")
    labels = pod["metadata"]["labels"]
    assert labels["job-name"] == labels["batch.kubernetes.io/job-name"] == "side"
    assert labels["batch.kubernetes.io/job-completion-index"] == "0"
    assert [one["name"] for one in pod["status"]["initContainerStatuses"]] == ["helper", "check"]
    assert kubectl("logs", pod["metadata"]["name"], "-c", "work") == "side-0\nempty\n"
    until(
        lambda: (
            "terminated" in pods(kubectl, "side-")[0]["status"]["initContainerStatuses"][0]["state"]
        ),
        WAIT_S,
        "the sidecar is stopped",
    )


def test_stateful_pods_and_claims_have_the_standard_names(kubectl: RealClient) -> None:
    assert shell(kubectl, "db-1", "hostname; echo $INDEX") == ["db-1", "1"]
    selected = kubectl("get", "pods", "-l", "statefulset.kubernetes.io/pod-name=db-1", "-o", "name")
    assert selected == "pod/db-1\n"
    claims = kubectl("get", "pvc", "-l", "app=db", "-o", "name").split()
    assert claims == [f"persistentvolumeclaim/state-db-{ordinal}" for ordinal in (0, 1)]
    [volume] = pods(kubectl, "db-1")[0]["spec"]["volumes"]
    assert volume == {"name": "state", "persistentVolumeClaim": {"claimName": "state-db-1"}}
    wait_for(kubectl, "around", "Running")
    # The Service selects one pod by its label, and takes precedence over the pod of its name.
    assert "db-1" in "".join(shell(kubectl, "db-0", "wget -qO- http://around:81/"))
    assert "db-0" in "".join(shell(kubectl, "around", "wget -qO- http://db-0/"))


def test_another_pod_mounts_the_claim_of_a_stateful_pod(kubectl: RealClient) -> None:
    shell(kubectl, "db-0", "echo saved > /state/file")
    create_pod(
        kubectl,
        "backup",
        containers=[
            {"name": "main", "image": IMAGE, "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
        ],
        volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "state-db-0"}}],
    )
    assert shell(kubectl, "backup", "cat /v/file") == ["saved"]


def test_a_pod_fails_at_its_deadline(kubectl: RealClient) -> None:
    wait_for(kubectl, "late", "DeadlineExceeded")
    assert pods(kubectl, "late")[0]["status"]["phase"] == "Failed"


def test_a_private_image_needs_its_pull_secret(kubectl: RealClient) -> None:
    registry = Registry(login="me:right")
    saved = subprocess.run(["docker", "-H", ENGINE, "save", IMAGE], capture_output=True, check=True)
    registry.put("private", "1", saved.stdout, layer=b"private")
    with serving(registry) as host:
        create_pod(
            kubectl,
            "private",
            imagePullSecrets=[{"name": "absent"}, {"name": "wrong"}, {"name": "right"}],
            containers=[{"name": "main", "image": f"{host}/private:1"}],
        )
        wait_for(kubectl, "private", "ImagePullBackOff")
        for password in ("wrong", "right"):
            login = (
                f"--docker-server={host}",
                "--docker-username=me",
                f"--docker-password={password}",
            )
            kubectl("create", "secret", "docker-registry", password, *login)
        assert shell(kubectl, "private", "cat /layer") == ["private"]


def test_a_restarted_container_starts_from_its_image(kubectl: RealClient) -> None:
    script = """
        mkdir /tmp/lock; echo started
        if mkdir /state/crashed 2>/dev/null; then echo -n why >/dev/termination-log; exit 1; fi
        sleep 999
    """
    mounts = [{"name": "state", "mountPath": "/state", "subPath": "a/b"}]
    main = {"name": "main", "image": IMAGE, "command": ["sh", "-ec", script]}
    create_pod(
        kubectl, "locked", containers=[main | {"volumeMounts": mounts}], volumes=[{"name": "state"}]
    )

    def status() -> Any:
        return pods(kubectl, "locked")[0]["status"].get("containerStatuses", [{}])[0]

    until(lambda: status().get("restartCount") == 1 and status()["ready"], WAIT_S, "the second run")
    assert status()["lastState"]["terminated"]["message"] == "why"
    assert status()["containerID"].startswith("docker://")
    assert status()["imageID"].startswith("sha256:")
    assert kubectl("logs", "locked") == kubectl("logs", "locked", "-p") == "started\n"
    assert kubectl("logs", "locked", "--since-time=2099-01-01T00:00:00Z") == ""


def test_a_missing_command_is_retried_in_the_same_pod(kubectl: RealClient) -> None:
    create_pod(
        kubectl, "typo", containers=[{"name": "main", "image": IMAGE, "command": ["absent"]}]
    )
    wait_for(kubectl, "typo", "CrashLoopBackOff")
    last = pods(kubectl, "typo")[0]["status"]["containerStatuses"][0]["lastState"]["terminated"]
    assert (last["reason"], last["exitCode"]) == ("StartError", 128)
    kubectl("delete", "pod", "typo", "--wait=false")


def test_downward_api_files_follow_the_labels(kubectl: RealClient) -> None:
    items = [
        {"path": name, "fieldRef": {"fieldPath": f"metadata.{name}"}} for name in ("name", "labels")
    ]
    mounts = [{"name": "v", "mountPath": "/v"}]
    spec = {
        "terminationGracePeriodSeconds": 0,
        "securityContext": {"runAsUser": 1001},
        "containers": [
            {"name": "main", "image": IMAGE, "command": ["sleep", "999"], "volumeMounts": mounts}
        ],
        "volumes": [{"name": "v", "downwardAPI": {"items": items}}],
    }
    labels = {"app": "info"}
    template = {"metadata": {"labels": labels}, "spec": spec}
    workload = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "info"}}
    body = workload | {"spec": {"selector": {"matchLabels": labels}, "template": template}}
    kubectl("create", "-f", "-", stdin=json.dumps(body))
    assert shell(kubectl, "info-0", "stat -Lc %a /v/name; cat /v/name") == ["644", "info-0"]
    kubectl("label", "pod", "info-0", "role=primary")
    until(
        lambda: 'role="primary"' in shell(kubectl, "info-0", "cat /v/labels"), WAIT_S, "the label"
    )
