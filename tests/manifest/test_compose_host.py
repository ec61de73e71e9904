"""Host-level keys reach the engine in the form that Docker's own tools send."""

from pathlib import Path
from typing import Any

import pytest

from swarmpy.core.validation.stack import validate_stack
from swarmpy.manifest.load import LoadedStack, load_stack
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.runtime.docker.config import plan_container


def load(tmp_path: Path, fields: str, rest: str = "") -> LoadedStack:
    path = tmp_path / "stack.yaml"
    path.write_text(f"services:\n  web: {{image: 'hello:1', {fields}}}\n{rest}")
    loaded = load_stack([path], name="shop", environment={})
    validate_stack(loaded.spec)
    return loaded


def web(tmp_path: Path, fields: str, rest: str = "") -> ServiceSpec:
    return load(tmp_path, fields, rest).spec.services[0]


def engine_body(spec: ServiceSpec) -> dict[str, Any]:
    return plan_container(Task(spec=spec.task, hostname="web-1"), {}, [], "n1", "10.0.0.5").body


ULIMITS = [{"Name": "nofile", "Soft": 10, "Hard": 20}, {"Name": "nproc", "Soft": 5, "Hard": 5}]
RATE = [{"Path": "/dev/sda", "Rate": 1 << 20}]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ("privileged: true", {"Privileged": True}),
        (
            "security_opt: ['no-new-privileges:true', 'seccomp=unconfined']",
            {"SecurityOpt": ["no-new-privileges:true", "seccomp=unconfined"]},
        ),
        ("sysctls: [net.core.somaxconn=1024]", {"Sysctls": {"net.core.somaxconn": "1024"}}),
        ("sysctls: {net.core.somaxconn: 1024}", {"Sysctls": {"net.core.somaxconn": "1024"}}),
        ("ulimits: {nofile: {soft: 10, hard: 20}, nproc: 5}", {"Ulimits": ULIMITS}),
        ("shm_size: 64m", {"ShmSize": 64 << 20}),
        ("group_add: [mail, 1000]", {"GroupAdd": ["mail", "1000"]}),
        (
            "ipc: host, pid: host, userns_mode: host, cgroup: private",
            {"IpcMode": "host", "PidMode": "host", "UsernsMode": "host", "CgroupnsMode": "private"},
        ),
        ("cgroup_parent: m, runtime: runsc", {"CgroupParent": "m", "Runtime": "runsc"}),
        (
            "dns: 10.0.0.1, dns_search: [a.example], dns_opt: ['ndots:2']",
            {"Dns": ["10.0.0.1"], "DnsSearch": ["a.example"], "DnsOptions": ["ndots:2"]},
        ),
        ("oom_score_adj: -500, oom_kill_disable: true", {"OomScoreAdj": -500}),
        (
            "cpus: 1.5, mem_limit: 1g, pids_limit: 9, cpuset: 0-1, cpu_shares: 512",
            {"NanoCpus": 1_500_000_000, "Memory": 1 << 30, "PidsLimit": 9, "CpuShares": 512},
        ),
        ("umask: 027", {"Umask": 0o027}),
        ("umask: '0o077'", {"Umask": 0o077}),
        ("umask: 18", {"Umask": 0o022}),
        ("umask: 0", {"Umask": 0}),
        ("cpu_quota: 50000", {"NanoCpus": 500_000_000}),
        (
            "mem_limit: 1g, memswap_limit: -1, mem_swappiness: 0",
            {"MemorySwap": -1, "MemorySwappiness": 0},
        ),
        ("cpu_rt_runtime: 400ms, cpu_rt_period: 11000", {"CpuRealtimeRuntime": 400_000}),
        ("storage_opt: {size: 1G}", {"StorageOpt": {"size": "1G"}}),
        ("device_cgroup_rules: ['c 13:* rmw']", {"DeviceCgroupRules": ["c 13:* rmw"]}),
        (
            "blkio_config: {weight: 300, device_read_bps: [{path: /dev/sda, rate: 1mb}]}",
            {"BlkioWeight": 300, "BlkioDeviceReadBps": RATE},
        ),
        ("annotations: {a: b}", {"Annotations": {"a": "b"}}),
        ("network_mode: none", {"NetworkMode": "none"}),
        ("extra_hosts: {db: [10.0.0.1, 10.0.0.2]}", {"ExtraHosts": ["db:10.0.0.1", "db:10.0.0.2"]}),
        ("extra_hosts: ['db=10.0.0.1']", {"ExtraHosts": ["db:10.0.0.1"]}),
    ],
    ids=lambda value: value.partition(":")[0] if isinstance(value, str) else "",
)
def test_host_options(tmp_path: Path, fields: str, expected: dict[str, Any]) -> None:
    settings = engine_body(web(tmp_path, fields))["HostConfig"]
    assert {key: settings.get(key) for key in expected} == expected


def test_a_plain_service_sets_no_host_options(tmp_path: Path) -> None:
    assert not web(tmp_path, "").task.containers[0].HasField("host")


def test_a_seccomp_profile_is_read_from_its_file(tmp_path: Path) -> None:
    (tmp_path / "profile.json").write_text("{}")
    spec = web(tmp_path, "security_opt: ['seccomp:profile.json']")
    assert list(spec.task.containers[0].host.security_options) == ["seccomp={}"]


def test_a_privileged_service_causes_a_warning(tmp_path: Path) -> None:
    assert "has root access to its node" in load(tmp_path, "privileged: true").warnings[0]


def test_a_service_on_the_host_network_needs_no_declaration(tmp_path: Path) -> None:
    stack = load(tmp_path, "network_mode: host").spec
    assert [(one.name, one.driver) for one in stack.networks] == [("shop_host", "host")]
    assert stack.services[0].task.networks[0].network == "shop_host"
    external = "networks: {outside: {external: {name: host}}}"
    assert load(tmp_path, "networks: [outside]", external).spec.networks[0].driver == "host"


def test_network_mode_service_joins_the_pod(tmp_path: Path) -> None:
    rest = (
        "  app: {image: 'app:1', network_mode: 'service:web', ports: ['81:81'], mem_limit: 64m}\n"
        "  job: {image: 'job:1', depends_on: [app], ports: ['82:82']}\n"
    )
    loaded = load(tmp_path, "ports: ['80:80']", rest)
    web, job = loaded.spec.services
    assert [one.name for one in web.task.containers] == ["web", "app"]
    assert [one.target for one in web.endpoint.ports] == [80, 81]
    assert web.task.containers[1].limits.memory_bytes == 64 << 20
    assert list(web.task.networks[0].aliases) == ["app"]
    assert [one.service for one in job.depends_on] == ["shop_web"]
    assert "runs inside the tasks of web" in loaded.warnings[0]


def test_routes_to_a_joined_service_target_its_pod(tmp_path: Path) -> None:
    app = "  app: {image: 'app:1', network_mode: 'service:web', x-swarmpy: {ingress: {port: 81}}}\n"
    stack = load(tmp_path, "ports: ['80:80']", app).spec
    (route,) = stack.routes
    assert [(one.service, one.port) for one in route.backends] == [("shop_web", 81)]
    assert [one.target for one in stack.services[0].endpoint.ports] == [80, 81]


def test_links_add_aliases_and_dependencies(tmp_path: Path) -> None:
    stack = load(tmp_path, "links: [db, 'db:database']", "  db: {image: 'db:1'}\n").spec
    assert [one.service for one in stack.services[0].depends_on] == ["shop_db"]
    assert list(stack.services[1].task.networks[0].aliases) == ["database"]


def test_volumes_from_copies_mounts(tmp_path: Path) -> None:
    db = "  db: {image: 'db:1', volumes: ['/srv:/data', '/x:/own'], tmpfs: '/run:size=1m,mode=755'}"
    spec = web(tmp_path, "volumes_from: ['db:ro'], volumes: ['/mine:/own']", db)
    mounts = {one.target: (one.source, one.read_only) for one in spec.task.containers[0].mounts}
    assert mounts == {"/own": ("/mine", False), "/data": ("/srv", True)}


def test_lifecycle_hooks_and_pre_start_containers(tmp_path: Path) -> None:
    spec = web(
        tmp_path,
        "environment: {A: 1}, post_start: [{command: warm up}], "
        "pre_stop: [{command: [a], environment: {X: 1}, working_dir: /w}, {command: b c}], "
        "pre_start: [{command: migrate, environment: {B: 2}, per_replica: true}]",
    )
    main, (before,) = spec.task.containers[0], spec.task.init_containers
    assert list(main.post_start.exec.command) == ["warm", "up"]
    line = "(cd /w && env X=1 a) && b c"
    assert list(main.pre_stop.exec.command) == ["/bin/sh", "-c", line]
    assert (before.name, before.image, list(before.args)) == ("pre-start-1", "hello:1", ["migrate"])
    assert dict(before.environment) == {"A": "1", "B": "2"}


def test_health_check_timing_can_be_set_without_a_test(tmp_path: Path) -> None:
    check = engine_body(web(tmp_path, "healthcheck: {interval: 2s}"))["Healthcheck"]
    assert (check["Test"], check["Interval"]) == ([], 2_000_000_000)


@pytest.mark.parametrize(
    ("platform", "expected"),
    [
        ("linux/arm64/v8", [("linux", "arm64")]),
        ("linux/x86_64", [("linux", "amd64")]),
        ("arm64", [("linux", "arm64")]),
        ("wasi/wasm", []),
    ],
)
def test_platform_restricts_placement(
    tmp_path: Path, platform: str, expected: list[tuple[str, str]]
) -> None:
    placement = web(tmp_path, f"platform: {platform}").task.placement
    assert [(one.os, one.architecture) for one in placement.platforms] == expected


JOBS = """
jobs:
  backup:
    image: backup:1
    triggers:
      schedule: ["0 3 * * *", {cron: "@daily", timezone: Europe/Berlin, missed_fires: skip}]
  seed: {image: 'seed:1', triggers: {manual: true}}
"""


def test_jobs_run_on_a_schedule_or_on_demand(tmp_path: Path) -> None:
    jobs = load(tmp_path, "", JOBS).spec.cron_jobs
    assert [(one.name, one.schedule, one.suspend) for one in jobs] == [
        ("shop_backup", "0 3 * * *", False),
        ("shop_backup-2", "@daily", False),
        ("shop_seed", "@yearly", True),
    ]
    assert jobs[1].starting_deadline_s == 60
    assert jobs[0].job.replicated_job.completions == 1
