"""The resource metrics API used by `kubectl top`. Nodes measure usage on each request.

Source: https://kubernetes.io/docs/reference/external-api/metrics.v1beta1/
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from swarmpy.client.client import Client
from swarmpy.kubernetes.apiserver.request import Place, place_of
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.metadata import timestamp
from swarmpy.pb.control_pb2 import TaskUse

VERSION = "metrics.k8s.io/v1beta1"
PATH = f"/apis/{VERSION}/"
WINDOW = "2s"
"""The duration of one measurement."""


def measured_place(path: str) -> Place:
    """Return the pods or nodes that a path below `PATH` refers to. Raises NotFound."""
    return place_of("/api/v1/" + path.removeprefix(PATH))


async def uses_of(client: Client, place: Place, objects: Iterable[Object], now_s: float) -> Object:
    """Return the metrics of the objects, or of the named one. Unmeasured objects are omitted."""
    by_id: Mapping[str, TaskUse] = {use.task_id: use for use in await client.measure_tasks()}
    if place.kind.name == "Node":
        by_id = await _of_nodes(client, by_id)
    items = [
        {
            "kind": f"{place.kind.name}Metrics",
            "apiVersion": VERSION,
            "metadata": one["metadata"],
            "timestamp": timestamp(round(now_s * 1000)),
            "window": WINDOW,
            **_said(one, by_id[one["metadata"]["uid"]]),
        }
        for one in objects
        if one["metadata"]["uid"] in by_id
    ]
    if place.name and items:
        return items[0]
    kind = f"{place.kind.name}MetricsList"
    return {"kind": kind, "apiVersion": VERSION, "metadata": {}, "items": items}


async def _of_nodes(client: Client, by_task: Mapping[str, TaskUse]) -> Mapping[str, TaskUse]:
    """Return the total usage of each node's tasks."""
    found: defaultdict[str, TaskUse] = defaultdict(TaskUse)
    for row in (await client.nodes()).nodes:
        found[row.id].task_id = ""
    for task in await client.tasks():
        use = by_task.get(task.id, TaskUse())
        found[task.node_id].nano_cpus += use.nano_cpus
        found[task.node_id].memory_bytes += use.memory_bytes
    return found


def _said(one: Object, use: TaskUse) -> Object:
    usage = {"cpu": f"{use.nano_cpus}n", "memory": f"{use.memory_bytes >> 10}Ki"}
    if one["kind"] == "Node":
        return {"usage": usage}
    return {"containers": [{"name": one["spec"]["containers"][0]["name"], "usage": usage}]}
