"""Encodes nodes as Nodes and stacks as Namespaces.

The namespaces "default" and "kube-system" always exist. The first holds the objects that are
outside any stack.
"""

from collections.abc import Iterator

from swarmpy.core.auth.rbac import SYSTEM_NAMESPACE
from swarmpy.core.model.node import allocatable
from swarmpy.kubernetes.encode.built_in import built_in_metadata
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, ClusterView, Object
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty, timestamp
from swarmpy.kubernetes.encode.pods.pod_spec import TAINT_EFFECTS, quantities
from swarmpy.pb.objects_pb2 import Node, Stack
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    NODE_ROLE_MANAGER,
    NODE_STATE_READY,
    NODE_STATE_UNKNOWN,
)


def all_stacks(swarm: ClusterView) -> list[Stack]:
    """Return a stack for each namespace, sorted by name."""
    implicit = {
        name: Stack(id=name, name=name, created_at_ms=swarm.cluster_created_at_ms)
        for name in (DEFAULT_NAMESPACE, SYSTEM_NAMESPACE)
    }
    stacks = implicit | {stack.name: stack for stack in swarm.rows("stacks")}
    return [stacks[name] for name in sorted(stacks)]


def namespaces(swarm: ClusterView) -> Iterator[Object]:
    for stack in all_stacks(swarm):
        meta = metadata(stack, stack.name, labels=stack.labels)
        if stack.name == SYSTEM_NAMESPACE:  # Programs use this uid as the identity of the cluster.
            meta["uid"] = built_in_metadata(swarm, "Namespace", stack.name)["uid"]
        yield {
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": meta,
            "status": {"phase": "Terminating" if stack.removing else "Active"},
        }


ROLE_LABEL = "node-role.kubernetes.io/"
HOSTNAME_LABEL = "kubernetes.io/hostname"
UNREPORTED_FIELDS = (
    "bootID",
    "kernelVersion",
    "kubeProxyVersion",
    "machineID",
    "osImage",
    "systemUUID",
)
"""nodeInfo fields that clients require but nodes do not report."""


def nodes(swarm: ClusterView) -> Iterator[Object]:
    return (_node(swarm, node) for node in swarm.sources("nodes"))


def _node(swarm: ClusterView, node: Node) -> Object:
    description, name = node.description, swarm.node_name(node.id)
    is_manager = node.role == NODE_ROLE_MANAGER
    labels = {
        **node.spec.labels,
        HOSTNAME_LABEL: name,
        **omit_empty(
            **{
                "kubernetes.io/os": description.platform.os,
                "kubernetes.io/arch": description.platform.architecture,
            }
        ),
        ROLE_LABEL + ("control-plane" if is_manager else "worker"): "",
    }
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": metadata(node, name, labels=labels),
        "spec": omit_empty(
            unschedulable=node.in_maintenance or node.spec.availability != AVAILABILITY_ACTIVE,
            taints=[
                omit_empty(key=taint.key, value=taint.value, effect=TAINT_EFFECTS.get(taint.effect))
                for taint in node.spec.taints
            ],
        ),
        "status": {
            "addresses": [
                {"type": "InternalIP", "address": node.status.address},
                {"type": "Hostname", "address": name},
            ],
            "capacity": quantities(description.resources),
            "allocatable": quantities(allocatable(node)),
            "conditions": _conditions(node),
            "nodeInfo": {
                **dict.fromkeys(UNREPORTED_FIELDS, ""),
                "architecture": description.platform.architecture,
                "operatingSystem": description.platform.os,
                "containerRuntimeVersion": "://".join(description.engine.split(" ", 1)),
                # Clients parse it as a semantic version: v0.3.0-dev0
                "kubeletVersion": f"v{description.swarmpy_version}".replace(".dev", "-dev"),
            },
        },
    }


def _conditions(node: Node) -> list[Object]:
    pressures = {
        "DiskPressure": node.status.disk_pressure,
        "MemoryPressure": node.status.memory_pressure,
    }
    state = node.status.state
    ready = {NODE_STATE_READY: "True", NODE_STATE_UNKNOWN: "Unknown"}.get(state, "False")
    return [
        *(
            {"type": kind, "status": str(bool(message)), **omit_empty(message=message)}
            for kind, message in pressures.items()
        ),
        {
            "type": "Ready",
            "status": ready,
            **omit_empty(
                message=node.status.message, lastTransitionTime=timestamp(node.status.since_ms)
            ),
        },
    ]
