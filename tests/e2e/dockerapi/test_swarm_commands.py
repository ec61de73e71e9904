"""The swarm commands of the real Docker CLIs, against a manager and a worker."""

import time

import pytest

from tests.e2e.cluster import until
from tests.e2e.dockerapi.docker_cli import CURRENT_CLI, IMAGE, OLD_CLI, docker_cli
from tests.e2e.local_swarm import local_swarm

pytestmark = pytest.mark.engine

QUICK = ("--stop-signal", "SIGKILL", "--update-monitor", "1s", "--rollback-monitor", "1s")
STACK = """
version: "3.8"
services:
  web:
    image: swarmpy/hello:{tag}
    stop_signal: SIGKILL
    ports: ["{port}:80"]
    secrets: [word]
    configs: [{{source: page, target: /etc/page}}]
    volumes: ["data:/data"]
    deploy: {{replicas: 2, update_config: {{parallelism: 0, monitor: 1s}}}}
volumes: {{data: {{}}}}
secrets: {{word: {{file: ./word}}}}
configs: {{page: {{file: ./page}}}}
"""


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=1) as one:
        yield one


@pytest.fixture(params=[CURRENT_CLI, OLD_CLI])
def docker(request, swarm):
    return docker_cli(swarm.dir(1), request.param)


def column(docker, template, *args):
    return sorted(docker(*args, "--format", template).splitlines())


def write_stack(directory, tag, port):
    (directory / "word").write_text("hush")
    (directory / "page").write_text("text")
    (directory / "stack.yaml").write_text(STACK.format(tag=tag, port=port))
    return str(directory / "stack.yaml")


def test_a_service_is_created_updated_scaled_and_rolled_back(docker):
    def inspected(template):
        return docker("service", "inspect", "--format", template, "web").strip()

    progress = docker("service", "create", "--name", "web", "--no-resolve-image", *QUICK, IMAGE)
    assert "1 out of 1 tasks" in progress
    assert "converged" in progress
    assert column(docker, "{{.Name}} {{.Replicas}}", "service", "ls") == ["web 1/1"]
    [line] = docker("service", "logs", "web").splitlines()
    assert line.startswith("web.1.")
    assert line.endswith("| serving on port 80")
    assert "Replicas:\t1" in docker("service", "inspect", "--pretty", "web")

    assert "overall progress" in docker("service", "update", "--env-add", "A=1", "web")
    until(lambda: inspected("{{.UpdateStatus.State}}") == "completed", 30, "it is updated")
    assert column(docker, "{{.DesiredState}}", "service", "ps", "web") == ["Running", "Shutdown"]
    rollback = docker.run("service", "rollback", "web")
    assert "manually requested rollback" in rollback.stdout, rollback
    until(lambda: inspected("{{.UpdateStatus.State}}") == "rollback_completed", 30, "it is undone")
    environments = "{{.Spec.TaskTemplate.ContainerSpec.Env}}"
    assert inspected(environments + environments.replace("Spec", "PreviousSpec", 1)) == "[][A=1]"

    assert "2 out of 2 tasks" in docker("service", "scale", "web=2")
    running = ("service", "ps", "--filter", "desired-state=running", "web")
    assert column(docker, "{{.Node}}", *running) == ["n1", "n2"]
    docker("service", "rm", "web")
    assert "no such service: web" in docker.run("service", "ps", "web").stderr


def test_a_failed_update_is_reported_and_a_job_completes(swarm):
    docker, create = docker_cli(swarm.dir(1)), ("service", "create", "--no-resolve-image")
    docker(*create, "-d", "--name", "bad", "--network", "host", *QUICK, IMAGE, "sleep", "600")
    until(lambda: column(docker, "{{.Replicas}}", "service", "ls") == ["1/1"], 60, "it runs")
    failed = docker.run("service", "update", "--args", "false", "bad")
    assert failed.returncode == 1
    assert "service update paused" in failed.stderr
    assert '"task: non-zero exit (1)"' in column(docker, "{{.Error}}", "service", "ps", "bad")
    docker("service", "rm", "bad")
    job = ("--name", "job", "--mode", "replicated-job", "--replicas", "2")
    assert "job complete" in docker(*create, *job, IMAGE, "true")
    assert column(docker, "{{.Replicas}}", "service", "ls") == ["0/2 (2/2 completed)"]
    docker("service", "rm", "job")


def test_a_stack_is_deployed_twice_and_removed(docker, swarm, tmp_path):
    deploy = ("stack", "deploy", "--resolve-image", "never", "-c")
    docker(*deploy, write_stack(tmp_path, 1, 8091), "shop")
    services = ("{{.Name}} {{.Replicas}} {{.Ports}}", "stack", "services", "shop")
    until(lambda: column(docker, *services) == ["shop_web 2/2 *:8091->80/tcp"], 60, "it runs")
    until(lambda: swarm.nodes[0].get(8091), 30, "the port responds")
    assert column(docker, "{{.Name}} {{.Services}}", "stack", "ls") == ["shop 1"]
    assert "shop" in swarm.must("stack", "ls")
    read = ("task", "exec", "shop_web.1", "cat", "/run/secrets/word", "/etc/page")
    assert swarm.must(*read) == "hushtext"

    before = docker("stack", "ps", "-q", "shop")
    assert "Updating service shop_web" in docker(*deploy, str(tmp_path / "stack.yaml"), "shop")
    assert docker("stack", "ps", "-q", "shop") == before
    docker(*deploy, write_stack(tmp_path, 2, 8091), "shop")
    images = ("{{.Image}}", "stack", "ps", "--filter", "desired-state=running", "shop")
    until(lambda: column(docker, *images) == ["swarmpy/hello:2"] * 2, 60, "it is updated")

    docker("stack", "rm", "shop")
    until(lambda: "shop" not in str(swarm.objects().values()), 30, "its objects are gone")


def test_a_stack_from_swarmpy_is_managed_with_docker(swarm, tmp_path):
    docker, path = docker_cli(swarm.dir(1)), write_stack(tmp_path, 1, 8092)
    swarm.must("stack", "deploy", "-c", path, "native")
    assert column(docker, "{{.Name}} {{.Services}}", "stack", "ls") == ["native 1"]
    assert column(docker, "{{.Name}}", "secret", "ls") == ["native_word"]
    tasks = docker("stack", "ps", "-q", "native")
    docker("service", "update", "-d", "--label-add", "a=b", "native_web")
    assert docker("stack", "ps", "-q", "native") == tasks
    docker("stack", "deploy", "--resolve-image", "never", "-c", path, "native")
    docker("stack", "rm", "native")
    until(lambda: not swarm.objects()["stacks"], 30, "the stack is gone")


def test_nodes(docker):
    nodes = column(docker, "{{.Hostname}} {{.Status}} {{.ManagerStatus}} {{.Self}}", "node", "ls")
    assert nodes == ["n1 Ready Leader true", "n2 Ready  false"]
    docker("node", "update", "--label-add", "zone=a", "--availability", "pause", "n2")
    pretty = docker("node", "inspect", "--pretty", "n2")
    assert "zone=a" in pretty
    assert "Pause" in pretty
    docker("node", "update", "--label-rm", "zone", "--availability", "active", "n2")
    assert docker.json("node", "inspect", "n2")[0]["Spec"]["Labels"] == {}
    assert "is not down" in docker.run("node", "rm", "n2").stderr
    assert "last manager" in docker.run("node", "demote", "n1").stderr
    assert "swarmpy leave" in docker.run("swarm", "leave", "--force").stderr
    assert "already part of a swarm" in docker.run("swarm", "init").stderr
    assert docker("node", "ps", "self").startswith("ID")


def test_secrets_configs_and_networks_and_their_events(docker):
    since = f"{time.time():.3f}"
    template = "{{.Type}} {{.Action}} {{.Actor.Attributes.name}}"
    wanted = ("--filter", "scope=swarm", "--filter", "event=create", "--filter", "event=remove")
    docker("secret", "create", "--label", "a=b", "key", "-", stdin="hush")
    with docker.start("events", "--since", since, *wanted, "--format", template) as events:
        try:
            assert events.stdout.readline() == "secret create key\n"
            docker("config", "create", "motd", "-", stdin="welcome")
            docker("network", "create", "-d", "overlay", "--subnet", "10.78.0.0/24", "back")
            assert "hush" not in docker("secret", "inspect", "key")
            assert column(docker, "{{.Name}} {{.Labels}}", "secret", "ls") == ["key a=b"]
            assert "welcome" in docker("config", "inspect", "--pretty", "motd")
            assert "back overlay swarm" in column(
                docker, "{{.Name}} {{.Driver}} {{.Scope}}", "network", "ls"
            )
            [network] = docker.json("network", "inspect", "back")
            assert network["IPAM"]["Config"][0]["Subnet"] == "10.78.0.0/24"
            for kind, name in (("secret", "key"), ("config", "motd"), ("network", "back")):
                docker(kind, "rm", name)
            assert [events.stdout.readline().strip() for _ in range(5)] == [
                "config create motd",
                "network create back",
                "secret remove key",
                "config remove motd",
                "network remove back",
            ]
        finally:
            events.kill()
