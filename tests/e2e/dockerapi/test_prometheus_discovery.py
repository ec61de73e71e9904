"""A real Prometheus discovers tasks, services and nodes with `dockerswarm_sd_configs`."""

import contextlib
import json
import socket
import subprocess

import pytest
import yaml

from tests.e2e.cluster import until
from tests.e2e.dockerapi.docker_cli import IMAGE, docker_cli
from tests.e2e.kubernetes.real_clients import tool
from tests.e2e.local_swarm import local_swarm
from tests.support.urls import read_url

pytestmark = pytest.mark.engine

PREFIX = "__meta_dockerswarm_"


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=1) as one:
        docker = docker_cli(one.dir(1))
        docker("network", "create", "--driver", "overlay", "--label", "tier=back", "metrics")
        docker("node", "update", "--label-add", "zone=north", "n2")
        docker(
            "service", "create", "--detach", "--name", "web", "--no-resolve-image",
            "--network", "metrics", "--label", "prometheus.job=shop", "--container-label", "a=b",
            "--constraint", "node.hostname==n2", "--stop-signal", "SIGKILL", IMAGE,
        )  # fmt: skip
        until(lambda: one.tasks("web"), 60, "web runs")
        yield one


@pytest.fixture(scope="module")
def discovered(swarm, tmp_path_factory):
    """A function that returns the labels of a role's targets. They are dropped, not scraped."""
    directory = tmp_path_factory.mktemp("prometheus")
    source = {"host": f"unix://{swarm.dir(1)}/docker.sock", "refresh_interval": "2s"}
    jobs = [
        {
            "job_name": role,
            "dockerswarm_sd_configs": [{**source, "role": role, "port": 9100}],
            "relabel_configs": [{"action": "drop", "source_labels": ["job"], "regex": ".*"}],
        }
        for role in ("tasks", "services", "nodes")
    ]
    (directory / "prometheus.yml").write_text(yaml.safe_dump({"scrape_configs": jobs}))
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = f"127.0.0.1:{unused.getsockname()[1]}"

    def targets(role):
        url = f"http://{address}/api/v1/targets"
        with contextlib.suppress(OSError):
            found = [
                row["discoveredLabels"]
                for row in json.loads(read_url(url))["data"]["droppedTargets"]
            ]
            labels = [{k.removeprefix(PREFIX): v for k, v in row.items()} for row in found]
            return [row for row in labels if row["job"] == role]
        return []

    argv = [tool("SWARMPY_TEST_PROMETHEUS"), f"--web.listen-address={address}"]
    with subprocess.Popen(argv, cwd=directory) as process:
        try:
            until(lambda: all(targets(job["job_name"]) for job in jobs), 60, "targets are found")
            yield targets
        finally:
            process.kill()


def test_nodes_are_discovered(swarm, discovered):
    manager, worker = sorted(discovered("nodes"), key=lambda row: row["node_hostname"])
    assert manager["__address__"] == f"{swarm.address(1)}:9100"
    assert (manager["node_role"], manager["node_manager_leader"]) == ("manager", "true")
    assert worker["__address__"] == f"{swarm.address(2)}:9100"
    assert (worker["node_role"], worker["node_status"]) == ("worker", "ready")
    assert (worker["node_id"], worker["node_label_zone"]) == (swarm.nodes[1].node_id, "north")


def test_services_are_discovered_at_their_virtual_address(swarm, discovered):
    [service] = docker_cli(swarm.dir(1)).json("service", "inspect", "web")
    [virtual] = service["Endpoint"]["VirtualIPs"]
    [target] = discovered("services")
    assert target["__address__"] == virtual["Addr"].partition("/")[0] + ":9100"
    assert (target["service_name"], target["service_mode"]) == ("web", "replicated")
    assert target["service_label_prometheus_job"] == "shop"
    assert (target["network_name"], target["network_label_tier"]) == ("metrics", "back")


def test_tasks_are_discovered_at_their_own_address_and_follow_scaling(swarm, discovered):
    docker = docker_cli(swarm.dir(1))
    [target] = discovered("tasks")
    assert (target["task_state"], target["task_desired_state"]) == ("running", "running")
    assert (target["service_name"], target["task_slot"]) == ("web", "1")
    assert (target["node_hostname"], target["network_name"]) == ("n2", "metrics")
    addresses = docker("exec", target["task_container_id"], "ip", "-4", "address")
    assert f"inet {target['__address__'].removesuffix(':9100')}/" in addresses

    docker("service", "scale", "--detach", "web=2")
    until(
        lambda: {row["task_slot"] for row in discovered("tasks")} == {"1", "2"},
        60,
        "the second task is discovered",
    )
