"""A place on a network for containers that are no tasks.

It is a task that does nothing; they share its network namespace. So they have its address, its
names and its policies, and no node needs to know of them.
"""

from __future__ import annotations

from swarmpy.core.model.pod import PAUSE_IMAGE
from swarmpy.errors import WrongState
from swarmpy.pb.specs_pb2 import NetworkSpec, ServiceSpec


def attachment(name: str, network: NetworkSpec, node_id: str) -> ServiceSpec:
    """Return the service that holds one on a node. Raises WrongState: the network allows none."""
    if not network.attachable:
        raise WrongState(
            f"network {network.name} is for tasks alone",
            remedy="make it with --attachable, or say attachable: true in its file",
        )
    spec = ServiceSpec(name=name)
    spec.replicated.replicas = 1
    spec.task.containers.add(name="main", image=PAUSE_IMAGE)
    spec.task.networks.add(network=network.name)
    spec.task.placement.constraints.append(f"node.id=={node_id}")
    return spec


def is_the_same(spec: ServiceSpec, wanted: ServiceSpec) -> bool:
    """Say whether a service that is there holds the place that is wanted."""
    task = spec.task
    is_there = (task.networks, task.placement) == (wanted.task.networks, wanted.task.placement)
    return is_there and task.containers[0].image == PAUSE_IMAGE
