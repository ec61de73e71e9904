"""Runs a day's commands with docker-compose and with SwarmPy, and compares what each one did."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.compose.deployments import ComposeDeployment, Deployment, SwarmDeployment
from tests.e2e.compose.test_differential import cluster  # noqa: F401  a fixture

pytestmark = pytest.mark.timeout(600)

COMPOSE = """
x-app: &app
  image: swarmpy/hello:1
  environment: {RELEASE: "${RELEASE:-1}"}
  volumes: ["data:/data", /cache]
  healthcheck: {test: "test -e /tmp/ready", interval: 1s, start_period: 30s}
  entrypoint:
    - sh
    - -c
    - |
      trap 'sleep 1; echo stop-$$0 >>/data/order; exit' TERM
      rm -f /tmp/ready; echo hello-$$0; echo $$RELEASE >>/cache/runs
      echo start-$$0 >>/data/order; touch /tmp/ready
      while :; do echo tick; sleep 1 & wait; done
services:
  db: {<<: *app, command: [db]}
  web: {<<: *app, command: [web], depends_on: {db: {condition: service_healthy}}}
volumes: {data: {}}
"""
# docker-compose's arguments, SwarmPy's, the release, and the services that run afterwards.
DAY = [
    ("up --wait", "stack deploy -c FILE", "1", "db web"),
    ("stop", "stack stop", "1", ""),
    ("start web", "stack start web", "1", "db web"),
    ("stop db", "service stop db", "1", "web"),
    ("up --wait", "stack deploy -c FILE", "1", "db web"),
    ("up --wait --no-deps web", "stack deploy -c FILE --service web", "2", "db web"),
    ("stop web", "stack stop web", "2", "db"),
    ("restart web", "service restart web", "2", "db web"),
]
ORDER = (
    "start-db start-web stop-web stop-db start-db start-web stop-db start-db "
    "stop-web start-web stop-web start-web"
)


def test_the_daily_commands_do_what_those_of_docker_compose_do(cluster: Cluster) -> None:  # noqa: F811
    compose, swarm = ComposeDeployment(cluster.hosts[1], "day"), SwarmDeployment(cluster, "day")

    def run(one: Deployment, compose_line: str, own_line: str, release: str = "2") -> str:
        if one is compose:
            return compose.compose(*compose_line.split(), RELEASE=release)
        variables = {"RELEASE": release, "COMPOSE_PROJECT_NAME": "day"}
        argv = own_line.replace("FILE", str(one.file)).split()
        return cluster.swarmpy(one.host, *argv, environment=variables).stdout

    def observed(one: Deployment) -> dict[str, object]:
        one.file.write_text(COMPOSE)
        running = []
        for *lines, _ in DAY:
            run(one, *lines)
            running.append(" ".join(name for name in ("db", "web") if one.containers(name)))
        until(lambda: one.observe("db", "tail -1 /data/order") == "start-web", 60, "web runs")
        copy = one.directory / "order"
        run(one, f"cp db:/data/order {copy}", f"cp db:/data/order {copy}")
        found = {
            "running": running,
            "order": " ".join(copy.read_text().split()),
            "web": run(one, "exec web cat /cache/runs", "service exec web cat /cache/runs").split(),
            "db": one.observe("db", "cat /cache/runs").split(),
            "top": "sleep 1" in run(one, "top web", "service exec web busybox ps"),
        }
        if one is swarm:
            assert "web" in run(one, "", "top pods -n day")
        run(one, "stop", "stack stop")
        return found | {"logs": run(one, "logs db", "stack logs db").count("hello-db")}

    try:
        with ThreadPoolExecutor() as pool:
            of_compose, of_swarm = pool.map(observed, (compose, swarm))
        assert of_swarm == of_compose
        assert of_swarm["running"] == [row[-1] for row in DAY]
        assert (of_swarm["order"], of_swarm["logs"]) == (ORDER, 3)
        assert (of_swarm["web"], of_swarm["db"]) == (list("1122"), list("111"))
    finally:
        compose.down()
        swarm.down()


def test_attach_shows_the_output_of_a_service(cluster: Cluster) -> None:  # noqa: F811
    swarm = SwarmDeployment(cluster, "attached")
    script = "until test -e /tmp/end; do echo tick; sleep 1; done"
    swarm.file.write_text(
        f"services: {{web: {{image: 'swarmpy/hello:1', entrypoint: [sh, -c, '{script}']}}}}"
    )
    cluster.swarmpy(swarm.host, "stack", "deploy", "-c", str(swarm.file), swarm.name)
    with ThreadPoolExecutor() as pool:
        argv = ("attach", "-n", swarm.name, "deployment/web")
        attached = pool.submit(cluster.swarmpy, swarm.host, *argv)
        swarm.observe("web", "sleep 10; touch /tmp/end")
        assert "tick" in attached.result().stdout
    swarm.down()
