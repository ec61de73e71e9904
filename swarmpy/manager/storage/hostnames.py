"""Gives tasks the hostname of their data, and keeps it with their volumes.

The rules are in core/storage/hostnames.py.
"""

from collections import defaultdict
from collections.abc import Iterator

from swarmpy.core.model.service import phase
from swarmpy.core.model.volumes import is_single
from swarmpy.core.stack.retirement import renamed_to
from swarmpy.core.storage.hostnames import choose_hostname, keeps_hostname, slot_key
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Service, Task, Volume
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class Hostnames:
    """The hostnames in one view. It reads the tasks of each service at most once."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._slots: dict[str, dict[str, list[Task]]] = {}

    def of_task(self, task: Task) -> str:
        """Return the hostname that goes with the data of an assigned task, or "" if none does."""
        service = self._view.services.find(task.service_id)
        if service is None or not keeps_hostname(task, service):
            return ""
        volumes = filter(None, map(self._view.volumes.find, sorted(task.volumes.values())))
        before_rename = self._before_rename(task, service)
        return choose_hostname(task, volumes, self._tasks_in_slot(task), before_rename)

    def of_volume(self, volume: Volume) -> dict[str, str]:
        """Return `Volume.task_hostnames`, completed from the tasks on the volume's node."""
        hostnames = dict(volume.task_hostnames)
        for node_id in volume.node_ids:
            for task in self._view.tasks.by("node_id", node_id):
                if volume.id in task.volumes.values() and (hostname := self.of_task(task)):
                    hostnames[slot_key(task)] = hostname
        return hostnames

    def record(self, tx: Transaction, task: Task) -> None:
        """Store the hostname of a slot in its volumes, before one of its tasks is deleted."""
        for row in filter(None, map(tx.volumes.find, task.volumes.values())):
            is_missing = is_single(row) and slot_key(task) not in row.task_hostnames
            if is_missing and (hostname := self.of_task(task)):
                with tx.volumes.edit(row.id) as volume:
                    volume.task_hostnames[slot_key(task)] = hostname

    def _before_rename(self, task: Task, service: Service) -> Iterator[str]:
        """Yield the slot's hostnames in the retiring services that only this one replaces."""
        if not service.stack_id or phase(service).is_retiring:
            return
        stack = self._view.services.by("stack_id", service.stack_id)
        for old in (row for row in stack if service.id in row.retirement.successors):
            successor = renamed_to(old, stack, volume_finder(self._view))
            if successor is None or successor.id != service.id:
                continue
            # The old service's tasks may be deleted already. Its volumes then have the name.
            predecessor = Task(
                service_id=old.id,
                service_name=old.spec.name,
                spec=old.spec.task,
                slot=task.slot,
                node_id=task.node_id,
                volumes=task.volumes,
            )
            if hostname := self.of_task(predecessor):
                yield hostname

    def _tasks_in_slot(self, task: Task) -> list[Task]:
        if task.service_id not in self._slots:
            slots = self._slots[task.service_id] = defaultdict(list)
            for other in self._view.tasks.by("service_id", task.service_id):
                slots[slot_key(other)].append(other)
        return self._slots[task.service_id][slot_key(task)]
