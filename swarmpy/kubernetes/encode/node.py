"""Encodes nodes as Nodes and stacks as Namespaces.

The namespace "default" always exists and holds the objects that are outside any stack.
"""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, Object, Swarm
from swarmpy.kubernetes.encode.metadata import given, metadata, timestamp
from swarmpy.kubernetes.encode.pod_spec import TAINT_EFFECTS, quantities
from swarmpy.pb.objects_pb2 import Node, Stack
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    NODE_ROLE_MANAGER,
    NODE_STATE_READY,
    NODE_STATE_UNKNOWN,
)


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


ROLE_LABEL = "node-role.kubernetes.io/"
HOSTNAME_LABEL = "kubernetes.io/hostname"
NOT_TOLD = ("bootID", "kernelVersion", "kubeProxyVersion", "machineID", "osImage", "systemUUID")
"""nodeInfo fields that clients require but nodes do not report."""


def nodes(swarm: Swarm) -> Iterator[Object]:
    return (_node(swarm, row) for row in swarm.rows("nodes"))


def _node(swarm: Swarm, row: Node) -> Object:
    description, name = row.description, swarm.node_name(row.id)
    is_manager = row.role == NODE_ROLE_MANAGER
    labels = {
        **row.spec.labels,
        HOSTNAME_LABEL: name,
        **given(
            **{
                "kubernetes.io/os": description.platform.os,
                "kubernetes.io/arch": description.platform.architecture,
            }
        ),
        ROLE_LABEL + ("control-plane" if is_manager else "worker"): "",
    }
    amounts = quantities(description.resources)
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": metadata(row, name, labels=labels),
        "spec": given(
            unschedulable=row.in_maintenance or row.spec.availability != AVAILABILITY_ACTIVE,
            taints=[
                given(key=one.key, value=one.value, effect=TAINT_EFFECTS.get(one.effect))
                for one in row.spec.taints
            ],
        ),
        "status": {
            "addresses": [
                {"type": "InternalIP", "address": row.status.address},
                {"type": "Hostname", "address": name},
            ],
            "capacity": amounts,
            "allocatable": amounts,
            "conditions": _conditions(row),
            "nodeInfo": {
                **dict.fromkeys(NOT_TOLD, ""),
                "architecture": description.platform.architecture,
                "operatingSystem": description.platform.os,
                "containerRuntimeVersion": "://".join(description.engine.split(" ", 1)),
                "kubeletVersion": f"v{description.swarmpy_version}",
            },
        },
    }


def _conditions(row: Node) -> list[Object]:
    pressed = row.status.disk_pressure
    state = row.status.state
    ready = {NODE_STATE_READY: "True", NODE_STATE_UNKNOWN: "Unknown"}.get(state, "False")
    return [
        {"type": "DiskPressure", "status": str(bool(pressed)), **given(message=pressed)},
        {
            "type": "Ready",
            "status": ready,
            **given(message=row.status.message, lastTransitionTime=timestamp(row.status.since_ms)),
        },
    ]
