"""Service flags, named as in Docker. Cron jobs use them to describe each run."""

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy.cli.flags.base import StringList, WaitFlags, empty_list, repeatable
from swarmpy.cli.flags.container import ContainerFlags

PUBLISH_SYNTAX = "[[ADDRESS:]PUBLISHED:]TARGET[/udp|/sctp][@MODE]"


@dataclass(frozen=True)
class SpecFlags(ContainerFlags):
    """Flags that describe a service spec: scale, placement, resources and policies."""

    label: Annotated[
        StringList, repeatable("KEY=VALUE", "Set a service label.", "--label", "-l")
    ] = empty_list()
    publish: Annotated[
        StringList,
        repeatable(
            PUBLISH_SYNTAX, "Publish a port; MODE is host, loopback or routed.", "--publish", "-p"
        ),
    ] = empty_list()
    network: Annotated[StringList, repeatable("NAME[:ALIAS]", "Attach to a network.")] = (
        empty_list()
    )
    endpoint_mode: Annotated[
        str,
        typer.Option(
            metavar="vip|dnsrr",
            help="Endpoint mode: resolve the service name to a virtual IP (vip) or to the "
            "task addresses (dnsrr).",
        ),
    ] = ""
    constraint: Annotated[
        StringList, repeatable("EXPR", "Add a placement constraint (e.g. node.labels.disk==ssd).")
    ] = empty_list()
    placement_pref: Annotated[
        StringList,
        repeatable(
            "spread=LABEL",
            "Spread tasks over the values of a label (e.g. spread=node.labels.zone).",
        ),
    ] = empty_list()
    toleration: Annotated[
        StringList, repeatable("KEY[=VALUE][:EFFECT]", "Tolerate a node taint.")
    ] = empty_list()
    depends_on: Annotated[
        StringList,
        repeatable(
            "SERVICE[:started|healthy|completed]",
            "Start each version only after another service reaches a condition.",
        ),
    ] = empty_list()
    replicas_max_per_node: Annotated[
        int | None, typer.Option(min=0, help="Maximum number of tasks per node; 0 is unlimited.")
    ] = None
    replicas: Annotated[
        int | None, typer.Option(min=0, help="Number of tasks, or of completions for a job.")
    ] = None
    parallel: Annotated[
        bool | None,
        typer.Option(
            "--parallel/--ordered",
            help="Start and stop the tasks of a stateful service in parallel, or in order.",
        ),
    ] = None
    partition: Annotated[
        int | None,
        typer.Option(
            min=0, help="Update only the tasks of a stateful service with this ordinal or higher."
        ),
    ] = None
    first_ordinal: Annotated[
        int | None, typer.Option(min=0, help="Ordinal of the first task of a stateful service.")
    ] = None
    max_concurrent: Annotated[
        int | None,
        typer.Option(min=0, help="Number of job tasks to run concurrently; 0 runs all at once."),
    ] = None
    backoff_limit: Annotated[
        int | None,
        typer.Option(min=0, help="Number of failed tasks that a job tolerates. Default: 6."),
    ] = None
    active_deadline: Annotated[
        str, typer.Option(metavar="DURATION", help="Fail a job that runs longer than this.")
    ] = ""
    ttl_after_finish: Annotated[
        str, typer.Option(metavar="DURATION", help="Remove a job this long after it finishes.")
    ] = ""
    reserve_cpu: Annotated[str, typer.Option(metavar="CORES", help="Reserve CPUs.")] = ""
    reserve_memory: Annotated[str, typer.Option(metavar="SIZE", help="Reserve memory.")] = ""
    reserve_disk: Annotated[
        str,
        typer.Option(metavar="SIZE", help="Reserve disk space on the engine's data filesystem."),
    ] = ""
    generic_resource: Annotated[
        StringList, repeatable("KIND=NUMBER", "Reserve a generic resource (e.g. gpu=1).")
    ] = empty_list()
    limit_cpu: Annotated[str, typer.Option(metavar="CORES", help="Limit CPUs.")] = ""
    limit_memory: Annotated[str, typer.Option(metavar="SIZE", help="Limit memory.")] = ""
    memory_swap: Annotated[
        str,
        typer.Option(
            metavar="SIZE|-1", help="Swap allowed in addition to --limit-memory; -1 is unlimited."
        ),
    ] = ""
    memory_swappiness: Annotated[
        int | None, typer.Option(min=0, max=100, help="Tune the container's memory swappiness.")
    ] = None
    limit_pids: Annotated[
        int | None,
        typer.Option(min=-1, help="Limit the number of processes; 0 or -1 is unlimited."),
    ] = None
    container_restart: Annotated[
        str,
        typer.Option(
            metavar="always|on-failure|never",
            help="Policy for restarting containers in place, without replacing the task.",
        ),
    ] = ""
    restart_condition: Annotated[
        str,
        typer.Option(
            metavar="any|on-failure|none", help="Condition under which a task is restarted."
        ),
    ] = ""
    restart_delay: Annotated[
        str, typer.Option(metavar="DURATION", help="Delay between restart attempts.")
    ] = ""
    restart_max_attempts: Annotated[
        int | None,
        typer.Option(min=0, help="Maximum number of restarts before giving up; 0 is unlimited."),
    ] = None
    restart_window: Annotated[
        str, typer.Option(metavar="DURATION", help="Window in which restart attempts are counted.")
    ] = ""
    update_parallelism: Annotated[
        int | None,
        typer.Option(
            min=0, help="Maximum number of tasks updated simultaneously; 0 updates all at once."
        ),
    ] = None
    update_delay: Annotated[
        str, typer.Option(metavar="DURATION", help="Delay between updates.")
    ] = ""
    update_monitor: Annotated[
        str, typer.Option(metavar="DURATION", help="Time to monitor each updated task for failure.")
    ] = ""
    update_failure_action: Annotated[
        str, typer.Option(metavar="pause|continue|rollback", help="Action on update failure.")
    ] = ""
    update_max_failure_ratio: Annotated[
        str, typer.Option(metavar="N%", help="Failure rate to tolerate during an update.")
    ] = ""
    update_order: Annotated[
        str, typer.Option(metavar="stop-first|start-first", help="Update order.")
    ] = ""
    update_max_surge: Annotated[
        str,
        typer.Option(
            metavar="N|N%", help="Maximum number of tasks above the desired count during an update."
        ),
    ] = ""
    update_max_unavailable: Annotated[
        str,
        typer.Option(metavar="N|N%", help="Maximum number of unavailable tasks during an update."),
    ] = ""
    update_progress_deadline: Annotated[
        str,
        typer.Option(
            metavar="DURATION",
            help="Maximum time for a new task to start running during an update.",
        ),
    ] = ""
    rollback_parallelism: Annotated[
        int | None,
        typer.Option(
            min=0,
            help="Maximum number of tasks rolled back simultaneously; 0 rolls back all at once.",
        ),
    ] = None
    rollback_delay: Annotated[
        str, typer.Option(metavar="DURATION", help="Delay between task rollbacks.")
    ] = ""
    rollback_monitor: Annotated[
        str,
        typer.Option(metavar="DURATION", help="Time to monitor each rolled-back task for failure."),
    ] = ""
    rollback_failure_action: Annotated[
        str, typer.Option(metavar="pause|continue", help="Action on rollback failure.")
    ] = ""
    rollback_max_failure_ratio: Annotated[
        str, typer.Option(metavar="N%", help="Failure rate to tolerate during a rollback.")
    ] = ""
    rollback_order: Annotated[
        str, typer.Option(metavar="stop-first|start-first", help="Rollback order.")
    ] = ""
    autoscale_min: Annotated[
        int | None, typer.Option(min=1, help="Minimum number of replicas when autoscaling.")
    ] = None
    autoscale_max: Annotated[
        int | None, typer.Option(min=1, help="Maximum number of replicas when autoscaling.")
    ] = None
    autoscale_cpu: Annotated[
        str, typer.Option(metavar="N%", help="Target CPU utilization, relative to the reservation.")
    ] = ""
    autoscale_memory: Annotated[
        str,
        typer.Option(metavar="N%", help="Target memory utilization, relative to the reservation."),
    ] = ""
    autoscale_tolerance: Annotated[
        str,
        typer.Option(
            metavar="N%",
            help="Deviation from the target that does not trigger scaling. Default: 10%.",
        ),
    ] = ""
    autoscale_down_window: Annotated[
        str,
        typer.Option(
            metavar="DURATION", help="Stabilization window for scaling down. Default: 5m."
        ),
    ] = ""
    autoscale_up_window: Annotated[
        str,
        typer.Option(metavar="DURATION", help="Stabilization window for scaling up. Default: 0."),
    ] = ""
    priority: Annotated[
        int | None,
        typer.Option(
            help="Scheduling priority. Higher-priority tasks are placed first and can "
            "preempt others."
        ),
    ] = None
    disruption_max_unavailable: Annotated[
        str,
        typer.Option(
            metavar="N|N%", help="Maximum number of tasks that a drain may evict at once."
        ),
    ] = ""
    disruption_min_available: Annotated[
        str,
        typer.Option(
            metavar="N|N%", help="Minimum number of tasks that must stay available during a drain."
        ),
    ] = ""
    revisions_kept: Annotated[
        int | None,
        typer.Option(min=0, help="Number of old revisions to keep for rollback. Default: 10."),
    ] = None
    no_resolve_image: Annotated[
        bool | None,
        typer.Option(
            "--no-resolve-image/--resolve-image",
            help="Do not pin the image to a digest; resolve the tag each time a task starts.",
        ),
    ] = None
    with_registry_auth: Annotated[
        bool,
        typer.Option(
            "--with-registry-auth",
            help="Accepted for Docker compatibility. Nodes always use the credentials from "
            "swarmpy registry login.",
        ),
    ] = False


@dataclass(frozen=True, slots=True)
class ServiceFlags(SpecFlags, WaitFlags):
    """Flags of `service create`."""


@dataclass(frozen=True)
class ChangeFlags(SpecFlags):
    """Flags that modify an existing spec, in addition to those that describe a new one."""

    image: Annotated[str, typer.Option(help="New container image.", show_default=False)] = ""
    args: Annotated[
        str | None,
        typer.Option(
            metavar="ARGUMENTS",
            help="New command arguments; an empty value clears the image's CMD.",
            show_default=False,
        ),
    ] = None
    args_rm: Annotated[bool, typer.Option("--args-rm", help="Use the image's CMD again.")] = False
    entrypoint_rm: Annotated[
        bool, typer.Option("--entrypoint-rm", help="Use the image's ENTRYPOINT again.")
    ] = False
    env_rm: Annotated[StringList, repeatable("KEY", "Remove an environment variable.")] = (
        empty_list()
    )
    label_rm: Annotated[StringList, repeatable("KEY", "Remove a service label.")] = empty_list()
    container_label_rm: Annotated[StringList, repeatable("KEY", "Remove a container label.")] = (
        empty_list()
    )
    publish_rm: Annotated[
        StringList, repeatable("TARGET[/udp|/sctp]", "Remove a published port by its target port.")
    ] = empty_list()
    mount_rm: Annotated[StringList, repeatable("TARGET", "Remove a mount by its target path.")] = (
        empty_list()
    )
    config_rm: Annotated[StringList, repeatable("NAME", "Remove a config.")] = empty_list()
    secret_rm: Annotated[StringList, repeatable("NAME", "Remove a secret.")] = empty_list()
    network_rm: Annotated[StringList, repeatable("NAME", "Detach from a network.")] = empty_list()
    constraint_rm: Annotated[StringList, repeatable("EXPR", "Remove a placement constraint.")] = (
        empty_list()
    )
    placement_pref_rm: Annotated[
        StringList, repeatable("spread=LABEL", "Remove a placement preference.")
    ] = empty_list()
    generic_resource_rm: Annotated[
        StringList, repeatable("KIND", "Remove a generic resource reservation.")
    ] = empty_list()
    group_rm: Annotated[
        StringList, repeatable("NAME|GID", "Remove a supplementary user group.")
    ] = empty_list()
    sysctl_rm: Annotated[StringList, repeatable("KEY", "Remove a kernel parameter.")] = empty_list()
    ulimit_rm: Annotated[StringList, repeatable("NAME", "Remove a ulimit.")] = empty_list()
    host_rm: Annotated[StringList, repeatable("NAME[:ADDRESS]", "Remove a host-to-IP mapping.")] = (
        empty_list()
    )
    dns_rm: Annotated[StringList, repeatable("ADDRESS", "Remove a DNS server.")] = empty_list()
    dns_search_rm: Annotated[StringList, repeatable("DOMAIN", "Remove a DNS search domain.")] = (
        empty_list()
    )
    dns_option_rm: Annotated[StringList, repeatable("OPTION", "Remove a DNS resolver option.")] = (
        empty_list()
    )
    toleration_rm: Annotated[StringList, repeatable("KEY", "Remove a toleration.")] = empty_list()
    depends_on_rm: Annotated[StringList, repeatable("SERVICE", "Remove a dependency.")] = (
        empty_list()
    )


@dataclass(frozen=True, slots=True)
class UpdateFlags(ChangeFlags, WaitFlags):
    """Flags of `service update`."""

    force: Annotated[
        bool, typer.Option("--force", help="Replace every task even if nothing has changed.")
    ] = False
    rollback: Annotated[
        bool, typer.Option("--rollback", help="Roll back to the previous spec.")
    ] = False
    reason: Annotated[str, typer.Option(help="Reason to record in the service's history.")] = ""
