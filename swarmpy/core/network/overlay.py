"""What an overlay is: one network on many nodes, and what one node must know of the others.

Nothing is learnt and nothing is flooded. Every node is told where each address of a network is,
and answers for all of them itself. So all nodes can have the same gateway address: nobody ever
asks another node for it.

A place on a network for containers that are no tasks.

It is a task that does nothing; they share its network namespace. So they have its address, its
names and its policies, and no node needs to know of them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network

from swarmpy.core.model.pod import PAUSE_IMAGE
from swarmpy.errors import WrongState
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.objects_pb2 import Network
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


OVERLAY = "overlay"
MTU_OPTION = "com.docker.network.driver.mtu"
"""What Docker calls the size of a network's packets."""
DRIVERS = ("", OVERLAY, "bridge", "host")
"""Empty is an overlay on every node that can make one, and the node's own bridge elsewhere."""


@dataclass(frozen=True, slots=True)
class OverlayNetwork:
    """One overlay as one node is to have it."""

    network_id: str
    vxlan_id: int
    gateway: str
    """Of this node's end, in CIDR form: 10.48.0.254/24."""
    mtu_bytes: int = 0
    """Of the containers' ends; 0: what the way between nodes allows."""
    peers: Mapping[str, str] = field(default_factory=dict)
    """Address of a task of another node -> that node's data address."""
    is_encrypted: bool = False
    ipv6_subnet: str = ""
    """CIDR, of who has IPv6 addresses, too."""
    is_internal: bool = False
    """Nothing leads out of it or into it."""
    keys: Mapping[str, bytes] = field(default_factory=dict)
    """Data address of another node -> its public key. What goes to a node without one is lost."""
    preshared: Mapping[bytes, bytes] = field(default_factory=dict, repr=False)
    """Public key -> what goes into handshakes with it. Who is left out keeps the one it has."""


def is_overlay(spec: NetworkSpec) -> bool:
    """Say whether a network is one overlay over all nodes, where they can make it."""
    return spec.driver in {"", OVERLAY}


def must_be_overlay(spec: NetworkSpec) -> bool:
    """Say whether a node that can make no overlays must refuse it."""
    return spec.driver == OVERLAY


def is_encrypted(spec: NetworkSpec) -> bool:
    """Say whether frames of an overlay are to be read by its nodes alone."""
    return is_overlay(spec) and (spec.encrypted or not spec.HasField("encrypted"))


def gateway_of(subnet: str) -> str:
    """Return the address that is the way out of a network, on every node the same."""
    return str(IPv4Network(subnet).broadcast_address - 1)


def mac_of(address: str) -> str:
    """Return the MAC address of the container with this IPv4 address: every node can tell."""
    return "02:42:" + bytes(map(int, address.split("."))).hex(":")


def overlay_of(
    network: Network,
    peers: Mapping[str, str],
    keys: Mapping[str, bytes],
    preshared: Mapping[bytes, bytes],
) -> OverlayNetwork | None:
    """Return what a node makes of a network; None when it is no overlay, or not allocated.

    `keys` and `preshared` are those of all nodes that are known.
    """
    if not is_overlay(network.spec) or not network.vxlan_id or not network.subnet:
        return None
    return OverlayNetwork(
        network_id=network.id,
        vxlan_id=network.vxlan_id,
        gateway=f"{gateway_of(network.subnet)}/{IPv4Network(network.subnet).prefixlen}",
        mtu_bytes=network.spec.mtu_bytes,
        ipv6_subnet=network.ipv6_subnet,
        is_internal=network.spec.internal,
        peers=peers,
        is_encrypted=is_encrypted(network.spec),
        keys={node: keys[node] for node in set(peers.values()) if node in keys}
        if is_encrypted(network.spec)
        else {},
        preshared=preshared,
    )


def peer_of(address: str, one: GossipEndpoint, subnet: IPv4Network, node_id: str) -> str | None:
    """Return the data address of the other node that has an address of a network, if any has."""
    is_peer = one.owner_id != node_id and one.vxlan_address and _is_within(address, subnet)
    return one.vxlan_address if is_peer else None


def held_in(network: Network, hosts: Iterable[str]) -> str:
    """Return the first host whose address is one of a network's; "" when none is."""
    if not network.subnet:
        return ""
    subnet = IPv4Network(network.subnet)
    return next((host for host in hosts if _is_within(host, subnet)), "")


def _is_within(address: str, subnet: IPv4Network) -> bool:
    try:
        return IPv4Address(address) in subnet
    except ValueError:
        return False
