from collections.abc import Callable
from pathlib import Path

import pytest

from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import LoadedStack, load_stack
from swarmpy.pb.specs_pb2 import (
    CONCURRENCY_POLICY_ALLOW,
    CONCURRENCY_POLICY_FORBID,
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    ENDPOINT_MODE_DNS,
    ENDPOINT_MODE_VIRTUAL_ADDRESS,
    ConcurrencyPolicy,
    EndpointMode,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_ROLLBACK,
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_VOLUME,
    PROTOCOL_SCTP,
    PROTOCOL_UDP,
    PUBLISH_MODE_HOST,
    RESTART_CONDITION_ANY,
    RESTART_CONDITION_NONE,
    RESTART_CONDITION_ON_FAILURE,
    UPDATE_ORDER_START_FIRST,
    PortConfig,
)

type Load = Callable[..., LoadedStack]


@pytest.fixture
def load(tmp_path: Path) -> Load:
    def from_text(text: str, **environment: str) -> LoadedStack:
        path = tmp_path / "stack.yaml"
        path.write_text(text)
        return load_stack([path], name="shop", environment=environment)

    return from_text


def only(loaded: LoadedStack) -> ServiceSpec:
    assert len(loaded.spec.services) == 1
    return loaded.spec.services[0]


WHOLE = """
services:
  web:
    image: hello:1
    entrypoint: ["/bin/sh", "-c"]
    command: "serve --name 'two words'"
    environment: {A: 1, B: null, C: "${WHO:-guest}"}
    ports:
      - "8080:80"
      - {target: 53, published: "5353", protocol: udp, mode: host}
    volumes: ["data:/var/lib", "./site:/www:ro"]
    networks: {back: {aliases: [api]}}
    configs: [{source: page, target: /www/page, mode: 0440}]
    secrets: [key]
    healthcheck: {test: "wget -q localhost", interval: 1s, retries: 2}
    hostname: web
    user: "1000"
    working_dir: /srv
    stop_signal: SIGINT
    stop_grace_period: 1m30s
    depends_on: {db: {condition: service_healthy}}
    deploy:
      replicas: 3
      labels: {tier: front}
      resources:
        limits: {cpus: "0.5", memory: 64m, pids: 10}
        reservations: {cpus: 0.25}
      restart_policy: {condition: on-failure, delay: 2s, max_attempts: 4, window: 1m}
      update_config: {parallelism: 2, order: start-first, failure_action: rollback, monitor: 3s}
      placement:
        constraints: [node.role == worker]
        preferences: [{spread: node.labels.zone}]
        max_replicas_per_node: 2
  db: {image: db}
networks: {back: {internal: true}}
volumes: {data: {}}
configs: {page: {content: "hi"}}
secrets: {key: {environment: KEY}}
"""


@pytest.mark.parametrize(
    "port", ["'132:132/sctp'", "{target: 132, published: 132, protocol: sctp}"]
)
def test_sctp_ports(load: Load, port: str) -> None:
    web = only(load(f"services: {{web: {{image: 'a:1', ports: [{port}]}}}}"))
    assert list(web.endpoint.ports) == [
        PortConfig(protocol=PROTOCOL_SCTP, target=132, published=132)
    ]


def test_a_whole_service_is_read(load: Load) -> None:
    stack = load(WHOLE, KEY="s3cret").spec
    web = stack.services[0]
    container = web.task.containers[0]
    assert (web.name, container.image) == ("shop_web", "hello:1")
    assert list(container.command) == ["/bin/sh", "-c"]
    assert list(container.args) == ["serve", "--name", "two words"]
    assert dict(container.environment) == {"A": "1", "C": "guest"}
    assert [(p.published, p.target) for p in web.endpoint.ports] == [(8080, 80), (5353, 53)]
    assert web.endpoint.ports[1].protocol == PROTOCOL_UDP
    assert web.endpoint.ports[1].mode == PUBLISH_MODE_HOST
    kinds = [(mount.type, mount.target, mount.read_only) for mount in container.mounts]
    assert kinds == [(MOUNT_TYPE_VOLUME, "/var/lib", False), (MOUNT_TYPE_BIND, "/www", True)]
    assert container.mounts[0].source == "shop_data"
    assert [(n.network, list(n.aliases)) for n in web.task.networks] == [("shop_back", ["api"])]
    assert (container.configs[0].target, container.configs[0].mode) == ("/www/page", 0o440)
    assert container.secrets[0].target == "/run/secrets/key"
    assert list(container.health_check.test) == ["CMD-SHELL", "wget -q localhost"]
    assert container.stop_grace_s == 90
    assert [(wait.service, wait.condition) for wait in web.depends_on] == [
        ("shop_db", DEPENDENCY_CONDITION_HEALTHY)
    ]
    assert web.replicated.replicas == 3
    assert web.labels["tier"] == "front"
    assert web.task.limits.nano_cpus == 500_000_000
    assert web.task.limits.memory_bytes == 64 << 20
    assert web.task.reservations.nano_cpus == 250_000_000
    assert web.task.restart.condition == RESTART_CONDITION_ON_FAILURE
    assert (web.task.restart.max_attempts, web.task.restart.window_s) == (4, 60)
    assert web.update.order == UPDATE_ORDER_START_FIRST
    assert web.update.failure_action == FAILURE_ACTION_ROLLBACK
    assert list(web.task.placement.spread) == ["node.labels.zone"]
    assert [network.name for network in stack.networks] == ["shop_back", "shop_default"]
    assert stack.secrets[0].data == b"s3cret"
    assert stack.configs[0].data == b"hi"


@pytest.mark.parametrize(
    ("field", "fault"),
    [
        ("imgae: x", "1:27 services.web: unknown key 'imgae', did you mean 'image'?"),
        ("image: x, ports: [99999]", "services.web.ports[0]: found '99999'"),
        ("image: x, ports: ['10.0.0.256:80:80']", "found '10.0.0.256', expected an IP address"),
        ("image: x, ports: ['1-3:1-2']", "expected [[ADDRESS:]PUBLISHED:]TARGET"),
        ("image: x, deploy: {replicas: many}", "replicas: found 'many', expected a whole number"),
        ("image: x, deploy: {replicas: -1}", "-1 is too small"),
        ("image: x, deploy: {endpoint_mode: both}", "endpoint_mode: found 'both', expected one of"),
        ("image: x, build: {dockerfil: x}", "did you mean 'dockerfile'?"),
        ("image: x, volumes: ['nowhere:/x']", "volume 'nowhere' is not declared"),
        ("image: x, networks: [nowhere]", "network 'nowhere' is not declared"),
        ("image: x, secrets: [nowhere]", "'nowhere' is not declared"),
        ("image: x, depends_on: [nowhere]", "service 'nowhere' is not in this file"),
        ("image: x, depends_on: [web]", "circular dependency: web -> web"),
        ("image: x, restart: maybe", "expected no, always"),
        ('image: x, command: "a \'b"', "no closing quote"),
        ("image: x, healthcheck: {test: [echo]}", "does not start with CMD or CMD-SHELL"),
        ("image: x, stop_grace_period: 5", "expected a duration"),
        ("image: [x]", "found a list, expected text"),
        ("command: x", "services.web.image: is missing"),
        ("image: '${TAG:?set it}'", "variable TAG is not set: set it"),
        ("image: x, env_file: nowhere.env", "nowhere.env: No such file"),
    ],
)
def test_an_invalid_field_is_reported_with_its_position(load: Load, field: str, fault: str) -> None:
    with pytest.raises(InvalidManifest) as caught:
        load("services: {web: {         " + field + "}}")
    assert fault in caught.value.message
    assert "stack.yaml:1:" in caught.value.message


def test_all_errors_are_reported_in_source_order(load: Load) -> None:
    with pytest.raises(InvalidManifest) as caught:
        load("services:\n  a: {image: x, foo: 1}\n  b: {restart: 7}\nwhat: 1\n")
    places = [line.split(" ")[0].rsplit("yaml", 1)[1] for line in str(caught.value).splitlines()]
    assert places == [":2:17", ":3:6", ":3:16", ":4:1"]


def test_spec_validation_errors_are_reported_in_full(load: Load) -> None:
    services = "\n".join(f"  s{n}: {{image: x, working_dir: here}}" for n in range(30))
    with pytest.raises(InvalidManifest) as caught:
        load(f"services:\n{services}\n")
    assert len(caught.value.message.splitlines()) == 30


def test_harmless_keys_are_warned_about(load: Load) -> None:
    loaded = load("version: '3'\nservices: {web: {image: x, expose: [80], x-mine: 1}}")
    assert [warning.split(": ")[0].split(" ")[1] for warning in loaded.warnings] == [
        "services.web.expose",
        "version",
    ]


def test_a_misspelled_extension_key_causes_a_warning(load: Load) -> None:
    (warning,) = load("services: {web: {image: x, x-swarmy: {priority: 1}}}").warnings
    assert "did you mean 'x-swarmpy'?" in warning


def test_22_22_is_a_port_and_not_a_sexagesimal_number(load: Load) -> None:
    port = only(load("services: {web: {image: x, ports: [22:22]}}")).endpoint.ports[0]
    assert (port.published, port.target) == (22, 22)


@pytest.mark.parametrize("port", ["'0:80'", "{target: 80, published: 0}"])
def test_published_port_0_is_assigned_automatically(load: Load, port: str) -> None:
    (found,) = only(load(f"services: {{web: {{image: x, ports: [{port}]}}}}")).endpoint.ports
    assert (found.published, found.target) == (0, 80)


def test_values_that_the_engine_tolerates_are_accepted(load: Load) -> None:
    web = only(load("services: {web: {image: x, restart: '', hostname: my_host}}"))
    assert web.task.restart.condition == RESTART_CONDITION_ANY
    assert web.task.containers[0].hostname == "my_host"


def test_a_port_on_a_loopback_address_is_published_in_no_other_way(load: Load) -> None:
    ports = (
        "'127.0.0.1:1-2:1-2', '0.0.0.0:3:3', 'localhost::4', '127.8.0.1:5:5/udp', '[::1]:6:6', "
        "'[::ffff:127.0.0.1]:7:7', {target: 8, published: 8, host_ip: 127.0.0.1, mode: host}"
    )
    loaded = load(f"services: {{web: {{image: x, ports: [{ports}]}}}}")
    endpoint = only(loaded).endpoint
    assert [port.target for port in endpoint.ports] == [3]
    assert [(port.address, port.published, port.target) for port in endpoint.loopback_ports] == [
        ("127.0.0.1", 1, 1), ("127.0.0.1", 2, 2), ("127.0.0.1", 0, 4), ("127.8.0.1", 5, 5),
        ("::1", 6, 6), ("127.0.0.1", 7, 7), ("127.0.0.1", 8, 8),
    ]  # fmt: skip
    assert not loaded.warnings


def test_a_route_gives_a_loopback_port_a_task_port(load: Load) -> None:
    web = "image: x, ports: ['127.0.0.1:1:3000'], x-swarmpy: {ingress: {host: a.example}}"
    [port] = only(load(f"services: {{web: {{{web}}}}}")).endpoint.ports
    assert (port.target, port.published) == (3000, 0)


@pytest.mark.parametrize(
    ("keys", "targets", "reason"),
    [
        ("ports: ['127.0.0.1:1:2', '127.0.0.1:1:3']", [2], "port 1 already leads to 2"),
        ("ports: ['127.0.0.1:1:2/sctp']", [], "SCTP"),
        ("ports: ['127.0.0.1:1:2'], network_mode: host", [], "a container on the host's network"),
    ],
)
def test_a_loopback_port_that_cannot_work_is_a_warning(
    load: Load, keys: str, targets: list[int], reason: str
) -> None:
    loaded = load(f"services: {{web: {{image: x, {keys}}}}}")
    assert [port.target for port in only(loaded).endpoint.loopback_ports] == targets
    assert any(f"is not published: {reason}" in warning for warning in loaded.warnings)


def test_host_address_and_proxy_protocol_of_a_port(load: Load) -> None:
    long = "{target: 4, published: '4', host_ip: 10.0.0.5, x-swarmpy: {proxy_protocol: true}}"
    loaded = load(f"services: {{web: {{image: x, ports: ['[fd00::5]:3:3', {long}]}}}}")
    first, second = only(loaded).endpoint.ports
    assert (first.address, first.published, first.proxy_protocol) == ("fd00::5", 3, False)
    assert (second.address, second.published, second.proxy_protocol) == ("10.0.0.5", 4, True)


def test_later_files_override_earlier_ones(tmp_path: Path) -> None:
    base, over = tmp_path / "base.yaml", tmp_path / "over.yaml"
    base.write_text("name: shop\nservices: {web: {image: x:1, command: [a], environment: {A: 1}}}")
    over.write_text("services: {web: {image: x:2, command: [b], environment: {B: 2}}}")
    web = only(load_stack([base, over], name=None, environment={}))
    assert web.name == "shop_web"
    container = web.task.containers[0]
    assert (container.image, list(container.args)) == ("x:2", ["b"])
    assert dict(container.environment) == {"A": "1", "B": "2"}


def test_the_environment_overrides_dotenv(tmp_path: Path) -> None:
    path = tmp_path / "stack.yaml"
    path.write_text("services: {web: {image: 'x:${TAG}', hostname: '${HOST}'}}")
    (tmp_path / ".env").write_text("TAG=1\nHOST=dot\n")
    container = only(load_stack([path], name="s", environment={"HOST": "real"})).task.containers[0]
    assert (container.image, container.hostname) == ("x:1", "real")


def test_a_stack_needs_a_name_and_a_service(load: Load, tmp_path: Path) -> None:
    path = tmp_path / "---" / "stack.yaml"  # this directory gives no name
    path.parent.mkdir()
    path.write_text("services: {web: {image: x}}")
    with pytest.raises(InvalidInput, match="stack name ''"):
        load_stack([path], name=None, environment={})
    with pytest.raises(InvalidManifest, match="at least one service"):
        load("services: {}")
    with pytest.raises(InvalidManifest, match="No such file"):
        load_stack([tmp_path / "none.yaml"], name="s", environment={})


CRON = """
services:
  web: {image: hello:1}
  backup:
    image: backup:2
    deploy: {restart_policy: {condition: on-failure}}
    x-swarmpy:
      cron:
        schedule: "30 3 * * mon-fri"
        time_zone: Europe/Berlin
        concurrency: forbid
        starting_deadline: 5m
        successful_history: 0
      job: {parallelism: 1, backoff_limit: 0, active_deadline: 1h, ttl_after_finish: 0}
"""


@pytest.mark.parametrize(
    ("keys", "policy"),
    [
        ("x-cron: '@daily', volumes: ['/srv/db:/db']", CONCURRENCY_POLICY_FORBID),
        ("x-cron: '@daily', volumes: [/db]", CONCURRENCY_POLICY_FORBID),
        (
            "x-cron: {schedule: '@daily', concurrency: allow}, volumes: [/db]",
            CONCURRENCY_POLICY_ALLOW,
        ),
        (
            "x-cron: '@daily', volumes: ['/srv/db:/db:ro', '/run/a.sock:/a']",
            CONCURRENCY_POLICY_ALLOW,
        ),
        (
            "labels: [swarm.cronjob.enable=true, swarm.cronjob.schedule=@daily], volumes: [/db]",
            CONCURRENCY_POLICY_FORBID,
        ),
    ],
)
def test_a_cron_job_with_data_waits_for_its_previous_run(load, keys, policy):
    [cron_job] = load(f"services: {{sync: {{image: 'i:1', {keys}}}}}").spec.cron_jobs
    assert cron_job.concurrency_policy == policy


@pytest.mark.parametrize(
    ("restart", "policy", "condition", "attempts"),
    [
        ("no", "delay: 5s", RESTART_CONDITION_NONE, 0),
        ("on-failure:3", "delay: 5s", RESTART_CONDITION_ON_FAILURE, 3),
        ("on-failure:3", "max_attempts: 7", RESTART_CONDITION_ON_FAILURE, 7),
        ("on-failure:3", "condition: any", RESTART_CONDITION_ANY, 0),
    ],
)
def test_restart_completes_the_restart_policy(load, restart, policy, condition, attempts):
    keys = f"restart: '{restart}', deploy: {{restart_policy: {{{policy}}}}}"
    found = load(f"services: {{a: {{image: 'i:1', {keys}}}}}").spec.services[0].task.restart
    assert (found.condition, found.max_attempts) == (condition, attempts)


@pytest.mark.parametrize(
    ("labels", "completions", "policy"),
    [
        ("schedule=0 */5 * * * *", 1, CONCURRENCY_POLICY_ALLOW),
        ("schedule=*/5 * * * *, swarm.cronjob.replicas=5", 5, CONCURRENCY_POLICY_ALLOW),
        ("schedule=*/5 * * * *, swarm.cronjob.skip-running=true", 1, CONCURRENCY_POLICY_FORBID),
    ],
    ids=["seconds", "replicas", "one at a time"],
)
def test_services_that_swarm_cronjob_would_start_are_cron_jobs(
    load: Load, labels: str, completions: int, policy: ConcurrencyPolicy.ValueType
) -> None:
    labels = f"swarm.cronjob.enable=true, swarm.cronjob.{labels}"
    deploy = f"mode: replicated, replicas: 0, labels: [{labels}]"
    stack = load(f"services: {{test: {{image: 'i:1', deploy: {{{deploy}}}}}}}").spec
    (cron_job,) = stack.cron_jobs
    assert not stack.services
    assert (cron_job.schedule, cron_job.concurrency_policy) == ("*/5 * * * *", policy)
    assert cron_job.job.replicated_job.completions == completions


@pytest.mark.parametrize(
    ("written", "schedule", "zone"),
    [
        ("@every 1h30m", "@every 1h30m", ""),
        ("@midnight", "@midnight", ""),
        ("*/10 * * * * *", "*/10 * * * * *", ""),
        ("0  3 * * */1", "0  3 * * */1", ""),
        ("0 0 12 ? * MON", "0 12 * * MON", ""),
        ("CRON_TZ=Asia/Tokyo 0 30 4 * * *", "30 4 * * *", "Asia/Tokyo"),
        ("TZ=UTC @daily", "@daily", "UTC"),
        ("TZ=Local @every 5s", "@every 5s", ""),
        ("0 0 */2 * 1", "0 0 1-31/2 * 1", ""),
        ("0 0 1 * */2", "0 0 1 * 0-6/2", ""),
        ("0 0 1,* * 1", "0 0 * * 1", ""),
        ("0 0 * * 1/2", "0 0 * * 1-6/2", ""),
        ("0 0 * * 1-5/2", "0 0 * * 1-5/2", ""),
        ("+5,,10, 0 * * *", "5,10 0 * * *", ""),
    ],
)
def test_every_schedule_form_of_swarm_cronjob_keeps_its_meaning(
    load: Load, written: str, schedule: str, zone: str
) -> None:
    labels = f"{{swarm.cronjob.enable: '1', swarm.cronjob.schedule: '{written}'}}"
    (job,) = load(f"services: {{a: {{image: i, deploy: {{labels: {labels}}}}}}}").spec.cron_jobs
    assert (job.schedule, job.time_zone) == (schedule, zone)


def test_the_time_zone_of_swarm_cronjob_causes_a_warning(load: Load) -> None:
    service = "{image: crazymax/swarm-cronjob, environment: [TZ=Europe/Paris]}"
    (warning,) = load(f"services: {{cron: {service}}}").warnings
    assert "start each schedule with CRON_TZ=Europe/Paris" in warning


@pytest.mark.parametrize(
    ("zone", "cron", "remedy"),
    [
        ("Asia/Tokyo", 'x-cron: "0 9 * * *"', "add time_zone: Asia/Tokyo"),
        (
            "Asia/Tokyo",
            'labels: {swarm.cronjob.enable: "true", swarm.cronjob.schedule: "@daily"}',
            "start it with CRON_TZ=Asia/Tokyo",
        ),
        ("Asia/Tokyo", 'x-cron: {schedule: "0 9 * * *", time_zone: UTC}', None),
        ("Asia/Tokyo", 'x-cron: "CRON_TZ=Asia/Tokyo 0 9 * * *"', None),
        ("Asia/Tokyo", 'x-cron: "@every 1h"', None),
        ("Etc/UTC", 'x-cron: "0 9 * * *"', None),
    ],
)
def test_a_cron_job_with_tz_gets_a_note_if_it_runs_in_utc(load: Load, zone, cron, remedy) -> None:
    loaded = load(f"services: {{report: {{image: x, environment: {{TZ: {zone}}}, {cron}}}}}")
    notes = [one.message for one in loaded.findings if one.code == "CronRunsInUtc"]
    assert [note.rpartition("; ")[2] for note in notes] == ([remedy] if remedy else [])


def test_a_cron_job_may_run_on_every_node(load: Load) -> None:
    service = "{image: 'i:1', x-cron: '@daily', deploy: {mode: global}}"
    (cron_job,) = load(f"services: {{test: {service}}}").spec.cron_jobs
    assert cron_job.job.WhichOneof("mode") == "global_job"


def test_a_service_with_a_schedule_is_a_cron_job(load: Load) -> None:
    stack = load(CRON).spec
    assert [service.name for service in stack.services] == ["shop_web"]
    (cron_job,) = stack.cron_jobs
    assert (cron_job.name, cron_job.schedule) == ("shop_backup", "30 3 * * mon-fri")
    assert (cron_job.time_zone, cron_job.concurrency_policy) == (
        "Europe/Berlin",
        CONCURRENCY_POLICY_FORBID,
    )
    assert (cron_job.starting_deadline_s, cron_job.successful_history) == (300, 0)
    assert not cron_job.HasField("failed_history")
    job = cron_job.job
    assert (job.name, job.replicated_job.completions) == ("", 1)
    assert job.job.HasField("backoff_limit")
    assert job.job.HasField("ttl_after_finish_s")
    assert job.task.containers[0].image == "backup:2"
    assert [network.name for network in stack.networks] == ["shop_default"]


@pytest.mark.parametrize(
    "written",
    [
        'x-cron: "@daily"',
        'x-cron: {schedule: "@daily"}',
        'x-swarmpy: {cron: "@daily"}',
        'deploy: {schedule: "@daily"}',
    ],
)
def test_short_syntax_of_a_schedule(load: Load, written: str) -> None:
    (cron_job,) = load(f"services: {{backup: {{image: backup:2, {written}}}}}").spec.cron_jobs
    assert (cron_job.schedule, cron_job.job.replicated_job.completions) == ("@daily", 1)


def test_a_file_may_contain_only_cron_jobs(load: Load) -> None:
    stack = load(CRON.replace("  web: {image: hello:1}\n", "")).spec
    assert not stack.services
    assert len(stack.cron_jobs) == 1


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("x-swarmpy: {cron: {schedule: never}}", "schedule: is 'never', expected five fields"),
        ("x-swarmpy: {cron: {}}", "schedule: is '', expected five fields"),
        ('x-swarmpy: {cron: {schedule: "@daily", time_zone: X}}', "unknown time zone 'X'"),
        (
            'x-swarmpy: {cron: {schedule: "@daily"}}\n    ports: ["80"]',
            "ports: cannot be set on a cron job",
        ),
        ("x-swarmpy: {job: {backoff_limit: 3}}", "applies only to jobs"),
        ("x-swarmpy: {corn: {}}", "corn"),
        ("deploy: {x-swarmpy: {}}", "x-swarmpy"),
        ("deploy: {x-mine: {}}\n    x-swarmpy: {cron: [5]}", "cron: found"),
        ('x-swarmpy: {cron: {schedule: "@daily", every: 5m}}', "every"),
    ],
)
def test_an_invalid_extension_is_reported_with_its_position(
    load: Load, text: str, fault: str
) -> None:
    with pytest.raises(InvalidManifest) as caught:
        load(f"services:\n  one:\n    image: hello:1\n    {text}\n")
    assert fault in caught.value.message
    assert "stack.yaml:" in caught.value.message


def test_a_cron_job_cannot_be_a_dependency(load: Load) -> None:
    with pytest.raises(InvalidManifest, match="'backup' is a cron job and cannot be a dependency"):
        load(CRON.replace("{image: hello:1}", "{image: hello:1, depends_on: [backup]}"))


@pytest.mark.parametrize(
    ("order", "budget"), [("stop-first", "max_unavailable"), ("start-first", "max_surge")]
)
def test_a_parallelism_of_0_is_all_at_once(load: Load, order: str, budget: str) -> None:
    text = "services: {web: {image: hello:1, deploy: {update_config: {parallelism: 0, order: %s}}}}"
    update = only(load(text % order)).update
    assert not update.HasField("parallelism")
    assert getattr(update, budget).ratio == 1.0


def test_update_budgets_replace_batch_settings(load: Load) -> None:
    batches = "deploy: {update_config: {parallelism: 2, delay: 5s}}"
    budgets = "x-swarmpy: {update: {max_surge: 1}}"
    update = only(load(f"services: {{web: {{image: hello:1, {batches}, {budgets}}}}}")).update
    assert (update.max_surge.count, update.HasField("parallelism"), update.delay_s) == (1, False, 0)


@pytest.mark.parametrize(
    ("canary", "expected"), [("{}", (10, 120)), ("{percent: 25, for: 30s}", (25, 30))]
)
def test_a_canary_is_read_and_exported(load: Load, canary: str, expected: tuple[int, int]) -> None:
    extension = f"{{ingress: {{host: shop.example}}, update: {{canary: {canary}}}}}"
    loaded = load(f"services: {{web: {{image: hello:1, x-swarmpy: {extension}}}}}")
    update = only(loaded).update
    assert (update.canary.percent, update.canary.duration_s) == expected
    assert only(load(export_stack_file(loaded.spec)[0])).update.canary == update.canary


def test_an_update_may_have_budgets(load: Load) -> None:
    spec = only(
        load(
            "services:\n  web:\n    image: hello:1\n    x-swarmpy:\n      revisions_kept: 3\n"
            "      update: {max_surge: 25%, max_unavailable: 0, progress_deadline: 5m,\n"
            "        ignore_responses: true}\n"
        )
    )
    update = spec.update
    assert (update.max_surge.ratio, update.max_unavailable.count) == (0.25, 0)
    assert update.ignore_responses
    assert (update.progress_deadline_s, update.HasField("parallelism")) == (300, False)
    assert spec.revisions_kept == 3
    with pytest.raises(InvalidManifest, match="max_surge: found '125%'"):
        load("services:\n  web:\n    image: hello:1\n    x-swarmpy: {update: {max_surge: 125%}}\n")


def test_autoscale_settings(load: Load) -> None:
    text = (
        "services:\n  web:\n    image: hello:1\n    x-swarmpy:\n"
        "      autoscale: {min: 2, max: 10, cpu: 70%, memory: 0.8, scale_down_window: 0,"
        " tolerance: 5%}\n    deploy: {resources: {limits: {cpus: 1, memory: 64m}}}\n"
    )
    spec = only(load(text))
    scale = spec.autoscale
    assert (scale.min_replicas, scale.max_replicas) == (2, 10)
    assert (scale.cpu_ratio, scale.memory_ratio, scale.tolerance) == (0.7, 0.8, 0.05)
    assert scale.HasField("scale_down_window_s")
    assert spec.replicated.replicas == 2
    with pytest.raises(InvalidManifest, match="cpu: found 'much'"):
        load(text.replace("70%", "much"))


def test_depends_on_conditions(load: Load) -> None:
    loaded = load(
        "services:\n  web:\n    image: hello:1\n    ports: ['80:80']\n    depends_on:\n"
        "      migrate: {condition: service_completed_successfully, restart: true}\n"
        "      cache: {required: false}\n"
        "      nowhere: {required: false}\n"
        "  migrate: {image: hello:1, depends_on: [cache]}\n  cache: {image: hello:1}\n"
    )
    web, migrate, _ = loaded.spec.services
    assert [(wait.service, wait.condition) for wait in web.depends_on] == [
        ("shop_migrate", DEPENDENCY_CONDITION_COMPLETED),
        ("shop_cache", DEPENDENCY_CONDITION_STARTED),
    ]
    assert [wait.service for wait in migrate.depends_on] == ["shop_cache"]
    assert [(one.restart, one.optional) for one in web.depends_on] == [(True, False), (False, True)]
    assert not loaded.warnings


@pytest.mark.parametrize(
    ("text", "mode"),
    [
        ("image: x", ENDPOINT_MODE_VIRTUAL_ADDRESS),
        ("image: x, deploy: {endpoint_mode: vip}", ENDPOINT_MODE_VIRTUAL_ADDRESS),
        ("image: x, deploy: {endpoint_mode: dnsrr}", ENDPOINT_MODE_DNS),
    ],
)
def test_endpoint_mode(load: Load, text: str, mode: EndpointMode.ValueType) -> None:
    assert only(load(f"services: {{web: {{{text}}}}}")).endpoint.mode == mode


def test_drain_and_hold_distinguish_zero_from_unset(load: Load) -> None:
    endpoint = only(load("services: {web: {image: x, x-swarmpy: {drain: 2m, hold: 0s}}}")).endpoint
    assert (endpoint.drain_timeout_s, endpoint.hold_s, endpoint.HasField("hold_s")) == (
        120,
        0,
        True,
    )
    assert not only(load("services: {web: {image: x}}")).endpoint.HasField("hold_s")


def test_a_published_range_forwards_to_a_single_target(load: Load) -> None:
    ports = only(load("services: {web: {image: x, ports: ['7-9:70']}}")).endpoint.ports
    assert [(port.published, port.target) for port in ports] == [(7, 70), (8, 70), (9, 70)]


def test_disable_false_keeps_the_health_check_of_the_image(load: Load) -> None:
    web = only(load("services: {web: {image: x, healthcheck: {disable: false}}}"))
    assert not web.task.containers[0].HasField("health_check")
