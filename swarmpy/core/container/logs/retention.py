"""The rules for retained logs: who owns them, which ones a request selects, and which go first."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from swarmpy.core.model.events import task_name
from swarmpy.core.model.service import NO_STACK
from swarmpy.pb.objects_pb2 import Service, Stack, Task
from swarmpy.pb.retained_logs_pb2 import LogOrigin, LogSelection
from swarmpy.pb.specs_pb2 import ClusterSpec

DEFAULT_RETENTION_S: Final = 14 * 86400.0
_COUNT_SEPARATOR: Final = "-"


def log_retention_s(spec: ClusterSpec) -> float:
    """Return how long nodes keep the log of a removed container; 0 if they keep none."""
    return spec.log_retention_s if spec.HasField("log_retention_s") else DEFAULT_RETENTION_S


def stack_log_owner(stack: Stack) -> str:
    """Return the owner id of a stack's logs.

    A stack that is removed from a namespace that stays leaves its id to the next one, so the owner
    id includes the number of such removals.
    """
    if not stack.times_emptied:
        return stack.id
    return f"{stack.id}{_COUNT_SEPARATOR}{stack.times_emptied}"


def log_owner(service: Service, stack: Stack | None) -> str:
    """Return the id of the object with which a service's retained logs are deleted."""
    if stack is not None:
        return stack_log_owner(stack)
    return service.stack_id or service.cron_job_id or service.one_off.service_id or service.id


def owner_row_id(owner_id: str) -> str:
    """Return the id of the stack, cron job or service that an owner id refers to."""
    row_id, separator, count = owner_id.rpartition(_COUNT_SEPARATOR)
    return row_id if separator and count.isdecimal() else owner_id


def origin_of(task: Task, container: str = "") -> LogOrigin:
    """Return what identifies the log of a task's container once the task is deleted."""
    return LogOrigin(
        owner_id=task.log_owner_id,
        stack_id=owner_row_id(task.log_owner_id) if task.stack_name else "",
        namespace=task.stack_name or NO_STACK,
        service_id=task.service_id,
        service_name=task.service_name,
        workload=task.one_off.service_name or task.workload or task.service_name,
        task_id=task.id,
        task_name=task_name(task),
        slot=task.slot,
        container=container,
    )


def selects(selection: LogSelection, origin: LogOrigin) -> bool:
    """Return whether a log is one of those that a request asks for."""
    if not selection.owner_id or origin.owner_id != selection.owner_id:
        return False
    if not (selection.service_names or selection.workloads or selection.task_ids):
        return True
    return (
        origin.service_name in selection.service_names
        or origin.workload in selection.workloads
        or origin.task_id in selection.task_ids
    )


class StoredLog(NamedTuple):
    """A file of retained lines, as its directory entry describes it."""

    owner_id: str
    name: str
    workload_key: str
    """Equal for the files of one workload."""
    first_ms: int
    last_ms: int
    part: int
    """Its position among the files of one container."""
    retained_ms: int
    size_bytes: int


def eviction_order(files: Iterable[StoredLog]) -> Iterator[StoredLog]:
    """Yield all files. Each is the oldest of the largest workload of the largest owner.

    A stack therefore gains no space by having many services.
    """
    queues = defaultdict[str, dict[str, list[StoredLog]]](lambda: defaultdict(list))
    sizes = defaultdict[str, dict[str, int]](lambda: defaultdict(int))
    totals = defaultdict[str, int](int)
    for file in sorted(files, key=lambda one: (one.last_ms, one.name), reverse=True):
        queues[file.owner_id][file.workload_key].append(file)
        sizes[file.owner_id][file.workload_key] += file.size_bytes
        totals[file.owner_id] += file.size_bytes
    while totals:
        owner_id = max(totals, key=totals.__getitem__)
        workload_key = max(sizes[owner_id], key=sizes[owner_id].__getitem__)
        file = queues[owner_id][workload_key].pop()
        sizes[owner_id][workload_key] -= file.size_bytes
        totals[owner_id] -= file.size_bytes
        if not queues[owner_id][workload_key]:
            del sizes[owner_id][workload_key]
        if not sizes[owner_id]:
            del totals[owner_id]
        yield file
