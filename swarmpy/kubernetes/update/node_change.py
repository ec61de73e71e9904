"""Applies changes to a Node's labels, taints and `unschedulable` flag."""

from typing import Any

from swarmpy.client.client import Client
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.pods.pod_spec import TAINT_EFFECTS
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_PAUSE, Taint

EFFECTS = {name: effect for effect, name in TAINT_EFFECTS.items()}


async def change_node(client: Client, before: Object, after: Object) -> None:
    """Apply the differences between two Node objects. All other fields are ignored."""
    uid = before["metadata"]["uid"]
    old, new = (node["metadata"].get("labels", {}) for node in (before, after))
    added = {name: value for name, value in new.items() if old.get(name) != value}
    removed = [name for name in old if name not in new]
    if added or removed:
        await client.update_node(uid, labels_add=added, labels_remove=removed)
    taints, new_taints = _taints(before), _taints(after)
    if taints != new_taints:
        kept = {taint["key"] for taint in new_taints}
        removed_keys = [taint["key"] for taint in taints if taint["key"] not in kept]
        await client.taint_node(uid, add=list(map(_taint, new_taints)), remove=removed_keys)
    unschedulable = after.get("spec", {}).get("unschedulable", False)
    if unschedulable != before["spec"].get("unschedulable", False):
        availability = AVAILABILITY_PAUSE if unschedulable else AVAILABILITY_ACTIVE
        await client.update_node(uid, availability=availability)


def _taints(node: Object) -> list[dict[str, Any]]:
    """Return the node's taints, except the one that mirrors `spec.unschedulable`."""
    taints = node.get("spec", {}).get("taints") or []
    return [taint for taint in taints if taint["key"] != "node.kubernetes.io/unschedulable"]


def _taint(taint: dict[str, Any]) -> Taint:
    return Taint(key=taint["key"], value=taint.get("value", ""), effect=EFFECTS[taint["effect"]])
