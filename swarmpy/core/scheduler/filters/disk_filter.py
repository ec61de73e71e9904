"""The filters on the disk of a node's engine."""

from __future__ import annotations

from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.filters.resources import make_room, memory
from swarmpy.core.scheduler.node_info import NodeTally


class DiskRoom(Filter):
    """The node's disk has room for one more task."""

    name = "disk"

    def asked(self, need: Need) -> bool:
        return True

    def passes(self, need: Need, on: NodeTally) -> bool:
        return not on.node.status.disk_pressure

    def wish(self, need: Need) -> str:
        return "a node whose disk has room"

    def sentence(self, need: Need, on: NodeTally) -> str:
        pressure = on.node.status.disk_pressure
        return f"its disk is full: {pressure}" if pressure else "its disk has room"

    def help(self, need: Need, on: NodeTally) -> str:
        return f"make room on {on.name}: docker system prune"


class DiskReservations(Filter):
    """The disk has as much left as the task reserves, whether the others use theirs or not."""

    name = "disk-reservations"

    def asked(self, need: Need) -> bool:
        return bool(need.disk_bytes)

    def passes(self, need: Need, on: NodeTally) -> bool:
        return on.disk_bytes + need.disk_bytes <= on.disk_bytes_in_all

    def wish(self, need: Need) -> str:
        return _of_disk(need.disk_bytes)

    def sentence(self, need: Need, on: NodeTally) -> str:
        free = on.disk_bytes_in_all - on.disk_bytes
        return f"needs {self.wish(need)}; {memory(free)} of {memory(on.disk_bytes_in_all)} are free"

    def help(self, need: Need, on: NodeTally) -> str:
        return make_room(on, (need.disk_bytes, on.disk_bytes, on.disk_bytes_in_all, _of_disk))


def _of_disk(size_bytes: int) -> str:
    return f"{memory(size_bytes)} of disk"
