"""`swarmpy balancer`."""

from __future__ import annotations

import pytest

from swarmpy.pb.specs_pb2 import CLIENT_ADDRESS_LOCAL_ONLY, ENDPOINT_MODE_DNS
from tests.cli.conftest import Run
from tests.client.fake_control import FakeControl


def test_create_builds_the_spec_from_flags(run: Run, control: FakeControl) -> None:
    done = run(
        "balancer", "create", "front", "-s", "app=web", "-s", "color=blue", "-p", "8080@80:http",
        "-p", "auto@53:5353/udp", "-p", "132/sctp", "--network", "back:site", "--dns",
        "--affinity", "--local-only",
    )  # fmt: skip
    assert done.exit_code == 0, done.output
    (row,) = control.rows["load_balancers"].values()
    assert dict(row.spec.selector) == {"app": "web", "color": "blue"}
    ports = [(p.port, p.target, p.target_name, p.published, p.publish) for p in row.spec.ports]
    assert ports == [(80, 0, "http", 8080, True), (53, 5353, "", 0, True), (132, 0, "", 0, False)]
    assert [(item.network, list(item.aliases)) for item in row.spec.networks] == [
        ("back", ["site"])
    ]
    assert row.spec.mode == ENDPOINT_MODE_DNS
    assert row.spec.affinity_s
    assert row.spec.client_address == CLIENT_ADDRESS_LOCAL_ONLY
    assert "8080@80:http, 53:5353/udp, 132/sctp" in run("balancer", "ls").stdout


def test_select_replaces_the_selector(run: Run, control: FakeControl) -> None:
    run("balancer", "create", "front", "-s", "color=blue", "-p", "80")
    done = run("balancer", "select", "front", "color=green")
    assert done.stdout == "front: 2 tasks\n"
    (row,) = control.rows["load_balancers"].values()
    assert dict(row.spec.selector) == {"color": "green"}
    assert run("balancer", "rm", "front").exit_code == 0
    assert run("balancer", "inspect", "front").exit_code == 1


def test_weights_are_set_replaced_and_cleared(run: Run, control: FakeControl) -> None:
    run("balancer", "create", "front", "-s", "app=web", "--weight", "version=a=b:9")
    (row,) = control.rows["load_balancers"].values()
    assert [(item.label, item.value, item.weight) for item in row.spec.weights] == [
        ("version", "a=b", 9)
    ]
    done = run("balancer", "weigh", "front", "version=1:3", "version=2:0")
    assert done.stdout == "front: 2 tasks\n"
    (row,) = control.rows["load_balancers"].values()
    assert [(item.value, item.weight) for item in row.spec.weights] == [("1", 3), ("2", 0)]
    run("balancer", "weigh", "front")
    (row,) = control.rows["load_balancers"].values()
    assert not row.spec.weights
    wrong = run("balancer", "weigh", "front", "version=2")
    assert wrong.exit_code == 2
    assert "invalid weight 'version=2': expected a value such as version=2:10" in wrong.output


@pytest.mark.parametrize("port", ["http", "80:", "a@80", "80/dccp"])
def test_an_invalid_port_is_rejected(run: Run, port: str) -> None:
    done = run("balancer", "create", "front", "-p", port)
    assert done.exit_code == 2
    assert "invalid port" in done.output
