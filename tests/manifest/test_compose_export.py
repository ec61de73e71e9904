"""An exported stack loads to the same spec."""

from pathlib import Path

import pytest

from swarmpy.core.stack.spec_diff import differences
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import StackSpec
from tests.manifest import test_compose, test_compose_host, test_compose_placement

EXAMPLES = sorted((Path(__file__).parents[2] / "compose-examples").glob("*.yaml"))
SERVICE = "services:\n  web: {image: 'hello:1', %s}\n  db: {image: 'db:1'}\n"
FIELDS = [
    "entrypoint: [], command: '', stop_grace_period: 0s, healthcheck: {interval: 5us}",
    "environment: {A: '1e3', B: '08', C: '0o7', D: '2024-1-2', E: 'True', F: '1_0.50'}",
    "volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 01777}}]",
    "privileged: true, sysctls: [net.core.somaxconn=1], ulimits: {nofile: 5}, shm_size: 1g",
    "dns: 10.0.0.1, extra_hosts: ['a:10.0.0.1'], mem_swappiness: 0, cpus: 0.3, mem_limit: 7000k",
    "healthcheck: {disable: on}, tmpfs: '/run:size=1m,mode=700', devices: [/dev/a]",
    "command: [echo, '$$HOME'], environment: {A: 'no', B: '22:22'}, network_mode: host",
    "ports: ['80', '53:53/udp', {target: 1, mode: host}], links: ['db:x'], scale: 2",
    "ports: ['132:132/sctp', {target: 3868, published: 3868, protocol: sctp, name: diameter}]",
    "ports: ['10.0.0.5:80-81:80-81', {target: 1, x-swarmpy: {proxy_protocol: true}}]",
    "ports: [{target: 80, published: 8080, x-swarmpy: {snat: true}}]",
    "deploy: {mode: global, endpoint_mode: dnsrr, restart_policy: {condition: none, delay: 1.5s}}",
    "x-swarmpy: {stateful: true, priority: 5, disruption: {min_available: 50%}, revisions_kept: 3}",
    "x-swarmpy: {drain: 2m, hold: 0s}",
    "depends_on: [db], x-swarmpy: {depends_on: {data_db: {condition: service_healthy}, hub: {}}}",
    "x-swarmpy: {probes: {liveness: {http: ':80/x', period: 2s}}, hooks: {pre_stop: {exec: [a]}}}",
    "x-swarmpy: {init_containers: {a: {image: 'a:1', resources: {limits: {memory: 10m}}}}}",
    "x-swarmpy: {ingress: {host: a.b, path: /x, rate_limit: {average: 5}, tls: acme, timeout: 5s}}",
    "x-swarmpy: {ingress: {request_headers: {A: b}, balance: round-robin, allow: 10.0.0.0/8}}",
    "volumes: [{type: bind, source: /a, target: /b, bind: {create_host_path: true}}]",
    "pre_start: [{command: x, per_replica: true}], deploy: {update_config: {parallelism: 0}}",
]


def read(tmp_path: Path, text: str) -> StackSpec:
    path = tmp_path / "stack.yaml"
    path.write_text(text)
    spec = load_stack([path], name="shop", environment={"KEY": "hush", "PASSWORD": "hush"}).spec
    spec.ClearField("source")
    return spec


@pytest.mark.parametrize(
    "text",
    [
        test_compose.WHOLE,
        test_compose.CRON,
        test_compose_placement.WHOLE,
        test_compose_host.JOBS,
        *(SERVICE % fields for fields in FIELDS),
        *(path.read_text() for path in EXAMPLES),
    ],
    ids=["whole", "cron", "placement", "jobs", *FIELDS, *(path.stem for path in EXAMPLES)],
)
def test_an_export_loads_to_the_same_spec(tmp_path: Path, text: str) -> None:
    before = read(tmp_path, text)
    exported, missing = export_stack_file(before)
    for secret in before.secrets:
        (tmp_path / secret.name.removeprefix("shop_")).write_bytes(secret.data)
    after = read(tmp_path, exported)
    told = [f"{one.field}: {one.before} -> {one.after}" for one in differences(before, after, {})]
    assert told == []
    assert missing == []


def test_an_object_with_an_explicit_name_keeps_it(tmp_path):
    text = SERVICE % "volumes: ['data:/data'], networks: [back]"
    spec = read(tmp_path, text + "volumes: {data: {name: pgdata}}\nnetworks: {back: {name: lan}}")
    exported = read(tmp_path, export_stack_file(spec)[0])
    assert [volume.name for volume in exported.volumes] == ["pgdata"]
    assert {network.name for network in exported.networks} == {"lan", "shop_default"}
    assert exported.services == spec.services


def test_an_external_object_keeps_a_name_that_starts_with_the_stack_name(tmp_path):
    text = SERVICE % "volumes: ['data:/data']"
    spec = read(tmp_path, text + "volumes: {data: {name: shop_data, external: true}}")
    document, missing = export_stack_file(spec)
    assert read(tmp_path, document).services == spec.services
    assert missing == []


def test_two_objects_with_one_key_are_reported(tmp_path):
    text = SERVICE % "volumes: ['data:/data', 'old:/old']"
    spec = read(tmp_path, text + "volumes: {data: {}, old: {name: data, external: true}}")
    assert export_stack_file(spec)[1] == ["volumes.data (external, and its key data is taken)"]


def test_several_platforms_are_reported(tmp_path):
    spec = read(tmp_path, SERVICE % "platform: linux/amd64")
    spec.services[0].task.placement.platforms.add(os="linux", architecture="arm64")
    assert export_stack_file(spec)[1] == ["web.task.placement.platforms"]
