"""Chooses the hostname of a task that has data. RabbitMQ, for one, finds its files by that name.

The first of these applies:

1. The name that one of its volumes records for its slot. A volume gets that record when a task is
   deleted, and from a restored snapshot.
2. The name of its predecessor in the slot.
3. If its service is being renamed, the name of the same slot in the old service.
4. A hash of its service and slot, so that data which returns in an archive meets the same name.

Only the node knows an image's VOLUME. If that is all the data, the first task therefore has the
engine's default hostname, and passes it on.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping
from typing import Final

from swarmpy.core.container.docker_socket import is_engine_socket
from swarmpy.core.model.binds import bind_mounts
from swarmpy.core.model.service import is_job, rules_of
from swarmpy.core.model.task import may_have_started
from swarmpy.core.network.task_names import SHORT_ID_LENGTH, default_hostname
from swarmpy.core.storage.anonymous import path_of
from swarmpy.core.storage.model import exclusive_targets, writes_exclusive_data
from swarmpy.pb.objects_pb2 import Service, Task, Volume

_TAG_PREFIX: Final = "hostname.v1."
_GENERATED: Final = re.compile(f"[a-z0-9-]{{{SHORT_ID_LENGTH}}}")


def keeps_hostname(task: Task, service: Service) -> bool:
    """Return whether a task's hostname belongs to its data."""
    rules = rules_of(service.spec)
    if rules.is_docker or rules.is_kubernetes or is_job(service):
        return False
    if task.name or task.spec.containers[0].hostname:
        return False
    if any(is_engine_socket(mount.source) for mount in bind_mounts(task.spec)):
        return False  # such tools pass their hostname to the engine as their container's id
    anonymous = (path_of(target) for target, name in task.anonymous_volumes.items() if name)
    return bool(exclusive_targets(task.spec, anonymous))


def slot_key(task: Task) -> str:
    """Return a task's key in `Volume.task_hostnames`."""
    return f"{task.service_name}.{task.slot or task.node_id}"


def choose_hostname(
    task: Task, volumes: Iterable[Volume], in_slot: Iterable[Task], before_rename: Iterable[str]
) -> str:
    """Return the hostname that goes with a task's data.

    `in_slot` may include the task. `before_rename` has the slot's hostnames in the services that
    its service replaces.
    """
    key = slot_key(task)
    if recorded := [row for row in volumes if key in row.task_hostnames]:
        return max(recorded, key=lambda row: row.last_restore.finished_at_ms).task_hostnames[key]

    def rank(other: Task) -> tuple[int, int]:
        """A failed start-first update leaves a later task that had other anonymous volumes."""
        shared = set(task.volumes.values()).intersection(other.volumes.values())
        return len(shared), other.sequence

    if predecessors := list(filter(_has_named_data, in_slot)):
        return default_hostname(max(predecessors, key=rank))
    if len(inherited := set(before_rename)) == 1:
        return inherited.pop()
    return hashlib.sha256(key.encode()).hexdigest()[:SHORT_ID_LENGTH]


def _has_named_data(task: Task) -> bool:
    """Return whether a task may have written data under a hostname that its file does not set."""
    if task.spec.containers[0].hostname or not default_hostname(task):
        return False
    return may_have_started(task) and writes_exclusive_data(task)


def hostname_tags(hostnames: Mapping[str, str]) -> dict[str, str]:
    """Return the tags in which a snapshot carries `Volume.task_hostnames`."""
    return {_TAG_PREFIX + key: hostname for key, hostname in hostnames.items()}


def restored_hostnames(tags: Mapping[str, str], namespace: str) -> dict[str, str]:
    """Return the `Volume.task_hostnames` in a snapshot's tags, for a volume in this namespace."""
    source_prefix = f"{tags.get('namespace', '')}_"
    hostnames = {}
    for tag, hostname in tags.items():
        if tag.startswith(_TAG_PREFIX) and _GENERATED.fullmatch(hostname):
            key = tag.removeprefix(_TAG_PREFIX)
            if key.startswith(source_prefix):
                key = f"{namespace}_{key.removeprefix(source_prefix)}"
            hostnames[key] = hostname
    return hostnames
