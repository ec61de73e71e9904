"""`swarmpy balancer`."""

import pytest

from swarmpy.pb.specs_pb2 import CLIENT_ADDRESS_LOCAL_ONLY, ENDPOINT_MODE_DNS
from tests.cli.conftest import Run, create_objects
from tests.client.served import ServedSwarm
from tests.client.specs import web


def start_two_tasks(swarm: ServedSwarm, **labels: str) -> None:
    spec = web(replicas=2)
    spec.task.labels.update(labels)
    swarm.create_service(spec)


def test_create_builds_the_spec_from_flags(run: Run, swarm: ServedSwarm) -> None:
    create_objects(run, network="back")
    done = run(
        "balancer", "create", "front", "-s", "app=web", "-s", "color=blue", "-p", "8080@80:http",
        "-p", "auto@53:5353/udp", "-p", "132/sctp", "--network", "back:site", "--dns",
        "--affinity", "--local-only",
    )  # fmt: skip
    assert done.exit_code == 0, done.output
    row = swarm.only("load_balancers")
    assert dict(row.spec.selector) == {"app": "web", "color": "blue"}
    ports = [(p.port, p.target, p.target_name, p.published, p.publish) for p in row.spec.ports]
    assert ports == [(80, 0, "http", 8080, True), (53, 5353, "", 0, True), (132, 0, "", 0, False)]
    assert [(item.network, list(item.aliases)) for item in row.spec.networks] == [
        ("back", ["site"])
    ]
    assert row.spec.mode == ENDPOINT_MODE_DNS
    assert row.spec.affinity_s
    assert row.spec.client_address == CLIENT_ADDRESS_LOCAL_ONLY
    assert "8080@80:http, 30000@53:5353/udp, 132/sctp" in run("balancer", "ls").stdout


def test_select_replaces_the_selector(run: Run, swarm: ServedSwarm) -> None:
    start_two_tasks(swarm, color="green")
    run("balancer", "create", "front", "-s", "color=blue", "-p", "80")
    done = run("balancer", "select", "front", "color=green")
    assert done.stdout == "front: 2 tasks\n"
    row = swarm.only("load_balancers")
    assert dict(row.spec.selector) == {"color": "green"}
    assert run("balancer", "rm", "front").exit_code == 0
    assert run("balancer", "inspect", "front").exit_code == 1


def test_weights_are_set_replaced_and_cleared(run: Run, swarm: ServedSwarm) -> None:
    start_two_tasks(swarm, app="web", version="1")
    run("balancer", "create", "front", "-s", "app=web", "--weight", "version=a=b:9")
    row = swarm.only("load_balancers")
    assert [(item.label, item.value, item.weight) for item in row.spec.weights] == [
        ("version", "a=b", 9)
    ]
    done = run("balancer", "weigh", "front", "version=1:3", "version=2:0")
    assert done.stdout == "front: 2 tasks\n"
    row = swarm.only("load_balancers")
    assert [(item.value, item.weight) for item in row.spec.weights] == [("1", 3), ("2", 0)]
    run("balancer", "weigh", "front")
    row = swarm.only("load_balancers")
    assert not row.spec.weights
    wrong = run("balancer", "weigh", "front", "version=2")
    assert wrong.exit_code == 2
    assert "invalid weight 'version=2': expected a value such as version=2:10" in wrong.output


@pytest.mark.parametrize("port", ["http", "80:", "a@80", "80/dccp"])
def test_an_invalid_port_is_rejected(run: Run, port: str) -> None:
    done = run("balancer", "create", "front", "-p", port)
    assert done.exit_code == 2
    assert "invalid port" in done.output
