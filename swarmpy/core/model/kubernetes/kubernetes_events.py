"""The limits of the Kubernetes Events that clients write, and which ones to drop to keep them.

They are rows of `kubernetes_objects`. The swarm's own events have their own table and limit.
"""

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from swarmpy.pb.objects_pb2 import KubernetesObject

EVENT: Final = ("", "Event")
"""The group and kind under which the Events of both API groups are stored."""
EVENT_BYTES_MAX: Final = 16 << 10
COUNT_MAX: Final = 2000
TOTAL_BYTES_MAX: Final = 4 << 20
AGE_MAX_S: Final = 3600
"""Counted from the last write, as in Kubernetes."""


def is_event(row: KubernetesObject) -> bool:
    return (row.group, row.kind) == EVENT


def excess_events(rows: Iterable[KubernetesObject]) -> list[KubernetesObject]:
    """Return the rows to drop so that the others fit. `rows` are ordered oldest first.

    Each one is the oldest of the namespace that uses the most, so a namespace loses an Event to
    another one only while it has more than an equal share.
    """
    queues: defaultdict[str, list[KubernetesObject]] = defaultdict(list)
    sizes: defaultdict[str, int] = defaultdict(int)
    for row in rows:
        queues[row.namespace].append(row)
        sizes[row.namespace] += len(row.json)
    count, dropped = sum(map(len, queues.values())), []
    while count > COUNT_MAX or sum(sizes.values()) > TOTAL_BYTES_MAX:
        usage = {name: len(queue) for name, queue in queues.items()} if count > COUNT_MAX else sizes
        largest = max(usage, key=usage.__getitem__)
        dropped.append(queues[largest].pop(0))
        sizes[largest] -= len(dropped[-1].json)
        count -= 1
    return dropped
