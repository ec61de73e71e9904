"""Describes the network problems that a node reports about itself."""

from collections.abc import Iterator
from dataclasses import dataclass

from swarmpy.core.model.events import port_name
from swarmpy.core.model.node import ADDRESS_REMEDY
from swarmpy.core.network.port_remedies import how_to_move, published_port_remedy
from swarmpy.core.network.reserved_ports import CONTAINER_DNS
from swarmpy.pb.objects_pb2 import Node


@dataclass(frozen=True, slots=True)
class NetworkProblem:
    """A connectivity problem and its remedy."""

    description: str
    remedy: str


def address_problems(node: Node) -> Iterator[NetworkProblem]:
    """Yield a problem for each address that a node's host has lost; these explain all others."""
    for address in node.description.missing_addresses:
        yield NetworkProblem(
            f"{node.description.hostname or node.id}: its host no longer has the address {address}",
            ADDRESS_REMEDY,
        )


def closed_port_problems(node: Node) -> Iterator[NetworkProblem]:
    """Yield a problem for each port that a node reports it cannot listen on."""
    name = node.description.hostname or node.id
    for closed in node.status.closed_ports:
        port = port_name(closed.protocol, closed.port)
        if closed.listener == CONTAINER_DNS:
            remedy = "run swarmpy doctor on that node for details"
            yield NetworkProblem(f"{name}: DNS: {closed.reason}", remedy)
        elif closed.listener:
            move = how_to_move(closed.listener) or "change or disable the port"
            yield NetworkProblem(
                f"{name}: port {port} for {closed.listener}: {closed.reason}",
                f"stop the program that uses the port on that host, or {move} "
                "(docs/operations/configuration.md); the node keeps trying to open it",
            )
        else:
            kind = "loopback" if closed.service_id else "published"
            description = f"{name}: {kind} port {port}: {closed.reason}"
            yield NetworkProblem(description, published_port_remedy(closed))
