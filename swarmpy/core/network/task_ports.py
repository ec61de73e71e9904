"""Computes which node ports map to tasks, which hosts may connect to them, and by which tunnel.

A task's target ports are bound to ephemeral ports of its node's address. Only other nodes use
them, for the ingress and the routing mesh. Nodes send that traffic through a tunnel, and close
the ports to everyone else.

A node announces its end of the tunnels by gossip in two steps: first its address and key, so that
peers accept its packets, and then that it is ready, so that peers send through the tunnel. A
member that is not ready (it cannot create tunnels, for example) keeps using the ports directly,
and is allowed to by its address.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.model.task import is_serving, is_terminated
from swarmpy.core.network.overlay import is_encrypted
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_HEALTHY, GOSSIP_HEALTH_STARTING, GossipEndpoint
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, PortBinding

TUNNEL_ENDS: Final = "task-ports"
"""Network id of the gossip endpoints that announce an IPv4 node's end of the tunnels."""
UNREADY_PORTS: Final = "unready-ports"
"""Network id of the gossip endpoints that list the ports of tasks that are not ready."""
RELAYED_MARK: Final = 0x40000000
"""Marks the connections that the userspace proxy makes for an IPv6 client."""


class NodePort(NamedTuple):
    """A port of a node's advertised address."""

    host: str
    protocol: str
    port: int


class LocalPort(NamedTuple):
    """A port of this node that is bound to one of its tasks."""

    protocol: str
    port: int
    is_private: bool
    """It is an ephemeral port that is not published."""
    is_encrypted: bool
    target: int
    addresses: tuple[str, ...]
    """The container's own addresses, where it listens on `target`."""
    bound_address: str = ""
    """The one of `addresses` to which the engine forwards the port."""


class Peer(NamedTuple):
    """Another node's end of the tunnels."""

    host: str
    data_address: str
    key: bytes
    is_ready: bool


@dataclass(frozen=True, slots=True)
class TaskPorts:
    """The desired state of one node."""

    local: frozenset[LocalPort] = frozenset()
    remote: Mapping[NodePort, bool] = field(default_factory=dict)
    """Ports of other nodes, and whether traffic to each must be encrypted."""
    peers: frozenset[Peer] = frozenset()
    preshared: Mapping[bytes, bytes] = field(default_factory=dict, repr=False)
    """As in `OverlayNetwork`."""
    direct: frozenset[str] = frozenset()
    """Addresses of the nodes that may connect without a tunnel."""
    has_tunnels: bool = False


def tunnel_ends(address: str, data_address: str) -> str:
    """Return the network id under which a node with these addresses announces its tunnels.

    Only nodes whose addresses have the same families can be peers.
    """
    families = "".join("6" if ":" in one else "4" for one in (address, data_address))
    return TUNNEL_ENDS if families == "44" else f"{TUNNEL_ENDS}-{families}"


def any_encrypted(networks: Iterable[Network | None]) -> bool:
    """Return whether any of these networks is encrypted. An unknown one (None) counts as such."""
    return any(network is None or is_encrypted(network.spec) for network in networks)


def local_ports(tasks: Iterable[Task], networks: Mapping[str, Network]) -> Iterator[LocalPort]:
    """Yield the ports of this node's tasks."""
    for task in tasks:
        for binding in () if is_terminated(task) else task.status.ports:
            addresses = {address.address.partition("/")[0] for address in task.addresses} | {
                binding.address
            }
            yield LocalPort(
                format_protocol(binding.protocol),
                binding.host_port,
                _is_private(task, binding),
                any_encrypted(networks.get(address.network_id) for address in task.addresses),
                binding.target,
                tuple(sorted(addresses - {""})),
                binding.address,
            )


def _is_private(task: Task, binding: PortBinding) -> bool:
    """A task without an address of its own listens on the node itself, at a port it chose."""
    return bool(binding.address) and not any(
        port.mode == PUBLISH_MODE_HOST
        and (port.protocol, port.target) == (binding.protocol, binding.target)
        and port.published in {0, binding.host_port}
        for port in task.ports
    )


def backend_ports(_id: str, service: ServiceEndpoints, node_id: str) -> Mapping[NodePort, bool]:
    """Return the ports of a service's tasks on other nodes, as in `TaskPorts.remote`."""
    return {
        NodePort(backend.host, format_protocol(frontend.port.protocol), backend.port): (
            not service.plaintext
        )
        for frontend in service.frontends
        for backend in frontend.backends
        if backend.node_id != node_id
    }


def merged(parts: Iterable[Mapping[NodePort, bool]]) -> dict[NodePort, bool]:
    """Return the ports of all parts. A port is encrypted if any part requires that."""
    ports: dict[NodePort, bool] = {}
    for part in parts:
        for port, must_encrypt in part.items():
            ports[port] = must_encrypt or ports.get(port, False)
    return ports


def announcement(
    node_id: str, data_address: str, key: bytes, *, is_ready: bool, network_id: str = TUNNEL_ENDS
) -> GossipEndpoint:
    """Return the gossip endpoint with which a node announces its end of the tunnels."""
    return GossipEndpoint(
        network_id=network_id,
        task_id=node_id,
        vxlan_address=data_address,
        tunnel_key=key,
        health=GOSSIP_HEALTH_HEALTHY if is_ready else GOSSIP_HEALTH_STARTING,
    )


def unready_endpoints(tasks: Iterable[Task]) -> Iterator[GossipEndpoint]:
    """Yield the ports that no service lists as backends. Port forwarding still needs them."""
    for task in tasks:
        if task.status.ports and not is_terminated(task) and not is_serving(task):
            yield GossipEndpoint(
                network_id=UNREADY_PORTS,
                task_id=task.id,
                ports=task.status.ports,
                health=GOSSIP_HEALTH_STARTING,
            )


def unready_ports(
    endpoints: Iterable[GossipEndpoint], hosts: Mapping[str, str]
) -> dict[NodePort, bool]:
    """Return the ports in these endpoints, all encrypted. `hosts` are addresses by node id."""
    return {
        NodePort(
            hosts[endpoint.owner_id], format_protocol(binding.protocol), binding.host_port
        ): True
        for endpoint in endpoints
        if endpoint.owner_id in hosts
        for binding in endpoint.ports
    }


def next_peers(
    known: Mapping[str, Peer],
    hosts: Mapping[str, str],
    endpoints: Mapping[tuple[str, str], GossipEndpoint],
    dead: Collection[str],
    network_id: str = TUNNEL_ENDS,
) -> dict[str, Peer]:
    """Return the peers among the members in `hosts`, by node id.

    Tunnels outlive the daemon, so a peer stays ready while its daemon is down or restarting. A
    live member replaces a dead one with the same address.
    """
    in_use = {host for node_id, host in hosts.items() if node_id not in dead}
    peers: dict[str, Peer] = {}
    for node_id, host in hosts.items():
        if node_id in dead and host in in_use:
            continue
        before, gossiped = known.get(node_id), endpoints.get((network_id, node_id))
        if gossiped is not None:
            is_ready = gossiped.health == GOSSIP_HEALTH_HEALTHY or bool(before and before.is_ready)
            peers[node_id] = Peer(host, gossiped.vxlan_address, gossiped.tunnel_key, is_ready)
        elif before is not None:
            peers[node_id] = before
    return peers
