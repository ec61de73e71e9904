"""Overlay networks as one node sees them, and attachments for standalone containers.

There is no MAC learning and no flooding. Every node knows the location of each address in a network
and answers ARP requests locally. All nodes can therefore use the same gateway address.

An attachment connects containers that are not tasks. It is a pause task whose network namespace
they share. They get its address, DNS names and network policies, and no node has to track them.
"""

import re
import zlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from ipaddress import IPv4Address, IPv4Network, IPv6Address

from swarmpy.core.model.pod import PAUSE_IMAGE
from swarmpy.errors import WrongState
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec, ServiceSpec


def attachment(name: str, network: NetworkSpec, node_id: str) -> ServiceSpec:
    """Return the service spec for an attachment on a node.

    Raises WrongState if the network is not attachable.
    """
    if not network.attachable:
        raise WrongState(
            f"network {network.name} is not attachable",
            remedy="create it with --attachable, or set attachable: true in its stack file",
        )
    spec = ServiceSpec(name=name)
    spec.replicated.replicas = 1
    spec.task.containers.add(name="main", image=PAUSE_IMAGE)
    spec.task.networks.add(network=network.name)
    spec.task.placement.constraints.append(f"node.id=={node_id}")
    return spec


def is_same_attachment(spec: ServiceSpec, desired: ServiceSpec) -> bool:
    """Return whether an existing service is the desired attachment."""
    task = spec.task
    matches = (task.networks, task.placement) == (desired.task.networks, desired.task.placement)
    return matches and task.containers[0].image == PAUSE_IMAGE


OVERLAY = "overlay"
MTU_OPTION = "com.docker.network.driver.mtu"
"""Docker's driver option for a network's MTU."""
DRIVERS = ("", OVERLAY, "bridge", "host")
"""Empty means an overlay on nodes that support one, and a local bridge on the others."""
ENGINE_BRIDGE = re.compile(r"br-[0-9a-f]{12}")
"""The name of a bridge that the engine has created."""


@dataclass(frozen=True, slots=True)
class OverlayNetwork:
    """The desired state of one overlay network on one node."""

    network_id: str
    vxlan_id: int
    gateway: str
    """This node's gateway address in CIDR notation: 10.48.0.254/24."""
    mtu_bytes: int = 0
    """MTU of the containers' interfaces. 0 derives it from the underlay MTU."""
    peers: Mapping[str, str] = field(default_factory=dict)
    """Remote task address -> the data address of its node."""
    is_encrypted: bool = False
    ipv6_subnet: str = ""
    """The IPv6 subnet (CIDR) of a dual-stack network."""
    is_internal: bool = False
    """No traffic is routed into or out of the network."""
    keys: Mapping[str, bytes] = field(default_factory=dict)
    """Peer data address -> its public key. Traffic to a node without a key is dropped."""
    preshared: Mapping[bytes, bytes] = field(default_factory=dict, repr=False)
    """Public key -> preshared key for that peer. An omitted peer keeps its current key."""


def is_overlay(spec: NetworkSpec) -> bool:
    """Return whether a network is an overlay on the nodes that support overlays."""
    return spec.driver in {"", OVERLAY}


def must_be_overlay(spec: NetworkSpec) -> bool:
    """Return whether a node without overlay support must reject the network."""
    return spec.driver == OVERLAY


def is_encrypted(spec: NetworkSpec) -> bool:
    """Return whether an overlay's traffic between nodes is encrypted."""
    return is_overlay(spec) and (spec.encrypted or not spec.HasField("encrypted"))


def gateway_of(network: Network) -> str:
    """Return a network's gateway address, which is the same on every node and never changes.

    The network must have a subnet, either allocated or in its spec.
    """
    return network.spec.gateway or default_gateway(network.subnet or network.spec.subnet)


def gateway_cidr_of(network: Network) -> str:
    """Return the address of an allocated network's bridge, such as 10.48.0.254/24."""
    return f"{gateway_of(network)}/{IPv4Network(network.subnet).prefixlen}"


def default_gateway(subnet: str) -> str:
    """Return a subnet's second-to-last address. For the gateway of a network, use `gateway_of`."""
    return str(IPv4Network(subnet).broadcast_address - 1)


def engine_bridge_name(gateway_cidr: str) -> str:
    """Return the name for the engine's bridge of a network that has no default gateway.

    It has the form of the engine's own names. Because it is derived from the bridge's address, a
    node can tell this bridge from those of other Docker networks without any stored state.
    """
    return f"br-{sha256(gateway_cidr.encode()).hexdigest()[:12]}"


def short_address(address: str) -> bytes:
    """Return an IPv4 address, or a hash of an IPv6 one: many hosts have the same last bytes."""
    if ":" in address:
        return zlib.crc32(IPv6Address(address).packed).to_bytes(4)
    return bytes(map(int, address.split(".")))


def mac_of(address: str) -> str:
    """Return the MAC address of a container or a tunnel, which every node can derive."""
    return "02:42:" + short_address(address).hex(":")


def overlay_of(
    network: Network,
    peers: Mapping[str, str],
    keys: Mapping[str, bytes],
    preshared: Mapping[bytes, bytes],
) -> OverlayNetwork | None:
    """Return the desired state of a network, or None if it is not an allocated overlay.

    `keys` and `preshared` cover all known nodes.
    """
    if not is_overlay(network.spec) or not network.vxlan_id or not network.subnet:
        return None
    return OverlayNetwork(
        network_id=network.id,
        vxlan_id=network.vxlan_id,
        gateway=gateway_cidr_of(network),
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


def peer_of(
    address: str, endpoint: GossipEndpoint, subnet: IPv4Network, node_id: str
) -> str | None:
    """Return the data address of the remote node that has an address in the subnet, if any."""
    is_peer = (
        endpoint.owner_id != node_id and endpoint.vxlan_address and _is_within(address, subnet)
    )
    return endpoint.vxlan_address if is_peer else None


def first_host_in(network: Network, hosts: Iterable[str]) -> str:
    """Return the first host address that lies in the network's subnet, or "" if none."""
    if not network.subnet:
        return ""
    subnet = IPv4Network(network.subnet)
    return next((host for host in hosts if _is_within(host, subnet)), "")


def _is_within(address: str, subnet: IPv4Network) -> bool:
    try:
        return IPv4Address(address) in subnet
    except ValueError:
        return False


def needs_subnet(network: Network) -> bool:
    """Return whether tasks get their own addresses in this network."""
    return network.spec.driver != "host"
