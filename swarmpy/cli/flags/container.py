"""What the flags of containers make of a container's spec.

The flags that say how a container runs, called as Docker calls them.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import Texts, many, merge, none, one_of
from swarmpy.cli.flags.files import (
    FROM,
    SHOWN,
    config_reference,
    environment_source,
    secret_reference,
)
from swarmpy.cli.flags.mounts import mount
from swarmpy.cli.flags.parse import duration_s, gpus, pairs, ulimit, variables, words
from swarmpy.cli.flags.probes import hook, probe
from swarmpy.pb.specs_pb2 import ContainerSpec, EnvironmentSource
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_IF_NOT_PRESENT, PULL_POLICY_NEVER


@dataclass(frozen=True)  # without slots: of two classes with slots none can be made
class ContainerFlags:
    """What is left out stays as it is; what is listed is added, or replaces its namesake."""

    env: Annotated[
        Texts, many("KEY[=VALUE]", "Environment; without a value, yours.", "--env", "-e")
    ] = none()
    env_file: Annotated[Texts, many("PATH", "Environment: a NAME=value in each line.")] = none()
    env_from: Annotated[Texts, many(FROM, "Environment out of a config or secret.")] = none()
    container_label: Annotated[
        Texts, many("KEY=VALUE", "Of its containers; load balancers select tasks by these.")
    ] = none()
    mount: Annotated[Texts, many("SOURCE:TARGET[:ro]", "Volume or path.")] = none()
    config: Annotated[Texts, many(SHOWN, "Config as a file, or as a directory of keys.")] = none()
    secret: Annotated[Texts, many(SHOWN, "Secret, likewise.")] = none()
    entrypoint: Annotated[
        str, typer.Option(metavar="COMMAND", help="Instead of the image's.", show_default=False)
    ] = ""
    user: Annotated[str, typer.Option("--user", "-u", metavar="NAME|UID[:GROUP|GID]")] = ""
    group: Annotated[Texts, many("NAME|GID", "Another group of its user.")] = none()
    workdir: Annotated[str, typer.Option("--workdir", "-w", metavar="PATH")] = ""
    hostname: Annotated[str, typer.Option(metavar="NAME")] = ""
    init: Annotated[
        bool | None, typer.Option(help="Let a small init pass signals on and reap processes.")
    ] = None
    read_only: Annotated[bool | None, typer.Option(help="Its root file system.")] = None
    tty: Annotated[bool | None, typer.Option("--tty/--no-tty", "-t")] = None
    stop_signal: Annotated[str, typer.Option(metavar="SIGNAL")] = ""
    stop_grace_period: Annotated[
        str, typer.Option(metavar="DURATION", help="From the stop signal until it is killed.")
    ] = ""
    cap_add: Annotated[Texts, many("NAME", "Capability that it gets.", "--cap-add")] = none()
    cap_drop: Annotated[Texts, many("NAME", "Capability that it loses.", "--cap-drop")] = none()
    sysctl: Annotated[Texts, many("KEY=VALUE", "Kernel parameter.")] = none()
    ulimit: Annotated[Texts, many("NAME=SOFT[:HARD]", "Resource limit of processes.")] = none()
    oom_score_adj: Annotated[
        int | None, typer.Option(min=-1000, max=1000, help="The highest is killed first.")
    ] = None
    host: Annotated[Texts, many("NAME:ADDRESS", "Line of /etc/hosts.")] = none()
    dns: Annotated[Texts, many("ADDRESS", "Server for names that the swarm lacks.")] = none()
    dns_search: Annotated[Texts, many("DOMAIN", "Tried after short names.")] = none()
    dns_option: Annotated[Texts, many("OPTION", "Of the resolver.")] = none()
    device: Annotated[Texts, many("PATH[:PATH_INSIDE[:rwm]]", "Device of the node.")] = none()
    gpus: Annotated[str, typer.Option(metavar="all|N", help="GPUs, by the engine's driver.")] = ""
    log_driver: Annotated[str, typer.Option(metavar="NAME", help="Of the engine.")] = ""
    log_opt: Annotated[Texts, many("KEY=VALUE", "Option of the log driver.")] = none()
    pull: Annotated[
        str, typer.Option(metavar="missing|always|never", help="When to ask an image's registry.")
    ] = ""
    health_cmd: Annotated[str, typer.Option(metavar="COMMAND", help="Run by the shell.")] = ""
    health_interval: Annotated[str, typer.Option(metavar="DURATION")] = ""
    health_timeout: Annotated[str, typer.Option(metavar="DURATION")] = ""
    health_retries: Annotated[int | None, typer.Option(min=1)] = None
    health_start_period: Annotated[
        str, typer.Option(metavar="DURATION", help="Failures before this is over do not count.")
    ] = ""
    health_start_interval: Annotated[
        str, typer.Option(metavar="DURATION", help="Between checks until then.")
    ] = ""
    no_healthcheck: Annotated[
        bool, typer.Option("--no-healthcheck", help="Not even the image's own.")
    ] = False
    startup_probe: Annotated[
        str, typer.Option(metavar="PROBE", help="http:8080/up, tcp:80, grpc:90 or exec:COMMAND.")
    ] = ""
    readiness_probe: Annotated[
        str, typer.Option(metavar="PROBE", help="Likewise; period=2s,timeout=1s,... before it.")
    ] = ""
    liveness_probe: Annotated[str, typer.Option(metavar="PROBE", help="Likewise.")] = ""
    post_start: Annotated[
        str, typer.Option(metavar="HOOK", help="Run after the start: exec:COMMAND or http:80/x.")
    ] = ""
    pre_stop: Annotated[
        str, typer.Option(metavar="HOOK", help="Run before the stop signal, within the grace.")
    ] = ""


PULL_POLICIES = {
    "missing": PULL_POLICY_IF_NOT_PRESENT,
    "always": PULL_POLICY_ALWAYS,
    "never": PULL_POLICY_NEVER,
}


def apply_to_container(container: ContainerSpec, flags: ContainerFlags) -> None:
    """Change `container` as the flags say. Raises typer.BadParameter."""
    container.environment.update(variables(flags.env, flags.env_file))
    container.labels.update(pairs(flags.container_label))
    if flags.entrypoint:
        container.command[:] = words(flags.entrypoint)
    _apply_files(container, flags)
    _apply_process(container, flags)
    _apply_host(container, flags)
    _apply_devices(container, flags)
    container.log_driver = flags.log_driver or container.log_driver
    container.log_options.update(pairs(flags.log_opt))
    if flags.pull:
        container.pull_policy = one_of(PULL_POLICIES, flags.pull, "--pull")
    _apply_health(container, flags)
    _apply_care(container, flags)


def _apply_files(container: ContainerSpec, flags: ContainerFlags) -> None:
    merge(container.mounts, [mount(one) for one in flags.mount], lambda m: m.target)
    merge(container.configs, [config_reference(one) for one in flags.config], lambda f: f.target)
    merge(container.secrets, [secret_reference(one) for one in flags.secret], lambda f: f.target)
    sources = [environment_source(one) for one in flags.env_from]
    merge(container.environment_from, sources, _same_source)


def _same_source(source: EnvironmentSource) -> tuple[str, str, str]:
    return source.variable, source.config.name, source.secret.name


def _apply_process(container: ContainerSpec, flags: ContainerFlags) -> None:
    container.user = flags.user or container.user
    container.working_dir = flags.workdir or container.working_dir
    container.hostname = flags.hostname or container.hostname
    container.stop_signal = flags.stop_signal or container.stop_signal
    if flags.stop_grace_period:
        container.stop_grace_s = duration_s(flags.stop_grace_period)
    for field in ("init", "read_only", "tty"):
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
    merge(host.ulimits, [ulimit(one) for one in flags.ulimit], lambda limit: limit.name)
    if flags.oom_score_adj is not None:
        host.oom_score = flags.oom_score_adj
    merge(container.extra_hosts, flags.host, str)
    merge(container.dns.servers, flags.dns, str)
    merge(container.dns.search, flags.dns_search, str)
    merge(container.dns.options, flags.dns_option, str)


def _apply_devices(container: ContainerSpec, flags: ContainerFlags) -> None:
    merge(container.devices, flags.device, str)
    if flags.gpus:
        del container.device_requests[:]
        container.device_requests.append(gpus(flags.gpus))


def _apply_health(container: ContainerSpec, flags: ContainerFlags) -> None:
    check = container.health_check
    if flags.health_cmd or flags.no_healthcheck:
        check.test[:] = ["CMD-SHELL", flags.health_cmd] if flags.health_cmd else ["NONE"]
    for field in ("interval", "timeout", "start_period", "start_interval"):
        if text := getattr(flags, f"health_{field}"):
            setattr(check, f"{field}_s", duration_s(text))
    if flags.health_retries is not None:
        check.retries = flags.health_retries


def _apply_care(container: ContainerSpec, flags: ContainerFlags) -> None:
    for field in ("startup_probe", "readiness_probe", "liveness_probe"):
        if text := getattr(flags, field):
            getattr(container, field).CopyFrom(probe(text))
    for field in ("post_start", "pre_stop"):
        if text := getattr(flags, field):
            getattr(container, field).CopyFrom(hook(text))
