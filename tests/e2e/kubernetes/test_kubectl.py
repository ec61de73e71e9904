"""`swarmpy kubectl` runs a tutorial's commands verbatim, and other common kubectl commands."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm, swarmpy
from tests.e2e.paths import TUTORIAL

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

BLUE = "gcr.io/hello/imageview:blue"


class Kubectl:
    """`alias kubectl='swarmpy kubectl'`."""

    def __init__(self, swarm: LocalSwarm) -> None:
        self.swarm = swarm

    def __call__(self, *args: str, stdin: str = "") -> str:
        return self.swarm.must("kubectl", *args, stdin=stdin)

    def start(self, *args: str) -> subprocess.Popen[str]:
        """Start a command that runs until it is interrupted."""
        environment = {**os.environ, "SWARMPY_HOST": self.swarm.host(1)}
        return subprocess.Popen(
            [SWARMPY, "kubectl", *args], stdout=subprocess.PIPE, text=True, env=environment
        )

    def column(self, *args: str) -> list[str]:
        """Return the first column of a table."""
        return [line.split()[0] for line in self("get", *args, "--no-headers").splitlines()]

    def json(self, *args: str) -> Any:
        return json.loads(self("get", *args, "-o", "json"))


@pytest.fixture(scope="module")
def kubectl(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubectl]:
    with local_swarm(workers=1) as swarm, pytest.MonkeyPatch.context() as patch:
        for name in ("busybox", BLUE):
            docker("tag", "swarmpy/hello:1", name)
        config = tmp_path_factory.mktemp("tutorial") / "config"
        config.mkdir()
        for path in TUTORIAL.glob("tutorial-*.yaml"):
            name = path.stem.removeprefix("tutorial-")
            text = path.read_text().replace("<PROJECT_ID>", "hello")
            for ending in (".yaml", ".ymal"):
                (config / name).with_suffix(ending).write_text(text)
        patch.chdir(config.parent)
        yield Kubectl(swarm)


def test_the_tutorial_commands_run_verbatim(kubectl: Kubectl) -> None:
    watching = kubectl.start("get", "jobs", "—watch")
    assert kubectl("create", "-f", "config/cronjob.yaml") == "cronjob.batch/showdate created\n"
    assert len(kubectl.column("nodes")) == 2
    kubectl("create", "-f", "config/configmap.ymal")
    again = kubectl.swarm.run("kubectl", "create", "-f", "config/configmap.ymal")
    assert (again.returncode, "AlreadyExists" in again.stderr) == (1, True)
    kubectl("create", "-f", "config/secrets.yaml")
    kubectl("create", "-f", "config/deployment-blue.ymal")
    kubectl("create", "-f", "config/service.yaml")
    kubectl("rollout", "status", "deployment/webserver-blue")
    pods = kubectl.column("pods", "-l", "color=blue")
    assert len(pods) == 3
    variables = kubectl(
        "exec", pods[0], "--", "sh", "-c", "echo $PROJECT_ID $SECRET_ID $SECRET_KEY"
    )
    assert variables == "hello-docker asa aBcD123\n"
    assert "project.id: hello-docker" in kubectl("get", "configmap", "projectid", "-o", "yaml")
    assert "id=3 bytes" in kubectl("describe", "secret", "apikey")
    [replica_set] = kubectl.json("replicasets")["items"]
    [owner] = replica_set["metadata"]["ownerReferences"]
    assert (owner["kind"], owner["name"]) == ("Deployment", "webserver-blue")
    hashed = replica_set["metadata"]["labels"]["pod-template-hash"]
    assert replica_set["metadata"]["name"] == f"webserver-blue-{hashed}"
    kubectl("delete", "replicaset", replica_set["metadata"]["name"])
    kubectl("rollout", "status", "deployment/webserver-blue")
    others = kubectl.column("pods", "-l", "color=blue")
    assert len(others) == 3
    assert not set(others) & set(pods), "the Deployment recreated its ReplicaSet"
    pods = others
    assert kubectl("delete", "pod", pods[0]) == f'pod "{pods[0]}" deleted\n'
    until(lambda: len(kubectl.column("pods", "-l", "color=blue")) == 3, 60, "the pod is replaced")
    assert pods[0] not in kubectl.column("pods")
    assert kubectl.column("services") == ["kubernetes", "webserver"]
    assert kubectl.column("cronjob") == ["showdate"]
    until(lambda: "Complete" in kubectl("get", "jobs"), 90, "a run has completed")
    [run, *_] = kubectl.column("jobs")
    assert "Hello Docker" in kubectl("logs", f"job/{run}")
    for name in ("deployment-blue", "service", "cronjob"):
        assert "deleted" in kubectl("delete", "-f", f"config/{name}.yaml")
    built_in = ["service/kubernetes"]
    until(lambda: kubectl("get", "all", "-o", "name").split() == built_in, 60, "nothing is left")
    watching.send_signal(signal.SIGINT)
    lines = [line for line in watching.communicate()[0].splitlines() if line.startswith(run)]
    states = dict.fromkeys(line.split()[1] for line in lines)
    assert list(states)[:2] == ["Running", "Complete"]


def test_an_account_sees_the_pods_of_one_namespace_and_nothing_else(
    kubectl: Kubectl, tmp_path: Path
) -> None:
    name_args = ("viewer", "-n", "shop")
    kubectl("create", "serviceaccount", *name_args)
    kubectl("create", "role", *name_args, "--verb=get,list", "--resource=pods")
    kubectl("create", "rolebinding", *name_args, "--role=viewer", "--serviceaccount=shop:viewer")
    kubectl("run", "page", "--image=swarmpy/hello:1", "-n", "shop")
    token = tmp_path / "viewer.pem"
    token.write_text(kubectl("create", "token", *name_args, "--duration=10m"))
    elsewhere = {
        "SWARMPY_HOST": f"{kubectl.swarm.address(1)}:2378",
        "SWARMPY_IDENTITY": str(token),
    }

    def run_as_viewer(*args: str) -> tuple[int, str]:
        result = swarmpy("kubectl", *args, environment=elsewhere)
        return result.returncode, result.stdout + result.stderr

    code, output = run_as_viewer("get", "pods", "-n", "shop")
    assert (code, "page" in output) == (0, True), output
    assert run_as_viewer("auth", "whoami") == (0, "system:serviceaccount:shop:viewer\n")
    for args in (
        ("get", "pods"),
        ("get", "secrets", "-n", "shop"),
        ("delete", "pod", "page", "-n", "shop"),
        ("exec", "page", "-n", "shop", "--", "true"),
    ):
        code, output = run_as_viewer(*args)
        assert (code, "(Forbidden)" in output, "with the rule {" in output) == (1, True, True), (
            output
        )
    kubectl("delete", "rolebinding", *name_args)
    assert "(Forbidden)" in run_as_viewer("get", "pods", "-n", "shop")[1]
    kubectl("delete", "namespace", "shop")
    assert "no longer exists" in run_as_viewer("get", "pods", "-n", "shop")[1]


def test_run_attaches_to_the_pod(kubectl: Kubectl) -> None:
    image = "--image=swarmpy/hello:1"
    output = kubectl(
        "run", "-i", "--rm", "cat", image, "--restart=Never", "--", "cat", stdin="mine"
    )
    assert output.startswith("mine"), output
    assert "cat" not in kubectl.column("pods")
    late = ("run", "--attach", "late", image, "--restart=Never", "--command", "--")
    result = kubectl.swarm.run("kubectl", *late, "sh", "-c", "echo over; exit 3")
    assert (result.returncode, result.stdout) == (3, "over\n"), result.stderr
    kubectl("delete", "pod", "late")


def test_rollout_exec_cp_and_port_forward_work_on_a_deployment(
    kubectl: Kubectl, tmp_path: Path
) -> None:
    kubectl("create", "deployment", "web", "--image=swarmpy/hello:1", "--port=80")
    kubectl("wait", "--for=condition=Available", "deployment/web", "--timeout=60s")
    kubectl("set", "image", "deployment/web", "web=swarmpy/hello:2")
    kubectl("rollout", "status", "deployment/web")
    kubectl("set", "env", "deployment/web", "LEVEL=debug")
    kubectl("rollout", "status", "deployment/web")
    assert [
        line.split()[0] for line in kubectl("rollout", "history", "deployment/web").splitlines()[2:]
    ] == ["1", "2", "3"]
    kubectl("rollout", "undo", "deployment/web", "--to-revision=1")
    kubectl("rollout", "status", "deployment/web")
    images = {pod["spec"]["containers"][0]["image"] for pod in kubectl.json("pods")["items"]}
    assert images == {"swarmpy/hello:1"}
    assert len(kubectl.column("rs")) == 3
    assert kubectl("exec", "deploy/web", "--", "echo", "inside") == "inside\n"
    [pod] = kubectl.column("pods")
    (tmp_path / "notes.txt").write_text("kept")
    kubectl("cp", str(tmp_path / "notes.txt"), f"{pod}:/tmp/notes.txt")
    kubectl("cp", f"{pod}:/tmp/notes.txt", str(tmp_path / "back.txt"))
    assert (tmp_path / "back.txt").read_text() == "kept"
    for number, name in enumerate(["default_web", "deployment/web"]):
        kubectl("cp", f"{name}:/tmp/notes.txt", str(tmp_path / f"{number}.txt"))
        assert (tmp_path / f"{number}.txt").read_text() == "kept"
    forwarding = kubectl.start("port-forward", "deploy/web", "18080:80")
    assert forwarding.stdout is not None
    assert forwarding.stdout.readline().startswith("Forwarding from 127.0.0.1:18080")
    page = subprocess.run(
        ["curl", "-sf", "http://127.0.0.1:18080"], capture_output=True, text=True, check=True
    )
    assert "version 1" in page.stdout
    forwarding.send_signal(signal.SIGINT)
    forwarding.communicate()
    kubectl("delete", "deployment", "web")


def test_port_forward_reaches_an_undeclared_port_on_the_pods_localhost(kubectl: Kubectl) -> None:
    for name in ("one", "two"):
        kubectl("create", "secret", "generic", name, f"--from-literal={name}=from {name}")
    container = {
        "name": "c",
        "image": "swarmpy/hello:1",
        "command": ["httpd", "-f", "-p", "127.0.0.1:8000", "-h", "/creds"],
        "volumeMounts": [{"name": "v", "mountPath": "/creds"}],
    }
    sources = [{"secret": {"name": name}} for name in ("one", "two")]
    spec = {
        "containers": [container],
        "volumes": [{"name": "v", "projected": {"sources": sources}}],
        "terminationGracePeriodSeconds": 1,
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "local"}, "spec": spec}
    kubectl("apply", "-f", "-", stdin=json.dumps(pod))
    kubectl("wait", "--for=condition=Ready", "pod/local", "--timeout=60s")
    forwarding = kubectl.start("port-forward", "pod/local", "18081:8000", "18082:8001")

    def fetch(url: str) -> str:
        return subprocess.run(
            ["curl", "-sm", "30", url], capture_output=True, text=True, check=False
        ).stdout

    try:
        until(lambda: fetch("http://127.0.0.1:18081/one") == "from one", 60, "the pod answers")
        assert fetch("http://127.0.0.1:18082/one") == ""
        assert fetch("http://127.0.0.1:18081/two") == "from two"
    finally:
        forwarding.send_signal(signal.SIGINT)
        forwarding.communicate()
    kubectl("delete", "pod/local", "secret/one", "secret/two")


def test_diff_shows_changes_and_prune_deletes_unlisted_objects(
    kubectl: Kubectl, tmp_path: Path
) -> None:
    def config(name: str, value: str) -> str:
        metadata = f"{{name: {name}, labels: {{app: pruned}}}}"
        return f"{{apiVersion: v1, kind: ConfigMap, metadata: {metadata}, data: {{a: {value}}}}}"

    path = tmp_path / "configs.yaml"
    path.write_text("\n---\n".join([config("one", "b"), config("two", "b")]))
    kubectl("apply", "-f", str(path))
    assert kubectl("apply", "-f", str(path)) == "configmap/one unchanged\nconfigmap/two unchanged\n"
    assert kubectl("diff", "-f", str(path)) == ""
    path.write_text(config("one", "c"))
    differs = kubectl.swarm.run("kubectl", "diff", "-f", str(path))
    assert (differs.returncode, "configmap one" in differs.stdout) == (1, True), differs
    assert kubectl.swarm.run("kubectl", "diff", "-f", "nowhere.yaml").returncode == 2
    output = kubectl("apply", "-f", str(path), "--prune", "-l", "app=pruned")
    assert output == "configmap/one configured\nconfigmap/two pruned\n"
    assert kubectl.column("configmaps", "-l", "app=pruned") == ["one"]
    kubectl("delete", "-f", str(path))
