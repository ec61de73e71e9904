"""The flags that say how a container runs, called as Docker calls them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.files import FROM, SHOWN
from swarmpy.cli.flags.flags import Texts, many, none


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
