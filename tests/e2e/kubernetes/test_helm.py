"""Helm 4 with default settings manages a release."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import LocalSwarm, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600)]

CHART = str(Path(__file__).parent / "charts" / "shop")
WAIT = ("--wait", "--timeout=120s")


@pytest.fixture
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=0) as swarm:
        yield swarm


@pytest.fixture
def kubectl(swarm: LocalSwarm, tmp_path_factory: pytest.TempPathFactory) -> RealClient:
    path = write_kubeconfig(swarm, tmp_path_factory.mktemp("helm"))
    kubectl = RealClient(tool("SWARMPY_TEST_KUBECTL"), path)
    kubectl("config", "set-context", "--current", "--namespace=store")
    return kubectl


@pytest.fixture
def helm(kubectl: RealClient) -> RealClient:
    return RealClient(tool("SWARMPY_TEST_HELM"), kubectl.kubeconfig)


def history(helm: RealClient) -> list[str]:
    return [revision["status"] for revision in helm.json("history", "a")]


def pods(kubectl: RealClient, component: str) -> set[str]:
    """Return the UIDs of a component's pods that are ready and not terminating."""
    listed = kubectl.json("get", "pods", "-l", f"app.kubernetes.io/component={component}")
    return {
        pod["metadata"]["uid"]
        for pod in listed["items"]
        if "deletionTimestamp" not in pod["metadata"]
        and any(status["ready"] for status in pod["status"].get("containerStatuses", ()))
    }


def greeting(kubectl: RealClient) -> str:
    return kubectl("exec", "deployment/a-web", "--", "sh", "-c", "echo $GREETING").strip()


def check_install_waits_for_the_hook_and_the_pods(helm: RealClient, kubectl: RealClient) -> None:
    helm("install", "a", CHART, "--create-namespace", *WAIT)
    assert (len(pods(kubectl, "web")), len(pods(kubectl, "db"))) == (2, 1)
    assert [(row["name"], row["status"]) for row in helm.json("list", "-A")] == [("a", "deployed")]
    assert kubectl("logs", "job/a-migrate") == "migrated to revision 1\n"
    assert kubectl.json("get", "pdb", "a-web")["status"]["disruptionsAllowed"] == 1
    assert kubectl.json("get", "coupon", "a")["spec"] == {"text": "hello"}
    assert kubectl.run("exec", "a-db-0", "--", "ls", "/var/run/secrets").returncode == 1


def check_upgrade_keeps_the_generated_password_and_unchanged_pods(
    helm: RealClient, kubectl: RealClient
) -> None:
    secret, web, db = (
        kubectl.json("get", "secret", "a-db"),
        pods(kubectl, "web"),
        pods(kubectl, "db"),
    )
    helm("upgrade", "a", CHART, "--set", "greeting=hi", *WAIT)
    assert kubectl.json("get", "secret", "a-db")["data"] == secret["data"]
    assert pods(kubectl, "db") == db
    assert len(pods(kubectl, "web") - web) == 2
    assert kubectl("logs", "job/a-migrate") == "migrated to revision 2\n"
    assert history(helm) == ["superseded", "deployed"]


def check_chart_test_reaches_both_services(helm: RealClient) -> None:
    output = helm("test", "a", "--logs", "--timeout=120s")
    assert "Succeeded" in output
    assert "hi from a-web-" in output


def check_failed_hook_fails_the_upgrade(helm: RealClient, kubectl: RealClient) -> None:
    web = pods(kubectl, "web")
    result = helm.run("upgrade", "a", CHART, "--set", "migration=false", *WAIT)
    assert (result.returncode, "deadline exceeded" in result.stderr) == (1, False), result.stderr
    assert "a-migrate" in result.stderr
    assert pods(kubectl, "web") == web
    assert history(helm)[-1] == "failed"


def check_rollback_restores_the_first_revision(helm: RealClient, kubectl: RealClient) -> None:
    helm("rollback", "a", "1", *WAIT)
    assert greeting(kubectl) == "hello"
    assert history(helm)[-1] == "deployed"


def check_pods_that_never_get_ready_roll_an_upgrade_back(
    helm: RealClient, kubectl: RealClient
) -> None:
    flags = ("--set", "ready=false,greeting=broken", "--rollback-on-failure", "--timeout=40s")
    result = helm.run("upgrade", "a", CHART, *flags)
    assert "rolled back" in result.stderr
    assert greeting(kubectl) == "hello"


def check_uninstall_keeps_only_the_claim(helm: RealClient, kubectl: RealClient) -> None:
    helm("uninstall", "a", *WAIT)
    assert helm.json("list", "-A") == []
    kinds = "deploy,sts,svc,secret,cm,pdb,netpol,coupons,pvc"
    assert kubectl("get", kinds, "-o", "name").split() == ["persistentvolumeclaim/data-a-db-0"]
    until(lambda: not pods(kubectl, "web") | pods(kubectl, "db"), 60, "the pods have ended")
    assert "a-cleanup" not in kubectl("get", "jobs")


def test_a_release_is_installed_upgraded_rolled_back_and_uninstalled(
    helm: RealClient, kubectl: RealClient
) -> None:
    check_install_waits_for_the_hook_and_the_pods(helm, kubectl)
    check_upgrade_keeps_the_generated_password_and_unchanged_pods(helm, kubectl)
    check_chart_test_reaches_both_services(helm)
    check_rollback_restores_the_first_revision(helm, kubectl)
    check_uninstall_keeps_only_the_claim(helm, kubectl)


def test_failed_upgrades_are_rolled_back(helm: RealClient, kubectl: RealClient) -> None:
    check_install_waits_for_the_hook_and_the_pods(helm, kubectl)
    check_upgrade_keeps_the_generated_password_and_unchanged_pods(helm, kubectl)
    check_failed_hook_fails_the_upgrade(helm, kubectl)
    check_rollback_restores_the_first_revision(helm, kubectl)
    check_pods_that_never_get_ready_roll_an_upgrade_back(helm, kubectl)
    check_uninstall_keeps_only_the_claim(helm, kubectl)


def test_an_editor_installs_helm_s_starter_chart(
    swarm: LocalSwarm, kubectl: RealClient, helm: RealClient, tmp_path: Path
) -> None:
    kubectl("create", "namespace", "store")
    kubectl("create", "serviceaccount", "ci")
    kubectl("create", "rolebinding", "ci", "--clusterrole=edit", "--serviceaccount=store:ci")
    editor = RealClient(helm.program, write_kubeconfig(swarm, tmp_path, "--account=store:ci"))
    chart = str(tmp_path / "starter")
    editor("create", chart)
    editor("install", "b", chart, "--set", "image.repository=swarmpy/hello,image.tag=1", *WAIT)
    assert [row["name"] for row in editor.json("list")] == ["b"]
    assert "may not list secrets" in editor.run("list", "-A").stderr
    editor("uninstall", "b", *WAIT)

    kubectl("create", "serviceaccount", "ops")
    kubectl(
        "create", "clusterrolebinding", "ops", "--clusterrole=view", "--serviceaccount=store:ops"
    )
    flags = ("--set", "serviceAccount.create=false,serviceAccount.name=ops")
    assert "has rights outside its namespace" in editor.run("install", "c", chart, *flags).stderr


DATABASE = """
apiVersion: v1
kind: Service
metadata: {name: primary}
spec: {selector: {app: pg, role: primary}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: pg}
spec:
  replicas: 2
  selector: {matchLabels: {app: pg}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: SIZE}}}
  template:
    metadata: {labels: {app: pg}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: c
        image: swarmpy/hello:1
        command: [sh, -c, "hostname >> /data/starts; exec httpd -f -h /data"]
        ports: [{containerPort: 80}]
        volumeMounts: [{name: data, mountPath: /data}]
"""


def test_an_operator_can_switch_the_primary_and_recreate_a_stateful_set(
    kubectl: RealClient,
) -> None:
    def deploy(size: str) -> None:
        kubectl("apply", "-f", "-", stdin=DATABASE.replace("SIZE", size))
        kubectl("rollout", "status", "statefulset/pg", "--timeout=120s")

    def promote(name: str) -> None:
        kubectl("label", "pods", "-l", "app=pg", "role=replica", "--overwrite")
        kubectl("label", "pod", name, "role=primary", "--overwrite")
        fetch = ("exec", "pg-0", "--", "timeout", "5", "wget", "-qO-", "http://primary/starts")
        until(lambda: kubectl.run(*fetch).stdout == f"{name}\n", 60, f"{name} answers")

    kubectl("create", "namespace", "store")
    deploy("1Gi")
    promote("pg-0")
    promote("pg-1")
    kubectl("delete", "statefulset", "pg", "--cascade=orphan")
    deploy("2Gi")
    promote("pg-0")  # its file has one line, so it started once
    kubectl("delete", "statefulset/pg", "service/primary")
