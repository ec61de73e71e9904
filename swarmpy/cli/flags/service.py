"""The flags that say what a service shall be, or each run of a cron job, as Docker calls them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import Texts, WaitFlags, many, none
from swarmpy.cli.flags.container import ContainerFlags

PUBLISHED = "[[ADDRESS:]PUBLISHED:]TARGET[/udp|/sctp][@host|@routed]"


@dataclass(frozen=True)
class SpecFlags(ContainerFlags):
    """How many containers, where, and what becomes of them."""

    label: Annotated[Texts, many("KEY=VALUE", "Label of the service.", "--label", "-l")] = none()
    publish: Annotated[Texts, many(PUBLISHED, "Port.", "--publish", "-p")] = none()
    network: Annotated[Texts, many("NAME[:ALIAS]", "Network.")] = none()
    endpoint_mode: Annotated[
        str, typer.Option(metavar="vip|dnsrr", help="The name means one address, or each task's.")
    ] = ""
    constraint: Annotated[Texts, many("EXPR", "node.labels.disk==ssd or alike.")] = none()
    placement_pref: Annotated[
        Texts, many("spread=LABEL", "Spread over the values of node.labels.X.")
    ] = none()
    toleration: Annotated[
        Texts, many("KEY[=VALUE][:EFFECT]", "Taint of nodes that it puts up with.")
    ] = none()
    depends_on: Annotated[
        Texts,
        many("SERVICE[:started|healthy|completed]", "What its first tasks wait for."),
    ] = none()
    replicas_max_per_node: Annotated[int | None, typer.Option(min=0, help="0: any number.")] = None
    replicas: Annotated[
        int | None, typer.Option(min=0, help="How many; of a job, how many completions.")
    ] = None
    parallel: Annotated[
        bool | None,
        typer.Option("--parallel/--ordered", help="Stateful: start and stop slots all at once."),
    ] = None
    partition: Annotated[
        int | None, typer.Option(min=0, help="Stateful: updates reach ordinals from here on.")
    ] = None
    first_ordinal: Annotated[
        int | None, typer.Option(min=0, help="Stateful: the number of the first task.")
    ] = None
    max_concurrent: Annotated[
        int | None, typer.Option(min=0, help="Tasks of a job at a time; 0: all.")
    ] = None
    backoff_limit: Annotated[
        int | None, typer.Option(min=0, help="Failed tasks that a job may have. Default: 6.")
    ] = None
    active_deadline: Annotated[
        str, typer.Option(metavar="DURATION", help="A job that runs longer has failed.")
    ] = ""
    ttl_after_finish: Annotated[
        str, typer.Option(metavar="DURATION", help="A job is removed so long after its end.")
    ] = ""
    reserve_cpu: Annotated[str, typer.Option(metavar="CORES")] = ""
    reserve_memory: Annotated[str, typer.Option(metavar="SIZE")] = ""
    reserve_disk: Annotated[
        str, typer.Option(metavar="SIZE", help="Of where the engine keeps its data.")
    ] = ""
    generic_resource: Annotated[
        Texts, many("KIND=NUMBER", "Reserved of what nodes have: gpu=1.")
    ] = none()
    limit_cpu: Annotated[str, typer.Option(metavar="CORES")] = ""
    limit_memory: Annotated[str, typer.Option(metavar="SIZE")] = ""
    memory_swap: Annotated[
        str, typer.Option(metavar="SIZE|-1", help="Beyond the limit of memory; -1: any amount.")
    ] = ""
    memory_swappiness: Annotated[
        int | None, typer.Option(min=0, max=100, help="How readily memory is swapped out.")
    ] = None
    limit_pids: Annotated[int | None, typer.Option(min=0, help="Processes; 0: any number.")] = None
    container_restart: Annotated[
        str, typer.Option(metavar="always|on-failure|never", help="In place, not by a new task.")
    ] = ""
    restart_condition: Annotated[str, typer.Option(metavar="any|on-failure|none")] = ""
    restart_delay: Annotated[str, typer.Option(metavar="DURATION")] = ""
    restart_max_attempts: Annotated[int | None, typer.Option(min=0, help="0: without end.")] = None
    restart_window: Annotated[
        str, typer.Option(metavar="DURATION", help="Attempts before it are forgotten.")
    ] = ""
    update_parallelism: Annotated[int | None, typer.Option(min=0, help="0: all at once.")] = None
    update_delay: Annotated[str, typer.Option(metavar="DURATION")] = ""
    update_monitor: Annotated[
        str, typer.Option(metavar="DURATION", help="So long a new task must stay up.")
    ] = ""
    update_failure_action: Annotated[str, typer.Option(metavar="pause|continue|rollback")] = ""
    update_max_failure_ratio: Annotated[
        str, typer.Option(metavar="N%", help="Of tasks that may fail before that.")
    ] = ""
    update_order: Annotated[str, typer.Option(metavar="stop-first|start-first")] = ""
    update_max_surge: Annotated[
        str, typer.Option(metavar="N|N%", help="Tasks beyond the size while an update goes on.")
    ] = ""
    update_max_unavailable: Annotated[
        str, typer.Option(metavar="N|N%", help="Tasks that may be missing meanwhile.")
    ] = ""
    update_progress_deadline: Annotated[
        str, typer.Option(metavar="DURATION", help="By then a new task must run.")
    ] = ""
    rollback_parallelism: Annotated[int | None, typer.Option(min=0, help="0: all at once.")] = None
    rollback_delay: Annotated[str, typer.Option(metavar="DURATION")] = ""
    rollback_monitor: Annotated[str, typer.Option(metavar="DURATION")] = ""
    rollback_failure_action: Annotated[str, typer.Option(metavar="pause|continue")] = ""
    rollback_max_failure_ratio: Annotated[str, typer.Option(metavar="N%")] = ""
    rollback_order: Annotated[str, typer.Option(metavar="stop-first|start-first")] = ""
    autoscale_min: Annotated[
        int | None, typer.Option(min=1, help="Least replicas of a service that scales itself.")
    ] = None
    autoscale_max: Annotated[int | None, typer.Option(min=1, help="Most of them.")] = None
    autoscale_cpu: Annotated[
        str, typer.Option(metavar="N%", help="Use of what is reserved that it aims at.")
    ] = ""
    autoscale_memory: Annotated[str, typer.Option(metavar="N%", help="Likewise.")] = ""
    autoscale_tolerance: Annotated[
        str, typer.Option(metavar="N%", help="So far from its aim it stays. Default: 10%.")
    ] = ""
    autoscale_down_window: Annotated[
        str, typer.Option(metavar="DURATION", help="So long fewer must do. Default: 5m.")
    ] = ""
    autoscale_up_window: Annotated[
        str, typer.Option(metavar="DURATION", help="So long more must be needed. Default: 0.")
    ] = ""
    priority: Annotated[
        int | None, typer.Option(help="Tasks of a higher one are placed first, and find room.")
    ] = None
    disruption_max_unavailable: Annotated[
        str, typer.Option(metavar="N|N%", help="Tasks that a drain may take away at once.")
    ] = ""
    disruption_min_available: Annotated[
        str, typer.Option(metavar="N|N%", help="Tasks that it must leave.")
    ] = ""
    revisions_kept: Annotated[
        int | None, typer.Option(min=0, help="Past ones, to return to. Default: 10.")
    ] = None
    no_resolve_image: Annotated[
        bool | None,
        typer.Option(
            "--no-resolve-image/--resolve-image", help="A tag means what it does at each start."
        ),
    ] = None
    with_registry_auth: Annotated[
        bool,
        typer.Option(
            "--with-registry-auth", help="Needs no saying: nodes use what `registry login` keeps."
        ),
    ] = False


@dataclass(frozen=True, slots=True)
class ServiceFlags(SpecFlags, WaitFlags):
    """What a service shall be, and whether to wait until it is."""


@dataclass(frozen=True)
class ChangeFlags(SpecFlags):
    """What becomes of a spec that is there, beside what it shall be."""

    image: Annotated[str, typer.Option(help="The new image.", show_default=False)] = ""
    args: Annotated[
        str, typer.Option(metavar="ARGUMENTS", help="Of its command.", show_default=False)
    ] = ""
    env_rm: Annotated[Texts, many("KEY", "Environment to take away.")] = none()
    label_rm: Annotated[Texts, many("KEY", "Label to take away.")] = none()
    container_label_rm: Annotated[Texts, many("KEY", "Likewise, of its containers.")] = none()
    publish_rm: Annotated[Texts, many("TARGET[/udp|/sctp]", "Port to close.")] = none()
    mount_rm: Annotated[Texts, many("TARGET", "Mount to take away.")] = none()
    config_rm: Annotated[Texts, many("NAME", "Config to take away.")] = none()
    secret_rm: Annotated[Texts, many("NAME", "Secret to take away.")] = none()
    network_rm: Annotated[Texts, many("NAME", "Network to leave.")] = none()
    constraint_rm: Annotated[Texts, many("EXPR", "Constraint to drop.")] = none()
    placement_pref_rm: Annotated[Texts, many("spread=LABEL", "Preference to drop.")] = none()
    generic_resource_rm: Annotated[Texts, many("KIND", "Reservation to drop.")] = none()
    group_rm: Annotated[Texts, many("NAME|GID", "Group to leave.")] = none()
    sysctl_rm: Annotated[Texts, many("KEY", "Kernel parameter to leave alone.")] = none()
    ulimit_rm: Annotated[Texts, many("NAME", "Resource limit to drop.")] = none()
    host_rm: Annotated[Texts, many("NAME", "Line of /etc/hosts to drop.")] = none()
    dns_rm: Annotated[Texts, many("ADDRESS", "Name server to drop.")] = none()
    dns_search_rm: Annotated[Texts, many("DOMAIN", "Search domain to drop.")] = none()
    dns_option_rm: Annotated[Texts, many("OPTION", "Option of the resolver to drop.")] = none()
    toleration_rm: Annotated[Texts, many("KEY", "Taint to put up with no more.")] = none()
    depends_on_rm: Annotated[Texts, many("SERVICE", "What to wait for no more.")] = none()


@dataclass(frozen=True, slots=True)
class UpdateFlags(ChangeFlags, WaitFlags):
    """How a service is updated."""

    force: Annotated[
        bool, typer.Option("--force", help="Replace every task, even if nothing changed.")
    ] = False
    rollback: Annotated[
        bool, typer.Option("--rollback", help="Return to what it was before the last update.")
    ] = False
    reason: Annotated[str, typer.Option(help="Remembered in its history.")] = ""
