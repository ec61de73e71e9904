"""Tells of Services that ask for one port of the nodes: here no Service has an address of its own
outside, as a cloud would give it.
"""

from __future__ import annotations

from swarmpy.kubernetes.decode.asked import Asked
from swarmpy.manifest.problems import Problems
from swarmpy.pb.types_pb2 import Protocol


def warn_of_shared_ports(asked: Asked, problems: Problems) -> None:
    """Warn of each Service whose port another one before it publishes."""
    objects = {part.name: one for one in asked.objects for part in one.parts}
    balancers = (one for stack in asked.stacks.values() for one in stack.load_balancers)
    holders: dict[tuple[Protocol.ValueType, int], str] = {}
    for balancer in balancers:
        for port in balancer.ports:
            if not port.published:
                continue
            holder = holders.setdefault((port.protocol, port.published), balancer.name)
            if holder != balancer.name:
                what = f"port {port.published} of the nodes is that of {objects[holder].name}"
                help_ = "write another, or lead to both by an Ingress"
                problems.warn(objects[balancer.name].place, "spec.ports", f"{what}: {help_}")
