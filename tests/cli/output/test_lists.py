"""Every list supports table, JSON, YAML and ID output. Piped tables are never truncated."""

import json
from typing import Any

import pytest
import yaml

from swarmpy.pb.types_pb2 import NODE_STATE_DOWN
from tests.cli.conftest import Run
from tests.client.served import ServedSwarm

LISTS = [
    ["node", "ls"],
    ["node", "ps", "w1"],
    ["token", "ls"],
    ["service", "ls"],
    ["service", "ps", "shop_web"],
    ["stack", "ls"],
    ["stack", "ps", "shop"],
    ["stack", "services", "shop"],
    ["task", "ls"],
    ["cronjob", "ls"],
    ["cronjob", "runs", "backup"],
    ["config", "ls"],
    ["secret", "ls"],
    ["network", "ls"],
    ["volume", "ls"],
]


@pytest.fixture
def populated(run: Run) -> Run:
    """Run against a swarm that has one of everything."""
    run("token", "create")
    run("config", "create", "motd", "-", stdin="hello")
    run("secret", "create", "key", "-", stdin="hush")
    run("network", "create", "back")
    run("volume", "create", "data", "--scope", "pinned")
    run("cronjob", "create", "@hourly", "backup:2")
    run("cronjob", "run", "backup", "--detach")
    manifest = "services: {web: {image: demo, deploy: {placement: {constraints: [node.id==w1]}}}}"
    run("stack", "deploy", "--detach", "-c", "-", "shop", stdin=manifest)
    return run


def test_lists_in_every_format(populated: Run, subtests: pytest.Subtests) -> None:
    for args in LISTS:
        with subtests.test(" ".join(args)):
            table = populated(*args)
            assert table.exit_code == 0, table.output
            assert len(table.stdout.splitlines()) >= 2
            as_json = json.loads(populated(*args, "--format", "json").stdout)
            as_yaml = yaml.safe_load(populated(*args, "--format", "yaml").stdout)
            assert as_json == as_yaml
            assert len(as_json) >= 1
            ids = populated(*args, "-q").stdout.splitlines()
            assert len(ids) == len(as_json)


def test_node_ls_marks_the_leader(populated: Run) -> None:
    lines = populated("node", "ls").stdout.splitlines()
    assert lines[0].split() == [
        "ID", "HOSTNAME", "STATE", "GOSSIP", "AVAILABILITY", "ROLE", "ADDRESS", "ENGINE", "AGE",
        "VERSION",
    ]  # fmt: skip
    assert "m1" in lines[1]
    assert "manager (leader)" in lines[1]
    assert "w1" in lines[2]


def test_json_keeps_numbers_and_uses_enum_names(populated: Run) -> None:
    services = json.loads(populated("service", "ls", "--format", "json").stdout)
    service = next(item for item in services if item["spec"]["name"] == "shop_web")
    assert service["spec"]["replicated"]["replicas"] == 1
    assert (service["running"], service["wanted"]) == (1, 1)
    tasks = json.loads(populated("task", "ls", "--format", "json").stdout)
    [task] = [task for task in tasks if task["service_name"] == "shop_web"]
    assert task["status"]["state"] == "running"


def test_a_secret_is_listed_without_its_content(populated: Run) -> None:
    assert "hush" not in populated("secret", "ls", "--format", "json").stdout


def test_service_ps_groups_replaced_tasks_under_their_successor(populated: Run) -> None:
    populated("service", "update", "shop_web", "--image", "newer", "--detach")
    lines = populated("service", "ps", "shop_web").stdout.splitlines()
    assert lines[1].startswith("shop_web.1 ")
    assert "newer" in lines[1]
    assert lines[2].startswith("  \\_ shop_web.1 ")
    assert "shutdown" in lines[2]
    assert populated("stack", "ps", "shop").stdout.splitlines() == lines


def test_service_ps_shows_why_a_task_is_pending(populated: Run) -> None:
    populated("service", "create", "demo", "--name", "big", "--reserve-cpu", "64", "--detach")
    assert "needs 64.0 cpus" in populated("service", "ps", "big").stdout


def test_service_ps_marks_tasks_on_a_down_node(populated: Run, swarm: ServedSwarm) -> None:
    swarm.freeze()
    with swarm.edit("nodes", "w1") as node:
        node.status.state = NODE_STATE_DOWN
    assert (
        "is down; showing the last reported state" in populated("service", "ps", "shop_web").stdout
    )


def test_lists_show_a_paused_update(populated: Run) -> None:
    assert populated("service", "pause", "shop_web").exit_code == 0
    assert "1/1 (updates paused)" in populated("service", "ls").stdout
    assert "outdated" not in populated("service", "ps", "shop_web").stdout
    populated("service", "update", "shop_web", "--image", "newer", "--detach")
    why = "outdated: paused by a user"
    assert why in populated("service", "ps", "shop_web").stdout


def test_no_colour_without_a_terminal(populated: Run) -> None:
    assert "\x1b" not in populated("node", "ls").stdout


def test_inspect_prints_yaml_or_json(populated: Run, subtests: pytest.Subtests) -> None:
    for kind, name in (("node", "m1"), ("service", "shop_web"), ("task", "shop_web.1")):
        with subtests.test(kind):
            as_yaml: dict[str, Any] = yaml.safe_load(populated(kind, "inspect", name).stdout)
            as_json = json.loads(populated(kind, "inspect", name, "--format", "json").stdout)
            assert as_yaml == as_json
            assert as_yaml["id"]


def test_network_inspect_shows_attached_tasks(populated: Run, swarm: ServedSwarm) -> None:
    populated("service", "create", "demo", "--name", "api", "--network", "back", "--detach")
    [task] = [task for task in swarm.rows("tasks") if task.service_name == "api"]
    subnet = swarm.find("networks", "back").subnet
    with swarm.edit("nodes", task.node_id) as node:
        node.description.encryption = "WireGuard in the kernel"
        node.description.subnets.add(subnet=subnet, interface="eth0")
    shown = yaml.safe_load(populated("network", "inspect", "back").stdout)
    [attached] = shown["attached"]
    assert attached == {
        "task": task.id,
        "service": task.service_name,
        "address": task.addresses[0].address.partition("/")[0],
        "node": node.description.hostname,
        "encryption": "WireGuard in the kernel",
    }
    assert shown["clashes"] == [
        f"network back has {subnet}, but node {attached['node']} has {subnet} on eth0"
    ]


def test_network_create_applies_flags_and_inspect_shows_them(run: Run) -> None:
    created = run("network", "create", "lan", "--opt", "mtu=1400", "-o", "encrypted=false")
    assert created.exit_code == 0, created.output
    shown = yaml.safe_load(run("network", "inspect", "lan").stdout)
    assert (shown["spec"]["mtu_bytes"], shown["spec"]["encrypted"]) == (1400, False)
    assert shown["attached"] == []
    by_id = run("network", "inspect", created.stdout.strip()[:6])
    assert yaml.safe_load(by_id.stdout) == shown
    assert "no network has a name or an ID" in run("network", "inspect", "nowhere").output
    assert run("network", "create", "six", "--subnet", "fd00:5::/64", "--ipv6").exit_code == 0
    six = yaml.safe_load(run("network", "inspect", "six").stdout)["spec"]
    assert (six["ipv6"], six["ipv6_subnet"], six["subnet"]) == (True, "fd00:5::/64", "")
    twice = run("network", "create", "x", "--subnet", "fd00::/64", "--subnet", "fd01::/64")
    assert "one IPv4 and one IPv6 subnet" in twice.output
    assert "expected encrypted=true|false" in run("network", "create", "x", "-o", "fast=1").output


def test_network_create_accepts_docker_options(run: Run) -> None:
    mtu = "com.docker.network.driver.mtu=1300"
    assert run("net", "create", "wan", "-d", "overlay", "-o", "encrypted", "-o", mtu).exit_code == 0
    wan = yaml.safe_load(run("net", "inspect", "wan").stdout)["spec"]
    assert (wan["mtu_bytes"], wan["encrypted"], wan["driver"]) == (1300, True, "overlay")
