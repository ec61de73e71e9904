"""Writes a scenario's files as text. Every service runs app.sh, which its variables control."""

from pathlib import Path

import yaml

from tests.operator_sim.scenario import (
    CODE_PATH,
    CRASH_AFTER_S,
    PREFIX,
    PRIVATE_RANGES,
    READY_PATH,
    SECRET,
    SEEDED_PATH,
    SHARED_VOLUME,
    STACK,
    VARIABLE,
    File,
    Mount,
    Service,
    Volume,
    is_volume,
)

APP = Path(__file__).with_name("app.sh").read_text()
PROJECT_FILES = {"app.sh": APP, f"{SEEDED_PATH}/app.ini": "a=1\n", "./site/index.html": "ok\n"}
PROJECT_FILES[f"{CODE_PATH}/version"] = "0\n"
START_INTERVAL_S = 1
"""The first health check that can pass comes this long after a server has begun to listen."""
SHORT_CHECK = {"start_period": "12s", "interval": "5s", "timeout": "3s"}
MISSING_PROGRAM = "curl"
HANG = "kill -STOP $(cat /tmp/server.pid)"
"""Run in a container, it makes the server of app.sh hang."""
FLAW_VARIABLES = {
    "dependency": {"NEEDS": "/ready/flag"},
    "errors": {"STATUS": 500},
    "never-healthy": {"FAILS_CHECK": 1},
}
STANDBY_EVERY_S = 10
FAILOVER_AFTER_S = 20
HEADER = """\
x-app: &app {image: busybox, init: true, command: [sh, /app.sh], configs: [app.sh]}
configs: {app.sh: {file: app.sh}}
services:
"""
WORKLOAD = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: cache}
spec:
  selector: {matchLabels: {app: cache}}
  template:
    metadata: {labels: {app: cache}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: cache, image: busybox, imagePullPolicy: Never, command: [sleep, 1d]}]
"""


def compose_text(file: File, *, is_spread: bool = False) -> str:
    migrations = [one.name for one in file.active if one.role == "migration"]
    settings = _given(colocate=False if is_spread else None, backup=file.has_backup or None)
    if any(one.name == SHARED_VOLUME for one in file.declared):
        settings["share_paths_with"] = [STACK]
    text = f"x-swarmpy: {_inline(settings)}\n" * bool(settings) + HEADER
    for service in file.services:
        text += f"  {service.name}:\n    <<: *app\n"
        for key, value in _service(service, migrations).items():
            text += f"    {key}: {_inline(value)}\n" if value else ""
    if any(one.has_secret for one in file.services):
        text += f"secrets: {{{SECRET}: {{external: true}}}}\n"
    if file.declared:
        text += "volumes:\n"
        text += "".join(f"  {one.name}: {_inline(_volume(one))}\n" for one in file.declared)
    return text


def edited_files(file: File) -> dict[str, str]:
    """Return the project's files that change with its Compose file."""
    return {f"{CODE_PATH}/version": f"{x.version}\n" for x in file.services if x.mounts_code}


def _service(service: Service, migrations: list[str]) -> dict:
    is_server = service.role == "server"
    mounts = [_mount(mount) for mount in service.mounts]
    if service.flaw == "missing-bind":
        required = {"read_only": True, "bind": {"create_host_path": False}}
        mounts.append(
            {"type": "bind", "source": "./confg.yml", "target": "/etc/app.yml", **required}
        )
    if service.flaw == "dependency":
        mounts.append(f"{READY_PATH}:/ready:ro")
    awaited = {name: {"condition": "service_completed_successfully"} for name in migrations}
    if service.awaits:
        awaited[service.awaits] = {"condition": "service_healthy"}
    stored = {VARIABLE: f"${{{VARIABLE}:-none}}"} if service.has_variable else {}
    return {
        "image": f"busybox:{service.image_tag}" if service.image_tag else None,
        "restart": "always" if is_server else None,
        "environment": _environment(service) | stored,
        "volumes": mounts,
        "secrets": [SECRET] if service.has_secret else None,
        "ports": [_port(service)] if service.published else None,
        "healthcheck": _health_check(service) if service.has_health_check else None,
        "depends_on": awaited if is_server else None,
        "profiles": [service.profile] if service.profile else None,
        "mem_reservation": "640g" if service.flaw == "too-big" else None,
        "deploy": _deploy(service),
        "x-cron": _cron(service) if service.role == "cron" else None,
        "x-swarmpy": {"ingress": _route(service)} if service.host else None,
    } | ({"restart": "no"} if service.role == "migration" else {})


def _cron(service: Service) -> str | dict:
    schedule = "* * * * *"
    return {"schedule": schedule, "concurrency": "forbid"} if service.forbids_overlap else schedule


def _route(service: Service) -> dict:
    return _given(
        host=service.host,
        path=service.path,
        port=service.target_port,
        strip_prefix=PREFIX if service.strips_prefix else None,
        allow=list(PRIVATE_RANGES) if service.is_restricted else None,
    )


def _environment(service: Service) -> dict:
    variables = {} if service.mounts_code else {"VERSION": service.version}
    if service.role != "server":
        variables["EXIT_AFTER_S"] = service.start_s
    elif service.start_s:
        variables["START_S"] = service.start_s
    if service.flaw in CRASH_AFTER_S:
        variables |= {"EXIT_AFTER_S": CRASH_AFTER_S[service.flaw], "EXIT_CODE": 1}
    variables |= FLAW_VARIABLES.get(service.flaw, {})
    if not service.listens:
        variables["NO_PORT"] = 1
    if service.only_reads:
        variables["ONLY_READS"] = 1
    if service.strips_prefix:
        variables["NO_PREFIX"] = 1
    if service.needs:
        variables["DEPENDS"] = service.needs
    if service.stop_s:
        variables["STOP_S"] = service.stop_s
    if service.port != 80:
        variables["PORT"] = service.port
    return variables


def _mount(mount: Mount) -> str | dict:
    if mount.read_only and is_volume(mount.source):
        return {"type": "volume", "source": mount.source, "target": mount.target, "read_only": True}
    return ":".join(filter(None, (mount.source, mount.target, "ro" if mount.read_only else "")))


def _port(service: Service) -> str | dict:
    if service.is_host_port:
        return {"published": service.published, "target": service.target_port, "mode": "host"}
    return f"{service.published}:{service.target_port}"


def _health_check(service: Service) -> dict:
    program = [MISSING_PROGRAM, "-f"] if service.flaw == "wrong-check" else ["wget", "-qO-"]
    test = ["CMD", *program, f"http://127.0.0.1:{service.port}/health"]
    schedule = SHORT_CHECK if service.has_short_check else {"start_period": "1m"}
    return {"test": test, **schedule, "start_interval": f"{START_INTERVAL_S}s"}


def _deploy(service: Service) -> dict:
    return _given(
        replicas=service.replicas if service.replicas != 1 else None,
        update_config=_given(order=service.order, failure_action=service.failure_action),
        placement=service.node and {"constraints": [f"node.hostname == {service.node}"]},
    )


def _volume(volume: Volume) -> dict:
    if volume.name == SHARED_VOLUME:
        return {"external": True}
    command = ["echo", "rows"] if volume.is_dumped else None
    standby = {"every": f"{STANDBY_EVERY_S}s"}
    if volume.standby == "auto":
        standby |= {"failover": "auto", "failover_after": f"{FAILOVER_AFTER_S}s"}
    extension = _given(
        scope="pinned" if volume.is_pinned else None,
        backup=_given(keep={"last": volume.keep}, command=command) if volume.keep else None,
        standby=standby if volume.standby else None,
    )
    options = {"type": "none", "o": "bind", "device": volume.device} if volume.device else None
    return _given(driver_opts=options, **{"x-swarmpy": extension})


def _given(**values) -> dict:
    return {key: value for key, value in values.items() if value not in (None, "", {})}


def _inline(value) -> str:
    text = yaml.safe_dump(value, default_flow_style=True, sort_keys=False, width=1000)
    return text.removesuffix("...\n").strip()
