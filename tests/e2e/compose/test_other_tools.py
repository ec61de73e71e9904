"""Docker Compose and other tools on the engine of a node, with the project of a stack."""

import json

import pytest

from tests.e2e.cluster import until
from tests.e2e.compose.deployments import ComposeDeployment, SwarmDeployment
from tests.e2e.compose.test_differential import cluster

__all__ = ["cluster"]

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

FILE = """
x-swarmpy: {container_names: "${NAMED:-false}"}
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  db: {<<: *image, container_name: store, volumes: ["files:/data"]}
  web: {<<: *image, depends_on: {db: {condition: service_started, restart: true}}}
volumes: {files: {name: habit_files}}
"""


def test_status_names_other_containers_and_none_is_stopped(cluster):
    stack = SwarmDeployment(cluster, "habit")
    host = stack.host
    compose = ComposeDeployment(host, "by-hand")
    for deployment in (stack, compose):
        deployment.file.write_text(FILE)

    def status_has(*texts):
        output = cluster.swarmpy(host, "status", "--format=json", check=False).stdout
        return all(text in output for text in texts)

    def inspect(container):
        return json.loads(host.docker("inspect", container))[0]

    stack.up({})
    until(lambda: stack.containers("web"), 120, "the stack runs")
    [task] = stack.containers("db")
    original = inspect(task)

    compose.up({})
    labels = (f"--label={key}={value}" for key, value in original["Config"]["Labels"].items())
    host.docker("run", "--detach", "--name=copy", *labels, "swarmpy/hello:1")
    stack.up({"NAMED": "true"})
    reports = ("ForeignWriter", "container store", "ContainerCopy", "ContainerNameTaken")
    until(lambda: status_has(*reports), 120, "status names them")
    assert all(inspect(one)["State"]["Running"] for one in (task, "store", "copy"))

    compose.compose("down")
    until(lambda: inspect(task)["Name"] == "/store", 120, "the task has the free name")
    stack.up({})
    until(lambda: inspect(task)["Name"] == original["Name"], 120, "it has its own name again")
    assert inspect(task)["State"]["Running"]

    cluster.kill_node(host)
    host.docker("rm", "--force", task)
    cluster.start_node(host)
    until(lambda: stack.containers("db"), 180, "a new task runs, instead of the copy")
    assert inspect("copy")["State"]["Running"]
    host.docker("rm", "--force", "copy")
    until(lambda: cluster.swarmpy(host, "status", check=False).returncode == 0, 120, "it is quiet")


def test_a_restart_includes_the_services_that_ask_for_it(cluster):
    stack = SwarmDeployment(cluster, "again")
    compose = ComposeDeployment(cluster.hosts[1], "again")

    def web_starts():
        return {
            one.host.docker("inspect", "--format={{.State.StartedAt}}", container)
            for one in (stack, compose)
            for container in one.containers("web")[:1]
        }

    for deployment in (stack, compose):
        deployment.file.write_text(FILE.replace("habit", "again"))
        deployment.up({})
    until(lambda: len(web_starts()) == 2, 120, "both projects run")
    before = web_starts()
    compose.compose("restart", "db")
    cluster.swarmpy(stack.host, "stack", "restart", "--detach", "again", "db")
    until(lambda: len(web_starts() - before) == 2, 120, "both web servers have restarted")


BUILT = """
services:
  web: {build: ., stop_grace_period: 0s, volumes: ["files:/data"]}
  client: {image: "swarmpy/hello:1", stop_grace_period: 0s, depends_on: [web]}
volumes: {files: }
"""


def test_an_exported_stack_with_a_built_image_runs_under_compose_on_its_node(cluster):
    stack = SwarmDeployment(cluster, "built")
    host = stack.host
    (stack.directory / "Dockerfile").write_text("FROM swarmpy/hello:1\nCOPY Dockerfile /built\n")
    stack.file.write_text(BUILT)
    stack.up({})
    until(lambda: stack.containers("web"), 120, "the stack runs")
    stack.observe("web", "echo kept > /data/file")
    # As on a node that has received the image from another machine.
    built_tags = host.docker("images", "--format={{.Repository}}:{{.Tag}}", "built-web").split()
    host.docker("rmi", *built_tags)

    compose = ComposeDeployment(host, "exported")
    compose.name = stack.name
    compose.file.write_text(cluster.swarmpy(host, "stack", "export", stack.name).stdout)
    cluster.swarmpy(host, "stack", "stop", stack.name)
    compose.up({})
    cluster.swarmpy(host, "stack", "rm", stack.name)
    assert compose.observe("web", "cat /data/file; head -c 4 /built") == "kept FROM"
    assert compose.containers("client")
    compose.compose("down", "--timeout=0")
