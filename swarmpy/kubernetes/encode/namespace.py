"""Stacks as Namespaces. What is in no stack is in "default", which is always there."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, Object, Swarm
from swarmpy.kubernetes.encode.metadata import metadata
from swarmpy.pb.objects_pb2 import Stack


def namespaces(swarm: Swarm) -> Iterator[Object]:
    rows = sorted(swarm.rows("stacks"), key=lambda row: row.name)
    if all(row.name != DEFAULT_NAMESPACE for row in rows):
        rows.insert(0, Stack(id=DEFAULT_NAMESPACE, name=DEFAULT_NAMESPACE))
    for row in rows:
        yield {
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": metadata(row, row.name, labels=row.labels),
            "status": {"phase": "Terminating" if row.removing else "Active"},
        }
