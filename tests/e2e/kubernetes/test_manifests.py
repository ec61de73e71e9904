"""A tutorial's Kubernetes manifests run unmodified on a real swarm."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.curl_load import no_failed_request
from tests.e2e.local_swarm import LocalSwarm, docker, local_swarm
from tests.e2e.paths import TUTORIAL

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

PAGE = """
{apiVersion: v1, kind: Pod, metadata: {name: pod, labels: {app: page}},
 spec: {containers: [{name: page, image: "swarmpy/hello:1"}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: page},
 spec: {selector: {app: page},
        ports: [{name: same, port: 80}, {name: other, port: 81, targetPort: 80}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: page},
 spec: {rules: [{host: page.example, http: {paths: [
   {path: /, pathType: Prefix, backend: {service: {name: page, port: {number: 80}}}}]}}]}}
"""
SHOP = """
services: {web: {image: "swarmpy/hello:2"}}
networks: {default: {name: pods, external: true}}
"""
REQUESTS = 16_000
IMAGES = {
    "busybox": "swarmpy/hello:1",
    "gcr.io/hello/imageview:blue": "swarmpy/hello:1",
    "gcr.io/hello/imageview:green": "swarmpy/hello:2",
}


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=1) as started_swarm:
        for name, image in IMAGES.items():
            docker("tag", image, name)
        output = started_swarm.must(
            "create", "-f", manifest("cronjob")
        )  # its minute passes meanwhile
        assert output == "cronjob.batch/showdate created\n"
        yield started_swarm


def manifest(name: str) -> str:
    return str(TUTORIAL / f"tutorial-{name}.yaml")


def test_changing_the_selector_or_the_image_fails_no_request(swarm: LocalSwarm) -> None:
    swarm.must("create", "-f", manifest("configmap"), "-f", manifest("secrets"))
    colours = ["-f", manifest("deployment-blue"), "-f", manifest("deployment-green")]
    swarm.must("create", *colours, "--set", "PROJECT_ID=hello", "--wait")
    swarm.must("create", "-f", manifest("service"))

    def answers(version: int) -> bool:
        return all(f"version {version}" in node.get(80) for node in swarm.nodes for _ in range(5))

    until(lambda: answers(1), 30, "every node serves the blue version")
    with no_failed_request([node.address for node in swarm.nodes] * 2, REQUESTS):
        green = Path(manifest("service")).read_text().replace("color: blue", "color: green")
        assert swarm.must("apply", "-f", "-", stdin=green) == "service/webserver configured\n"
        until(lambda: answers(2), 60, "no node answers with the blue version any more")
        image = f"webserver-container={next(name for name in IMAGES if name.endswith('blue'))}"
        swarm.must("kubectl", "set", "image", "deployment/webserver-green", image)
        swarm.must("kubectl", "rollout", "status", "deployment/webserver-green")
        assert answers(1), "the green one was updated to the other image"
    swarm.must("delete", *colours, "-f", manifest("service"))
    assert not any(node.get(80) for node in swarm.nodes)


def test_a_manifest_and_a_compose_file_find_each_other_by_name(
    swarm: LocalSwarm, tmp_path: Path
) -> None:
    swarm.must("apply", "--wait", "-f", "-", stdin=PAGE)
    (tmp_path / "shop.yaml").write_text(SHOP)
    swarm.must("stack", "deploy", "-c", str(tmp_path / "shop.yaml"), "shop")

    def can_fetch(task: str, name: str, output: str) -> bool:
        return output in swarm.run("task", "exec", task, "wget", "-qO-", f"http://{name}").stdout

    until(lambda: can_fetch("default_pod.1", "web.shop", "version 2"), 60, "a pod finds the stack")
    until(
        lambda: can_fetch("shop_web.1", "page.default", "version 1"), 60, "the stack finds the pod"
    )
    for task in ("shop_web.1", "default_pod.1"):
        assert can_fetch(task, "page.default:81", "version 1"), "a port maps to its targetPort"

    def answers() -> list[str]:
        return [node.get(80, host="page.example") for node in swarm.nodes]

    until(lambda: all("version 1" in one for one in answers()), 60, f"the Ingress: {answers()}")
    assert not any(node.get(80, host="other.example") for node in swarm.nodes)
    swarm.must("delete", "namespace", "shop")
    swarm.must("delete", "-f", "-", stdin=PAGE)


def test_a_cron_job_runs_every_minute(swarm: LocalSwarm) -> None:
    again = swarm.run("create", "-f", manifest("cronjob"))
    assert (again.returncode, "already exists" in again.stderr) == (6, True)

    def runs() -> list[str]:
        rows = swarm.rows("cronjob", "runs", "default_showdate")
        states = ((row["spec"]["name"], row.get("job", {}).get("state")) for row in rows)
        return [name for name, state in states if state == "complete"]  # a new run has no status

    until(runs, 90, "a run has completed")
    assert "Hello Docker" in swarm.must("service", "logs", runs()[0])
    assert "deleted" in swarm.must("delete", "-f", manifest("cronjob"))
