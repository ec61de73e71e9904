"""Container flags, named as in Docker, and how they are applied to a container spec."""

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import StringList, drop, empty_list, merge, parse_choice, repeatable
from swarmpy.cli.flags.files import (
    ENV_FROM_SYNTAX,
    FILE_REFERENCE_SYNTAX,
    config_reference,
    environment_source,
    secret_reference,
)
from swarmpy.cli.flags.mounts import apply_mount
from swarmpy.cli.flags.parse import (
    duration_s,
    gpus,
    labels,
    pairs,
    split_command,
    ulimit,
    variables,
)
from swarmpy.cli.flags.probes import hook, probe
from swarmpy.core.container.devices import CDI, CDI_NAME, cdi_requests
from swarmpy.pb.specs_pb2 import ContainerSpec, EnvironmentSource
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_IF_NOT_PRESENT, PULL_POLICY_NEVER


@dataclass(frozen=True)  # No slots: a class cannot inherit from two classes that have them.
class ContainerFlags:
    """Omitted flags change nothing. Repeatable flags add entries, or replace them by key."""

    env: Annotated[
        StringList,
        repeatable(
            "KEY[=VALUE]",
            "Set an environment variable. Without a value, it is taken from your environment.",
            "--env",
            "-e",
        ),
    ] = empty_list()
    env_file: Annotated[
        StringList,
        repeatable("PATH", "Read environment variables from a file of NAME=value lines."),
    ] = empty_list()
    env_from: Annotated[
        StringList,
        repeatable(ENV_FROM_SYNTAX, "Set environment variables from a config or secret."),
    ] = empty_list()
    container_label: Annotated[
        StringList,
        repeatable(
            "KEY=VALUE", "Set a container label. Load balancers select tasks by these labels."
        ),
    ] = empty_list()
    mount: Annotated[
        StringList,
        repeatable(
            "SOURCE:TARGET[:ro]",
            "Mount a volume or a host path. The long form is type=,source=,target= with options "
            "such as data=local|shared|disposable|files and tmpfs-opt=exec.",
        ),
    ] = empty_list()
    config: Annotated[
        StringList,
        repeatable(FILE_REFERENCE_SYNTAX, "Mount a config as a file, or its keys as a directory."),
    ] = empty_list()
    secret: Annotated[
        StringList,
        repeatable(FILE_REFERENCE_SYNTAX, "Mount a secret as a file, or its keys as a directory."),
    ] = empty_list()
    entrypoint: Annotated[
        str | None,
        typer.Option(
            metavar="COMMAND",
            help="Override the image's ENTRYPOINT; an empty value clears it.",
            show_default=False,
        ),
    ] = None
    user: Annotated[
        str | None,
        typer.Option(
            "--user",
            "-u",
            metavar="NAME|UID[:GROUP|GID]",
            help="User, and optionally group, to run as.",
        ),
    ] = None
    group: Annotated[StringList, repeatable("NAME|GID", "Add a supplementary user group.")] = (
        empty_list()
    )
    workdir: Annotated[
        str | None,
        typer.Option(
            "--workdir", "-w", metavar="PATH", help="Working directory inside the container."
        ),
    ] = None
    hostname: Annotated[str | None, typer.Option(metavar="NAME", help="Container hostname.")] = None
    init: Annotated[
        bool | None,
        typer.Option(help="Run an init process that forwards signals and reaps processes."),
    ] = None
    read_only: Annotated[
        bool | None, typer.Option(help="Mount the container's root filesystem read-only.")
    ] = None
    tty: Annotated[
        bool | None, typer.Option("--tty/--no-tty", "-t", help="Allocate a pseudo-TTY.")
    ] = None
    stop_signal: Annotated[
        str | None, typer.Option(metavar="SIGNAL", help="Signal to stop the container.")
    ] = None
    stop_grace_period: Annotated[
        str,
        typer.Option(
            metavar="DURATION",
            help="Time to wait after the stop signal before killing the container.",
        ),
    ] = ""
    cap_add: Annotated[StringList, repeatable("NAME", "Add a Linux capability.", "--cap-add")] = (
        empty_list()
    )
    cap_drop: Annotated[
        StringList, repeatable("NAME", "Drop a Linux capability.", "--cap-drop")
    ] = empty_list()
    sysctl: Annotated[StringList, repeatable("KEY=VALUE", "Set a kernel parameter.")] = empty_list()
    ulimit: Annotated[StringList, repeatable("NAME=SOFT[:HARD]", "Set a ulimit.")] = empty_list()
    oom_score_adj: Annotated[
        int | None,
        typer.Option(
            min=-1000,
            max=1000,
            help="OOM score adjustment; the process with the highest score is killed first.",
        ),
    ] = None
    host: Annotated[
        StringList, repeatable("NAME:ADDRESS", "Add a host-to-IP mapping to /etc/hosts.")
    ] = empty_list()
    dns: Annotated[
        StringList, repeatable("ADDRESS", "Add a DNS server for names outside the swarm.")
    ] = empty_list()
    dns_search: Annotated[StringList, repeatable("DOMAIN", "Add a DNS search domain.")] = (
        empty_list()
    )
    dns_option: Annotated[StringList, repeatable("OPTION", "Add a DNS resolver option.")] = (
        empty_list()
    )
    device: Annotated[
        StringList,
        repeatable("PATH[:PATH_INSIDE[:rwm]]", "Add a host device, by path or by CDI name."),
    ] = empty_list()
    gpus: Annotated[
        str,
        typer.Option(
            metavar="all|N", help="GPUs to add to the container, through the engine's GPU driver."
        ),
    ] = ""
    log_driver: Annotated[
        str | None, typer.Option(metavar="NAME", help="Logging driver of the container engine.")
    ] = None
    log_opt: Annotated[StringList, repeatable("KEY=VALUE", "Set a logging driver option.")] = (
        empty_list()
    )
    pull: Annotated[
        str, typer.Option(metavar="missing|always|never", help="Image pull policy.")
    ] = ""
    health_cmd: Annotated[
        str | None, typer.Option(metavar="COMMAND", help="Shell command to run to check health.")
    ] = None
    health_interval: Annotated[
        str, typer.Option(metavar="DURATION", help="Time between health checks.")
    ] = ""
    health_timeout: Annotated[
        str, typer.Option(metavar="DURATION", help="Maximum time for one health check.")
    ] = ""
    health_retries: Annotated[
        int | None, typer.Option(min=0, help="Consecutive failures needed to report unhealthy.")
    ] = None
    health_start_period: Annotated[
        str,
        typer.Option(
            metavar="DURATION",
            help="Start period during which failed health checks are not counted.",
        ),
    ] = ""
    health_start_interval: Annotated[
        str,
        typer.Option(
            metavar="DURATION", help="Time between health checks during the start period."
        ),
    ] = ""
    no_healthcheck: Annotated[
        bool | None,
        typer.Option(
            "--no-healthcheck/--healthcheck",
            help="Disable health checks, including the image's HEALTHCHECK.",
        ),
    ] = None
    startup_probe: Annotated[
        str,
        typer.Option(
            metavar="PROBE",
            help="Startup probe: http:8080/up, tcp:80, grpc:90 or exec:COMMAND, optionally "
            "preceded by settings such as period=2s,timeout=1s.",
        ),
    ] = ""
    readiness_probe: Annotated[
        str,
        typer.Option(metavar="PROBE", help="Readiness probe, in the format of --startup-probe."),
    ] = ""
    liveness_probe: Annotated[
        str, typer.Option(metavar="PROBE", help="Liveness probe, in the format of --startup-probe.")
    ] = ""
    post_start: Annotated[
        str,
        typer.Option(
            metavar="HOOK",
            help="Hook to run after the container starts: exec:COMMAND or http:PORT/PATH.",
        ),
    ] = ""
    pre_stop: Annotated[
        str,
        typer.Option(
            metavar="HOOK", help="Hook to run before the stop signal, within the stop grace period."
        ),
    ] = ""


PULL_POLICIES = {
    "missing": PULL_POLICY_IF_NOT_PRESENT,
    "always": PULL_POLICY_ALWAYS,
    "never": PULL_POLICY_NEVER,
}


def apply_to_container(container: ContainerSpec, flags: ContainerFlags) -> None:
    """Apply the flags to `container`. Raises typer.BadParameter."""
    container.environment.update(variables(flags.env, flags.env_file))
    container.labels.update(labels(flags.container_label))
    if flags.entrypoint is not None:
        container.command[:] = split_command(flags.entrypoint)
        container.no_entrypoint = not container.command
    _apply_files(container, flags)
    _apply_process(container, flags)
    _apply_host(container, flags)
    _apply_devices(container, flags)
    if flags.log_driver is not None and flags.log_driver != container.log_driver:
        container.log_driver = flags.log_driver
        container.log_options.clear()  # they belong to the previous driver
    container.log_options.update(pairs(flags.log_opt))
    if flags.pull:
        container.pull_policy = parse_choice(PULL_POLICIES, flags.pull, "--pull")
    _apply_health(container, flags)
    _apply_probes_and_hooks(container, flags)


def _apply_files(container: ContainerSpec, flags: ContainerFlags) -> None:
    for text in flags.mount:
        apply_mount(container, text)
    merge(container.configs, [config_reference(text) for text in flags.config], lambda f: f.target)
    merge(container.secrets, [secret_reference(text) for text in flags.secret], lambda f: f.target)
    sources = [environment_source(text) for text in flags.env_from]
    merge(container.environment_from, sources, _source_key)


def _source_key(source: EnvironmentSource) -> tuple[str, str, str]:
    return source.variable, source.config.name, source.secret.name


def _apply_process(container: ContainerSpec, flags: ContainerFlags) -> None:
    if flags.workdir is not None:
        container.working_dir = flags.workdir
    if flags.stop_grace_period:
        container.stop_grace_s = duration_s(flags.stop_grace_period)
        container.no_stop_grace = not container.stop_grace_s
    for field in ("user", "hostname", "stop_signal", "init", "read_only", "tty"):
        if (value := getattr(flags, field)) is not None:
            setattr(container, field, value)
    for given, other in (("cap_add", "cap_drop"), ("cap_drop", "cap_add")):
        for name in getattr(flags, given):
            merge(getattr(container, given), [name], str)
            if name in getattr(container, other):
                getattr(container, other).remove(name)


def _apply_host(container: ContainerSpec, flags: ContainerFlags) -> None:
    host = container.host
    merge(host.groups, flags.group, str)
    host.sysctls.update(pairs(flags.sysctl))
    merge(host.ulimits, [ulimit(text) for text in flags.ulimit], lambda limit: limit.name)
    if flags.oom_score_adj is not None:
        host.oom_score = flags.oom_score_adj
    merge(container.extra_hosts, [text.replace("=", ":", 1) for text in flags.host], str)
    merge(container.dns.servers, flags.dns, str)
    merge(container.dns.search, flags.dns_search, str)
    merge(container.dns.options, flags.dns_option, str)


def _apply_devices(container: ContainerSpec, flags: ContainerFlags) -> None:
    merge(container.devices, (text for text in flags.device if not CDI_NAME.match(text)), str)
    if flags.gpus:
        drop(container.device_requests, [True], lambda request: CDI not in request.capabilities)
        container.device_requests.append(gpus(flags.gpus))
    named = {name for one in container.device_requests for name in one.device_ids}
    container.device_requests.extend(cdi_requests(one for one in flags.device if one not in named))


def _apply_health(container: ContainerSpec, flags: ContainerFlags) -> None:
    check = container.health_check
    durations = ("interval", "timeout", "start_period", "start_interval")
    has_settings = any(
        getattr(flags, f"health_{field}") for field in ("cmd", "retries", *durations)
    )
    if flags.no_healthcheck:
        if has_settings:
            raise typer.BadParameter(
                "--no-healthcheck conflicts with --health-*; remove one of them"
            )
        check.test[:] = ["NONE"]
    elif flags.health_cmd:
        check.test[:] = ["CMD-SHELL", flags.health_cmd]
    elif check.test and (
        flags.health_cmd is not None
        or (check.test[0] == "NONE" and (has_settings or flags.no_healthcheck is False))
    ):
        del check.test[:]  # the image's HEALTHCHECK applies again
    for field in durations:
        if text := getattr(flags, f"health_{field}"):
            setattr(check, f"{field}_s", duration_s(text))
    if flags.health_retries is not None:
        check.retries = flags.health_retries
    if not check.ListFields():
        container.ClearField("health_check")  # the managers reject an empty one


def _apply_probes_and_hooks(container: ContainerSpec, flags: ContainerFlags) -> None:
    for field in ("startup_probe", "readiness_probe", "liveness_probe"):
        if text := getattr(flags, field):
            getattr(container, field).CopyFrom(probe(text))
    for field in ("post_start", "pre_stop"):
        if text := getattr(flags, field):
            getattr(container, field).CopyFrom(hook(text))
