"""Translates swarm networks into Docker network and endpoint settings. Performs no I/O."""

from collections.abc import Sequence
from typing import Any

from swarmpy.core.network.dual_stack import ipv6_counterpart
from swarmpy.core.network.overlay import (
    MTU_OPTION,
    engine_bridge_name,
    gateway_cidr_of,
    gateway_of,
    mac_of,
)
from swarmpy.interfaces import Bridge
from swarmpy.pb.objects_pb2 import Network, NetworkAddress

NETWORK_LABEL = "swarmpy.network"
PREFIX = "swarmpy-"
BRIDGE_OPTION = "com.docker.network.bridge.name"


def network_name(network_id: str) -> str:
    """Return the engine's name of a network: the same on every engine."""
    return PREFIX + network_id


def is_host(network: Network) -> bool:
    """Return whether this is the host network."""
    return network.spec.driver == "host"


def network_body(network: Network, bridge: Bridge | None = None) -> dict[str, Any]:
    """Return the body of POST /networks/create. Without `bridge`, the engine creates one."""
    body: dict[str, Any] = {
        "Name": network_name(network.id),
        "CheckDuplicate": True,
        "Driver": "bridge",
        "Internal": network.spec.internal,
        "Labels": {**network.spec.labels, NETWORK_LABEL: network.id},
    }
    if network.subnet:
        gateway = gateway_of(network)
        subnets = [{"Subnet": network.subnet, "Gateway": gateway}]
        if network.ipv6_subnet:
            ipv6 = ipv6_counterpart(gateway, network.subnet, network.ipv6_subnet)
            subnets.append({"Subnet": network.ipv6_subnet, "Gateway": ipv6})
        body["EnableIPv6"] = bool(network.ipv6_subnet)
        body["IPAM"] = {"Config": subnets}
    if bridge is not None:
        body["Options"] = {BRIDGE_OPTION: bridge.name, MTU_OPTION: str(bridge.mtu_bytes)}
    elif network.spec.gateway:
        body["Options"] = {BRIDGE_OPTION: engine_bridge_name(gateway_cidr_of(network))}
    return body


def endpoint_of(
    service_name: str,
    network: Network,
    address: NetworkAddress | None,
    stack_networks: Sequence[str],
) -> dict[str, Any]:
    """Return a container's endpoint settings for one network: its addresses and DNS aliases."""
    names = [service_name, short_name(service_name, stack_networks)]
    endpoint: dict[str, Any] = {}
    if address is not None:
        names += address.aliases
        own = address.address.partition("/")[0]
        endpoint["IPAMConfig"] = {"IPv4Address": own}
        endpoint["MacAddress"] = mac_of(own)  # from version 28 on, the engine picks a random one
        if network.ipv6_subnet:
            ipv6 = ipv6_counterpart(own, network.subnet, network.ipv6_subnet)
            endpoint["IPAMConfig"]["IPv6Address"] = ipv6
    endpoint["Aliases"] = list(dict.fromkeys(filter(None, names)))
    return endpoint


def short_name(service_name: str, stack_networks: Sequence[str]) -> str:
    """Return "web" for the service "shop_web" whose stack has a network "shop_default".

    The stack name is the common prefix of the service and network names, up to a "_". A service
    that uses no network of its stack keeps its full name.
    """
    if not stack_networks:
        return service_name
    first, last = min([service_name, *stack_networks]), max([service_name, *stack_networks])
    same = next(
        (at for at, (a, b) in enumerate(zip(first, last, strict=False)) if a != b), len(first)
    )
    stack, underscore, _ = first[:same].rpartition("_")
    return service_name.removeprefix(stack + underscore)
