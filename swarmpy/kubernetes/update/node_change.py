"""Applies changes to a Node's labels, taints and `unschedulable` flag."""

from __future__ import annotations

from typing import Any

from swarmpy.client.client import Client
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.pod_spec import TAINT_EFFECTS
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_PAUSE, Taint

EFFECTS = {word: effect for effect, word in TAINT_EFFECTS.items()}


async def change_node(client: Client, before: Object, after: Object) -> None:
    """Apply the differences between two Node objects. All other fields are ignored."""
    uid = before["metadata"]["uid"]
    old, new = (one["metadata"].get("labels", {}) for one in (before, after))
    added = {name: value for name, value in new.items() if old.get(name) != value}
    removed = [name for name in old if name not in new]
    if added or removed:
        await client.update_node(uid, labels_add=added, labels_remove=removed)
    taints, wanted = _taints(before), _taints(after)
    if taints != wanted:
        kept = {taint["key"] for taint in wanted}
        gone = [taint["key"] for taint in taints if taint["key"] not in kept]
        await client.taint_node(uid, add=list(map(_taint, wanted)), remove=gone)
    is_closed = after.get("spec", {}).get("unschedulable", False)
    if is_closed != before["spec"].get("unschedulable", False):
        availability = AVAILABILITY_PAUSE if is_closed else AVAILABILITY_ACTIVE
        await client.update_node(uid, availability=availability)


def _taints(one: Object) -> list[dict[str, Any]]:
    """Return the node's taints, except the one that mirrors `spec.unschedulable`."""
    found = one.get("spec", {}).get("taints") or []
    return [taint for taint in found if taint["key"] != "node.kubernetes.io/unschedulable"]


def _taint(said: dict[str, Any]) -> Taint:
    return Taint(key=said["key"], value=said.get("value", ""), effect=EFFECTS[said["effect"]])
