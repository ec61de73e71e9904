"""Decides where a volume's backup runs: on which node, and for a command in which container."""

from collections.abc import Iterable, Mapping
from copy import deepcopy

from swarmpy.core.model.pod import needs_sandbox
from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.task import is_running, should_run
from swarmpy.core.model.volumes import is_per_node
from swarmpy.core.storage.volumes.archive_node import backup_node
from swarmpy.errors import Ambiguous, WrongState
from swarmpy.pb.objects_pb2 import Node, Task, Volume


def check_source(volume: Volume) -> None:
    """Raise WrongState if no backup to a repository can succeed until an operator acts."""
    name = volume.spec.name
    if is_per_node(volume) and volume.node_ids:
        raise WrongState(
            f"volume {name!r} has a separate copy on each node, so it has no single backup",
            remedy="set its x-swarmpy.scope to pinned, or save one node's copy in a file: "
            f"swarmpy volume backup {name} FILE --node NODE",
        )


def source_node(volume: Volume, nodes: Mapping[str, Node]) -> Node:
    """Return the node that has the volume's data. Raises WrongState if it cannot back it up now."""
    check_source(volume)
    return backup_node(volume, nodes, None)


def without_command(volume: Volume) -> Volume:
    """Return a copy whose backup has its files, as each member of a set does."""
    copy = deepcopy(volume)
    if copy.spec.backup.HasField("command"):
        copy.spec.backup.ClearField("command")
    return copy


def command_container(volume: Volume, tasks: Iterable[Task]) -> tuple[Task, str]:
    """Return the task and the container in which the backup command runs.

    `tasks` are those of the volume's node and namespace.

    Raises:
        WrongState: no such task is running.
        Ambiguous: the policy has to name one of several services.
    """
    name, service = volume.spec.name, volume.spec.backup.command.service
    found = [
        (task, container.name if needs_sandbox(task.spec) else "")
        for task in tasks
        if is_running(task) and should_run(task) and not is_one_off(task)
        if service in {"", task.service_name}
        for container in task.spec.containers
        if any(task.volumes.get(mount.source) == volume.id for mount in container.mounts)
    ]
    if not found:
        whose = f"service {service}" if service else "its namespace"
        raise WrongState(
            f"cannot run the backup command of volume {name!r}: no running task of {whose} "
            "mounts the volume",
            remedy="start the service, or correct backup.service",
        )
    services = sorted({task.service_name for task, _ in found})
    if len(services) > 1:
        raise Ambiguous(
            f"cannot run the backup command of volume {name!r}: it is mounted by "
            + " and ".join(services),
            remedy="set backup.service to one of them",
        )
    return found[0]
