"""The resource metrics API used by `kubectl top`. Nodes measure usage on each request.

Source: https://kubernetes.io/docs/reference/external-api/metrics.v1beta1/
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping

from swarmpy.client.client import Client
from swarmpy.kubernetes.apiserver.request import parse_resource_path
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.metadata import timestamp
from swarmpy.kubernetes.update.resource import ResourcePath
from swarmpy.pb.control_pb2 import TaskUse

VERSION = "metrics.k8s.io/v1beta1"
PATH = f"/apis/{VERSION}/"
WINDOW = "2s"
"""The duration of one measurement."""


def parse_metrics_path(path: str) -> ResourcePath:
    """Return the pods or nodes that a path below `PATH` refers to. Raises NotFound."""
    return parse_resource_path("/api/v1/" + path.removeprefix(PATH))


async def collect_metrics(
    client: Client, resource: ResourcePath, objects: Iterable[Object], now_s: float
) -> Object:
    """Return the metrics of the objects, or of the named one. Unmeasured objects are omitted."""
    by_id: Mapping[str, TaskUse] = {use.task_id: use for use in await client.measure_tasks()}
    if resource.kind.name == "Node":
        by_id = await _usage_by_node(client, by_id)
    items = [
        {
            "kind": f"{resource.kind.name}Metrics",
            "apiVersion": VERSION,
            "metadata": obj["metadata"],
            "timestamp": timestamp(round(now_s * 1000)),
            "window": WINDOW,
            **_usage_fields(obj, by_id[obj["metadata"]["uid"]]),
        }
        for obj in objects
        if obj["metadata"]["uid"] in by_id
    ]
    if resource.name and items:
        return items[0]
    kind = f"{resource.kind.name}MetricsList"
    return {"kind": kind, "apiVersion": VERSION, "metadata": {}, "items": items}


async def _usage_by_node(client: Client, by_task: Mapping[str, TaskUse]) -> Mapping[str, TaskUse]:
    """Return the total usage of each node's tasks."""
    totals: defaultdict[str, TaskUse] = defaultdict(TaskUse)
    for node in (await client.nodes()).nodes:
        totals[node.id].task_id = ""
    for task in await client.tasks():
        use = by_task.get(task.id, TaskUse())
        totals[task.node_id].nano_cpus += use.nano_cpus
        totals[task.node_id].memory_bytes += use.memory_bytes
    return totals


def _usage_fields(obj: Object, use: TaskUse) -> Object:
    usage = {"cpu": f"{use.nano_cpus}n", "memory": f"{use.memory_bytes >> 10}Ki"}
    if obj["kind"] == "Node":
        return {"usage": usage}
    return {"containers": [{"name": obj["spec"]["containers"][0]["name"], "usage": usage}]}
