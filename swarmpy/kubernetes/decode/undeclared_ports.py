"""Opens the ports that Services lead to and pods do not declare.

In Kubernetes `containerPort` only tells people something. In the swarm a task answers other nodes
at the ports that its service names: those are added which Services of the same manifests lead to.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from swarmpy.pb.specs_pb2 import LoadBalancerSpec, ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED, PortConfig, Protocol


def open_undeclared(stacks: Iterable[StackSpec]) -> None:
    """Add to each workload the ports by number that it does not have."""
    for stack in stacks:
        for balancer in stack.load_balancers:
            for service in _behind(balancer, stack.services):
                there = {(port.protocol, port.target) for port in service.endpoint.ports}
                service.endpoint.ports.extend(
                    PortConfig(protocol=protocol, target=target, mode=PUBLISH_MODE_ROUTED)
                    for protocol, target in _targets(balancer)
                    if (protocol, target) not in there
                )


def _behind(balancer: LoadBalancerSpec, services: Collection[ServiceSpec]) -> Iterator[ServiceSpec]:
    wanted = balancer.selector.items()
    return (one for one in services if wanted and wanted <= one.task.labels.items())


def _targets(balancer: LoadBalancerSpec) -> list[tuple[Protocol.ValueType, int]]:
    """Return protocol and number of the containers' ports, each once."""
    numbered = (port for port in balancer.ports if not port.target_name)
    return list(dict.fromkeys((port.protocol, port.target or port.port) for port in numbered))
