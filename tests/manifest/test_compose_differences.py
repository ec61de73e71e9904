"""Each difference in the reference is reported for the files that meet it, and no others."""

import re
from pathlib import Path
from typing import NamedTuple

import pytest

from swarmpy.manifest.compose import differences
from swarmpy.manifest.load import LoadedStack, load_stack

REFERENCE = Path(__file__).parents[2] / "docs/reference/compose.md"
FILES = {
    "script": (0o755, "#!/bin/sh\n"),
    "key": (0o600, "-----BEGIN PRIVATE KEY-----\n"),
    "password": (0o600, "word\n"),
}
DECLARATIONS = """
networks: {lan: {ipam: {config: [{subnet: 10.9.0.0/24}]}}}
volumes: {data: {}}
secrets: {script: {file: script}, key: {file: key}, password: {file: password}}
configs: {text: {content: x}, page: {file: password}}
"""
SOCKET = "volumes: [/var/run/docker.sock:/var/run/docker.sock]"
AWAIT_DB = "depends_on: {db: {condition: service_healthy}}"
GATEWAY = "extra_hosts: ['node:host-gateway']"
HOST = "network_mode: host"
ID = "node.id == a"


def on(constraint: str) -> str:
    return f"deploy: {{placement: {{constraints: [{constraint}]}}}}"


def near(term: str) -> str:
    return f"x-swarmpy: {{placement: {{affinity: [{{{term}}}]}}}}"


class Example(NamedTuple):
    """Each case is the keys of the services web and db, and more services, separated by " | "."""

    important: list[str]
    verbose: list[str]
    unaffected: list[str]


EXAMPLES = {
    "`healthcheck`": Example(
        [],
        [
            "healthcheck: {test: x, interval: 10s}",
            "healthcheck: {test: x}",
            "healthcheck: {test: x, interval: 10s, start_period: 1m}",
            f"{AWAIT_DB} | healthcheck: {{test: x, interval: 1s}}",
        ],
        [
            "healthcheck: {disable: true}",
            "healthcheck: {test: x}, deploy: {mode: global}",
            "healthcheck: {test: x}, x-swarmpy: {replace_unhealthy: never}",
        ],
    ),
    "`PGDATA` outside a volume": Example(
        ["environment: {PGDATA: /data/pg}", "environment: {PGDATA: /data2}, volumes: [data:/data]"],
        [],
        [
            "environment: {PGDATA: /data/pg}, volumes: [data:/data]",
            "environment: {PGDATA: /var/lib/postgresql/data/pg}",
        ],
    ),
    '`restart: "no"`': Example([], ["restart: 'no'"], ["restart: always"]),
    "A `links` alias that also names another service": Example(
        ["links: ['db:peer'], networks: {default: {aliases: [peer]}}", "links: ['db:web']"],
        [],
        ["links: ['db:first', 'db:second', db]"],
    ),
    "`STACK-SERVICE-2`, of a service with replicas": Example(
        ["command: [ping, shop-db-2] | scale: 2"],
        [],
        ["command: [ping, shop-db-1]", "command: [ping, other-db-2] | scale: 2"],
    ),
    "Several replicas": Example([], [" | scale: 2", " | deploy: {replicas: 2}"], ["scale: 1"]),
    "The first address of a subnet": Example(
        ["extra_hosts: ['node:10.9.0.1']"],
        [],
        ["dns: 10.9.0.10", "dns: 10.9.0.1 | networks: {lan: {ipv4_address: 10.9.0.1}}"],
    ),
    "`host-gateway`, and a service with `network_mode: host` or a port in host mode": Example(
        [
            f"{GATEWAY} | {HOST}",
            f"{GATEWAY} | ports: [{{target: 80, published: 80, mode: host}}]",
            f"{GATEWAY}, {on('node.role == manager')} | {HOST}, {on('node.role == manager')}",
            f"{GATEWAY}, {on('node.hostname == a')} | {HOST}, {on('node.hostname == b')}",
            f"{GATEWAY}, {near('service: db, weight: 50')} | {HOST}",
            f"{GATEWAY}, {near('service: db, key: node.labels.zone')} | {HOST}",
            f"{GATEWAY}, scale: 2 | {HOST}, {near('service: web')}",
            f"{GATEWAY} | {HOST}, deploy: {{mode: global, placement: {{constraints: [{ID}]}}}}",
        ],
        [],
        [
            f" | {HOST}",
            f"{GATEWAY}, {HOST}",
            f"{GATEWAY} | ports: ['80:80']",
            f"{GATEWAY} | {HOST}, deploy: {{mode: global}}",
            f"{GATEWAY}, network_mode: 'service:db' | {HOST}",
            f"{GATEWAY}, {on('node.hostname == a')} | {HOST}, {on('node.hostname==a')}",
            f"{GATEWAY}, {near('service: db')} | {HOST}",
            f"{GATEWAY} | {HOST}, {near('service: web')}",
        ],
    ),
    "`host-gateway`, and a port on a loopback address": Example(
        [f"{GATEWAY}, command: [get, 'node:81'] | ports: ['127.0.0.1:81:80']"],
        [f"{GATEWAY} | ports: ['127.0.0.1:81:80']"],
        [f"{GATEWAY} | ports: ['127.0.0.1:81:80', '82:80']"],
    ),
    "Docker in Docker": Example(
        ["image: 'docker:27-dind'"], [], ["image: 'docker:dind', command: [--mtu=1300]"]
    ),
    "A mount of the Docker socket": Example(
        [SOCKET], [], [f"{SOCKET}, deploy: {{placement: {{constraints: [node.role == manager]}}}}"]
    ),
    "`volumes_from`": Example(
        ["volumes_from: [db]", "volumes_from: [db] | tmpfs: /run"],
        ["volumes_from: [db] | volumes: [data:/data]", "volumes_from: [db] | volumes: [/cache]"],
        ["volumes: [/cache]"],
    ),
    "`volumes_from` or `pre_start`, with an anonymous volume of several tasks": Example(
        [
            "volumes_from: [db] | volumes: [/cache], scale: 2",
            "volumes_from: [db] | volumes: [/cache], deploy: {mode: global}",
            "volumes: [/cache], deploy: {mode: global}, pre_start: [{command: x}]",
        ],
        [],
        ["volumes: [/cache], pre_start: [{command: x}]"],
    ),
    "A config or secret that is a program or a private key": Example(
        ["secrets: [script]", "secrets: [key]", "secrets: [{source: password, target: keyfile}]"],
        [],
        ["secrets: [password]", "secrets: [{source: key, mode: 0400}]"],
    ),
    "A config or secret that `user` cannot read": Example(
        [
            "user: '1005:1005', secrets: [{source: password, mode: 0400}]",
            "user: app, configs: [{source: page, mode: 0600}]",
        ],
        [],
        [
            "user: '1005', secrets: [password]",
            "user: '1005', secrets: [{source: password, mode: 0400, uid: '1005'}]",
            "user: '1:1', group_add: [7], secrets: [{source: password, mode: 0440, gid: '7'}]",
            "secrets: [{source: password, mode: 0400}]",
        ],
    ),
    "A config or secret with `content` or `environment`": Example(
        [], ["configs: [text]"], ["configs: [page]", "configs: [text], read_only: true"]
    ),
    "GPUs in several services": Example(["gpus: all | gpus: all"], [], ["gpus: all"]),
    "`mem_reservation`": Example([], ["mem_reservation: 1g"], ["mem_limit: 1g"]),
}


def listed_remedies() -> dict[str, str]:
    """Return the first column of the reference's table -> its last column, as plain text."""
    section = REFERENCE.read_text().partition("## Differences at run time\n")[2].partition("\n#")[0]
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| ")]
    return {row[0]: re.sub("`|[.]$", "", row[-1]).lower() for row in rows[1:]}


def load(directory: Path, case: str) -> LoadedStack:
    for name, (mode, text) in FILES.items():
        (directory / name).write_text(text)
        (directory / name).chmod(mode)
    web, db, others, *_ = *case.split(" | "), "", ""
    path = directory / "compose.yaml"
    services = f"web: {{<<: &image {{image: app}}, {web}}}, db: {{<<: *image, {db}}}, {others}"
    path.write_text(f"services: {{{services}}}{DECLARATIONS}")
    return load_stack([path], name="shop", environment={})


def test_every_listed_difference_has_an_example() -> None:
    assert list(listed_remedies()) == list(EXAMPLES)


@pytest.mark.parametrize("row", EXAMPLES)
def test_a_difference_is_reported_with_its_remedy_only_where_it_applies(
    tmp_path: Path, row: str
) -> None:
    def level(case: str) -> str:
        loaded, remedy = load(tmp_path, case), listed_remedies()[row]
        found = {text for text in loaded.warnings if remedy in text.lower()}
        return "important" if found - loaded.harmless else "verbose" if found else "unaffected"

    expected = {case: name for name, cases in EXAMPLES[row]._asdict().items() for case in cases}
    assert {case: level(case) for case in expected} == expected


def test_every_check_reports_a_listed_difference(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    checks = differences.CHECKS
    messages = {check: set() for check in checks}

    def record(service: differences.Service, project: differences.Project) -> list:
        for check in checks:
            messages[check] |= {finding.remedy.lower() for finding in check(service, project)}
        return []

    monkeypatch.setattr(differences, "CHECKS", [record])
    for example in EXAMPLES.values():
        for case in example.important + example.verbose:
            load(tmp_path, case)
    remedies = listed_remedies().values()
    for check, found in messages.items():
        assert found, f"no example meets {check.__name__}"
        assert [text for text in found if not any(remedy in text for remedy in remedies)] == []


def test_an_anonymous_volume_from_another_service_stays_writable(tmp_path: Path) -> None:
    """The engine refuses a read-only anonymous volume."""
    case = "volumes_from: ['db:ro'] | volumes: [/cache, data:/data], scale: 2"
    web, _ = load(tmp_path, case).spec.services
    assert [mount.read_only for mount in web.task.containers[0].mounts] == [False, True]


def test_a_service_can_be_linked_under_several_aliases(tmp_path: Path) -> None:
    _, db = load(tmp_path, "links: ['db:first', 'db:second']").spec.services
    assert db.task.networks[0].aliases == ["first", "second"]


def test_the_relative_device_of_a_local_bind_volume_is_resolved(tmp_path: Path) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text(
        "services: {web: {image: app}}\n"
        "volumes: {data: {driver: local, driver_opts: {type: none, o: bind, device: ./data}}}"
    )
    [volume] = load_stack([path], name="shop", environment={}).spec.volumes
    assert volume.options["device"] == str(tmp_path / "data")
