"""DNS service discovery from containers on a real engine."""

import ipaddress
import re
import subprocess
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import until
from tests.e2e.local_swarm import ENGINE, LocalSwarm, docker, local_swarm

pytestmark = pytest.mark.engine

STACK = """
services:
  web:
    image: swarmpy/hello:1
    networks: {front: {aliases: [site]}}
    deploy: {replicas: 3}
  db:
    image: swarmpy/hello:1
    networks: [front, back]
    deploy: {replicas: 2}
    x-swarmpy: {stateful: true}
  far:
    image: swarmpy/hello:1
    networks: [back]
  client:
    image: swarmpy/hello:1
    networks: [front]
networks: {front: {}, back: {}}
"""
SOON_S = 60.0


@pytest.fixture(scope="module")
def swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalSwarm]:
    file = tmp_path_factory.mktemp("names") / "shop.yaml"
    file.write_text(STACK)
    with local_swarm(workers=2) as started_swarm:
        started_swarm.must("stack", "deploy", "-c", str(file), "shop", "--timeout", "60s")
        yield started_swarm


def container(swarm: LocalSwarm, service: str) -> str:
    task = swarm.tasks(service)[0]
    [found] = docker("ps", "-q", "--filter", f"label=swarmpy.task={task['id']}")
    return found


def addresses_of(swarm: LocalSwarm, service: str, network: int = 0) -> list[str]:
    """Return the service's task addresses on one network, according to the managers."""
    tasks = swarm.tasks(service)
    return sorted(task["addresses"][network]["address"].partition("/")[0] for task in tasks)


def exec_output(client: str, *args: str) -> str:
    """Run a command in a container and return its output, even if it fails."""
    result = subprocess.run(
        ["docker", "-H", ENGINE, "exec", client, *args],
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    return result.stdout + result.stderr


def resolve(client: str, name: str) -> list[str]:
    """Resolve a name from inside a container and return the addresses."""
    output = exec_output(client, "nslookup", "-type=a", name)
    return sorted(re.findall(r"^Address(?: \d+)?: *([0-9.]+)$", output, re.MULTILINE))


@pytest.mark.parametrize(
    ("name", "service"),
    [
        ("tasks.web", "shop_web"),
        ("tasks.web.shop", "shop_web"),
        ("tasks.shop_web", "shop_web"),
        ("tasks.site", "shop_web"),
        ("tasks.db", "shop_db"),
    ],
)
def test_the_tasks_name_resolves_to_all_task_addresses(
    swarm: LocalSwarm, name: str, service: str
) -> None:
    assert resolve(container(swarm, "shop_client"), name) == addresses_of(swarm, service)


@pytest.mark.parametrize(
    "name", ["web", "web.shop", "shop_web", "site", "web.shop.svc", "web.shop.svc.cluster.local"]
)
def test_every_form_of_a_service_name_resolves(swarm: LocalSwarm, name: str) -> None:
    client = container(swarm, "shop_client")
    assert resolve(client, name)
    assert "hello from" in exec_output(
        client, "timeout", "5", "wget", "-q", "-O", "-", f"http://{name}/"
    )


@pytest.mark.parametrize(
    "name", ["db-1", "shop_db-1", "db-1.db", "db-1.db.shop", "db-1.db.shop.svc.cluster.local"]
)
def test_a_stateful_task_resolves_by_its_name(swarm: LocalSwarm, name: str) -> None:
    [task] = [task for task in swarm.tasks("shop_db") if task["name"] == "shop_db-1"]
    own = task["addresses"][0]["address"].partition("/")[0]
    assert resolve(container(swarm, "shop_client"), name) == [own]


def test_reverse_lookup_returns_the_task_name(swarm: LocalSwarm) -> None:
    """Queries SwarmPy's server directly, because the engine resolves its own containers."""
    task = swarm.tasks("shop_client")[0]
    address = ipaddress.ip_interface(task["addresses"][0]["address"])
    gateway = str(address.network.broadcast_address - 1)
    output = exec_output(container(swarm, "shop_web"), "nslookup", str(address.ip), gateway)
    assert f"{str(address.ip).replace('.', '-')}.client.shop.svc.cluster.local" in output


def test_a_service_on_another_network_does_not_resolve(swarm: LocalSwarm) -> None:
    client = container(swarm, "shop_client")
    for name in ("far", "tasks.far", "shop_far", "far.shop.svc.cluster.local"):
        assert resolve(client, name) == []
    assert resolve(container(swarm, "shop_db"), "tasks.far") == addresses_of(swarm, "shop_far")


def test_a_stopped_task_is_removed_from_dns(swarm: LocalSwarm) -> None:
    client = container(swarm, "shop_client")
    before = set(resolve(client, "tasks.web"))
    task = swarm.tasks("shop_web")[0]
    gone = task["addresses"][0]["address"].partition("/")[0]
    [victim] = docker("ps", "-q", "--filter", f"label=swarmpy.task={task['id']}")
    docker("kill", victim)
    until(lambda: gone not in resolve(client, "tasks.web"), SOON_S, "the task is not in DNS")
    assert set(resolve(client, "tasks.web")) >= before - {gone}
    until(lambda: len(resolve(client, "tasks.web")) == 3, SOON_S, "its replacement is in DNS")


def test_dns_follows_scaling(swarm: LocalSwarm) -> None:
    client = container(swarm, "shop_client")
    for replicas in (5, 2, 3):
        swarm.must("service", "scale", f"shop_web={replicas}", "--timeout", "60s")
        until(
            lambda wanted=replicas: len(resolve(client, "tasks.web")) == wanted,  # type: ignore[misc]
            SOON_S,
            f"{replicas} tasks are in DNS",
        )
        assert resolve(client, "tasks.web") == addresses_of(swarm, "shop_web")


def test_dns_works_without_managers_and_stateful_names_work_without_any_daemon(
    swarm: LocalSwarm,
) -> None:
    client = container(swarm, "shop_client")
    [own] = [task for task in swarm.tasks("shop_db") if task["name"] == "shop_db-0"]
    victims = [
        task for task in swarm.tasks("shop_web") if task["node_id"] != swarm.nodes[0].node_id
    ]
    alive = [task["addresses"][0]["address"].partition("/")[0] for task in victims]
    swarm.kill(1)
    until(lambda: resolve(client, "tasks.web") == sorted(alive), SOON_S, "another node responds")
    gone = alive[0]
    docker("kill", *docker("ps", "-q", "--filter", f"label=swarmpy.task={victims[0]['id']}"))
    until(lambda: gone not in resolve(client, "tasks.web"), SOON_S, "the task is not in DNS")
    swarm.kill(2, 3)
    assert resolve(client, "db-0") == [own["addresses"][0]["address"].partition("/")[0]]
    assert resolve(client, "web") == []
    for number in (1, 2, 3):
        swarm.start(number)
    until(lambda: len(resolve(client, "tasks.web")) == 3, SOON_S, "DNS works again")
