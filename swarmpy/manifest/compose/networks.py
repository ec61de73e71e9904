"""Reads the top-level `networks`, and a service's network attachments."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple

from swarmpy.core.allocator.gateways import drop_address, propose_gateway, static_addresses
from swarmpy.core.network.overlay import MTU_OPTION, default_gateway
from swarmpy.core.validation.errors import NAME
from swarmpy.core.validation.network import is_host_address
from swarmpy.core.validation.service import allows_static_address
from swarmpy.manifest.compose.context import Context, read_external
from swarmpy.manifest.compose.service.container_names import ONE_STACK, unknown_container
from swarmpy.manifest.problems import suggest_name
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.tree import Scalar, SequenceNode
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.specs_pb2 import NetworkAttachment, NetworkSpec, ServiceSpec, StackSpec

DEFAULT = "default"
HOST = "host"
BRIDGE = "bridge"
MODES = (HOST, "none", BRIDGE)
DRIVERS = {BRIDGE: BRIDGE, "overlay": "overlay", "host": HOST}
OWN_IPAM = "the swarm allocates network addresses"
OWN_GATEWAY = (
    "a new network's gateway is the subnet's second-to-last address, unless a service requests "
    "that; use it to reach the node"
)
REFUSED_DRIVERS = {
    **dict.fromkeys(
        ("macvlan", "ipvlan"), "use network_mode: host or published ports to be on the node's LAN"
    ),
    **dict.fromkeys(("none", "null"), "use network_mode: none, or internal: true"),
    **dict.fromkeys(("nat", "l2bridge", "transparent"), "remove it: it is for Windows"),
}
BRIDGE_OPTION = "com.docker.network.bridge."
_TRUE = ("", "1", "t", "true")
RESTRICTING_OPTIONS = {
    "enable_icc": (_TRUE, "remove it, and give services that must not connect separate networks"),
    "enable_ip_masquerade": (_TRUE, "remove it, and use internal: true"),
    "host_binding_ipv4": (("", "0.0.0.0"), "remove it, and put the address in each port"),  # noqa: S104
}
"""Option of Docker's bridge driver -> the values that restrict nothing, and what to do instead."""
IGNORED_ATTACHMENT_KEYS = {
    **dict.fromkeys(
        ("ipv6_address", "link_local_ips"),
        "each task gets its own address; use the service's DNS name",
    ),
    "mac_address": "a task's MAC address is derived from its IP address",
    "driver_opts": "swarm networks have no such options",
    "interface_name": "the engine names the interfaces",
}


class DeclaredNetworks(NamedTuple):
    names: dict[str, str]
    """Each network's swarm-wide name by its name in the file."""
    specs: list[NetworkSpec]
    """The stack's own networks."""
    pools: dict[str, Reader]
    """The entry of `ipam.config` that has a network's IPv4 subnet, by swarm-wide name."""


def read_networks(file: Reader, context: Context) -> DeclaredNetworks:
    names: dict[str, str] = {}
    specs: list[NetworkSpec] = []
    pools: dict[str, Reader] = {}
    for name, network in file.sections("networks"):
        external, explicit_name = read_external(network)
        if external and (explicit_name or name) == HOST:
            names[name] = context.stored_name(HOST)  # created only if a service uses it
            network.done()
            continue
        names[name] = explicit_name or (name if external else context.stored_name(name))
        spec = NetworkSpec(
            name=names[name],
            labels=network.string_map("labels"),
            driver=_read_driver(network),
            internal=network.boolean("internal"),
            attachable=network.boolean("attachable"),
            ipv6=network.boolean("enable_ipv6"),
        )
        if (pool := _read_subnets(network, spec)) is not None:
            pools[spec.name] = pool
        _read_options(network, spec)
        if not network.boolean("enable_ipv4", default=True):
            network.warn_ignored({"enable_ipv4": "IPv4 is always enabled"})
        network.done()
        if not external:
            specs.append(spec)
    if DEFAULT not in names:
        names[DEFAULT] = context.stored_name(DEFAULT)
        if all(spec.name != names[DEFAULT] for spec in specs):
            specs.append(NetworkSpec(name=names[DEFAULT]))
    if all(spec.name != context.stored_name(HOST) for spec in specs):
        specs.append(NetworkSpec(name=context.stored_name(HOST), driver=HOST))
    return DeclaredNetworks(names, specs, pools)


def _read_driver(network: Reader) -> str:
    """Return the driver. `bridge` in a single-host file means a network for all containers."""
    driver = network.choice("driver", DRIVERS, "", REFUSED_DRIVERS)
    extension = network.section(EXTENSION)
    if extension is not None:
        is_node_scoped = extension.choice("scope", {"node": True, "swarm": False}, default=False)
        extension.done()
        if is_node_scoped and driver not in {"", BRIDGE}:
            extension.error("scope", f"node conflicts with driver {driver}", "no driver")
        if is_node_scoped:
            return BRIDGE
    if driver == BRIDGE:
        place, path = network.position_of("driver"), network.path_of("driver")
        what = "'bridge' spans all nodes here; x-swarmpy: {scope: node} limits it to one"
        network.problems.warn(place, path, what, harmless=True)
        return ""
    return driver


def _read_options(network: Reader, spec: NetworkSpec) -> None:
    options = network.section("driver_opts")
    if options is None:
        return
    if "encrypted" in options.names():
        spec.encrypted = not options.text("encrypted") or options.boolean("encrypted")
    spec.mtu_bytes = options.integer(MTU_OPTION)
    others = [name for name in options.names() if name not in {"encrypted", MTU_OPTION}]
    for name in others:
        harmless, remedy = RESTRICTING_OPTIONS.get(name.removeprefix(BRIDGE_OPTION), ((), ""))
        if remedy and options.text(name).lower() not in harmless:
            options.error(name, "restricts access but is not supported", remedy=remedy)
    options.warn_ignored(dict.fromkeys(others, "swarm networks have no such option"))
    options.done()


def _read_subnets(network: Reader, spec: NetworkSpec) -> Reader | None:
    """Return the entry with the IPv4 subnet. Its `gateway` is left to `propose_gateways`."""
    ipam = network.section("ipam")
    if ipam is None:
        return None
    ipv4_pool = None
    for pool in ipam.readers("config"):
        subnet = pool.text("subnet")
        field = "ipv6_subnet" if ":" in subnet else "subnet"
        if getattr(spec, field) and subnet:
            pool.warn_ignored({"subnet": "a network uses only its first subnet of each IP version"})
        elif subnet:
            setattr(spec, field, subnet)
        if ipv4_pool is None and spec.subnet:
            ipv4_pool = pool
            pool.value("gateway")
        else:
            pool.warn_ignored({"gateway": OWN_GATEWAY})
        pool.warn_ignored(dict.fromkeys(("ip_range", "aux_addresses"), OWN_IPAM), harmless=True)
    is_default = ipam.text("driver", "default") == "default"
    ipam.warn_ignored(dict.fromkeys(("driver", "options"), OWN_IPAM), harmless=is_default)
    ipam.done()
    return ipv4_pool


def read_attachments(
    service: Reader, names: Mapping[str, str], context: Context
) -> list[NetworkAttachment]:
    """Return the networks of a service, or the default network if it lists none."""
    if service.text("network_mode"):
        return _read_network_mode(service, names, context)
    value = service.value("networks")
    if not _lists_networks(service):
        return [NetworkAttachment(network=names[DEFAULT])]
    requested: dict[str, tuple[float, NetworkAttachment]] = {}
    if isinstance(value, SequenceNode):
        requested = {name: (0, NetworkAttachment()) for name in service.texts("networks")}
    else:
        for name, section in service.sections("networks"):
            priority = section.number("gw_priority") or section.number("priority")
            attachment = NetworkAttachment(
                aliases=section.texts("aliases"), address=section.text("ipv4_address")
            )
            requested[name] = (-priority, attachment)
            section.boolean("use_service_name_alias", default=True)
            section.warn_ignored(IGNORED_ATTACHMENT_KEYS)
            section.done()
    attachments = []
    for name, (_, attachment) in sorted(requested.items(), key=lambda item: item[1][0]):
        if name in names:
            attachment.network = names[name]
            attachments.append(attachment)
        else:
            add = f"add it to the top-level networks: {name}: {{}}"
            remedy = suggest_name(name, names) or add
            service.error("networks", f"network {name!r} is not declared", remedy=remedy)
    return attachments


def _lists_networks(service: Reader) -> bool:
    """Return whether `networks` is set. An empty list or mapping counts as unset."""
    value = service.value("networks")
    return isinstance(value, Scalar) or (value is not None and any(True for _ in value))


def propose_gateways(networks: DeclaredNetworks, services: Collection[ServiceSpec]) -> None:
    """Set another gateway in each network whose default one is the static address of a service.

    `services` includes those of inactive profiles, because a network's gateway cannot change later.
    """
    for spec in networks.specs:
        if (pool := networks.pools.get(spec.name)) is None:
            continue
        requests = static_addresses(services, spec.name)
        requested = {
            attachment.address
            for service, attachment in requests
            if allows_static_address(service) and is_host_address(attachment.address, spec.subnet)
        }
        declared = pool.text("gateway")
        if requested and default_gateway(spec.subnet) in requested:
            spec.gateway = propose_gateway(spec.subnet, declared, requested)
        if declared != spec.gateway:
            pool.warn_ignored({"gateway": OWN_GATEWAY})


def drop_default_gateways(stack: StackSpec) -> Iterator[Finding]:
    """Clear the requests for a default gateway by services that can have no static address.

    Validation would refuse them, but such files have always been deployed without the address.
    """
    for network in stack.networks:
        for service, attachment in static_addresses(stack.services, network.name):
            if not is_host_address(attachment.address, network.subnet):
                continue
            is_default_gateway = attachment.address == default_gateway(network.subnet)
            if is_default_gateway and not allows_static_address(service):
                yield drop_address(
                    stack,
                    service.name,
                    attachment,
                    reason="the service can run several tasks at once",
                    remedy="connect to it by name, or give it another address, one replica and "
                    "the update order stop-first",
                )


def check_addresses(
    specs: Mapping[str, ServiceSpec],
    networks: Iterable[NetworkSpec],
    sections: Mapping[str, Reader],
) -> None:
    """Report static addresses outside their subnet."""
    subnets = {network.name: network.subnet for network in networks if network.subnet}
    for name, spec in specs.items():
        for attachment in spec.task.networks:
            subnet = subnets.get(attachment.network)
            if not subnet or not attachment.address:
                continue
            section, subject = sections[name], f"ipv4_address {attachment.address}"
            if not _is_in_subnet(attachment.address, subnet):
                section.error(
                    "networks", f"{subject} is outside the subnet", f"an address in {subnet}"
                )


def _is_in_subnet(address: str, subnet: str) -> bool:
    try:
        return IPv4Address(address) in IPv4Network(subnet, strict=False)
    except ValueError:
        return True  # stack validation reports the invalid address or subnet


def _read_network_mode(
    service: Reader, names: Mapping[str, str], context: Context
) -> list[NetworkAttachment]:
    mode = service.text("network_mode")
    if _lists_networks(service):
        service.error("network_mode", "cannot be combined with networks", remedy="keep one of them")
    match mode.partition(":")[0]:
        case "host":
            return [NetworkAttachment(network=context.stored_name(HOST))]
        case "none" | "service":  # see service/shared_namespaces.py
            return []
        case "bridge" | "default":
            return [NetworkAttachment(network=names[DEFAULT])]
        case "container":
            service.error("network_mode", unknown_container(mode), remedy=ONE_STACK)
        case _:
            remedy = "" if mode in {*names, *names.values()} else suggest_name(mode, MODES)
            if NAME.fullmatch(mode) and not remedy:  # the name of a network, which may be external
                return [NetworkAttachment(network=names.get(mode, mode))]
            expected = f"{', '.join(MODES)} or the name of a network"
            service.error("network_mode", f"found {mode!r}", expected, remedy)
    return []
