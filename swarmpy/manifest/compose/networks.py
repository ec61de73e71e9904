"""Networks: what the file declares, and which a service joins."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import IPv4Address, IPv4Network

from swarmpy.core.network.overlay import MTU_OPTION, gateway_of
from swarmpy.manifest.compose.context import Context, read_external
from swarmpy.manifest.compose.service.host import OTHERS
from swarmpy.manifest.problems import nearest
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.tree import Items, Scalar
from swarmpy.pb.specs_pb2 import NetworkAttachment, NetworkSpec, ServiceSpec

DEFAULT = "default"
HOST = "host"
BRIDGE = "bridge"
DRIVERS = {BRIDGE: BRIDGE, "overlay": "overlay", "host": HOST}
OF_POOLS = dict.fromkeys(
    ("gateway", "ip_range", "aux_addresses"), "the swarm hands out a network's addresses"
)
OF_IPAM = dict.fromkeys(("driver", "options"), "the swarm hands out a network's addresses")
OF_ATTACHMENTS = {
    **dict.fromkeys(
        ("ipv6_address", "link_local_ips"),
        "each task gets an address of its own; the service's name leads there",
    ),
    "mac_address": "each task's is made from its address",
    "driver_opts": "the swarm's networks have no such options",
    "interface_name": "the engine names them",
}


def read_networks(file: Reader, context: Context) -> tuple[dict[str, str], list[NetworkSpec]]:
    """Return the file's network names -> the swarm's, and the networks to make."""
    names: dict[str, str] = {}
    specs: list[NetworkSpec] = []
    for name, network in file.sections("networks"):
        external, given = read_external(network)
        if external and (given or name) == HOST:
            names[name] = context.stored_name(HOST)  # made when a service is on it
            network.done()
            continue
        names[name] = given or (name if external else context.stored_name(name))
        spec = NetworkSpec(
            name=names[name],
            labels=network.filled("labels"),
            driver=_read_driver(network),
            internal=network.boolean("internal"),
            attachable=network.boolean("attachable"),
            ipv6=network.boolean("enable_ipv6"),
        )
        _read_subnets(network, spec)
        _read_options(network, spec)
        if not network.boolean("enable_ipv4", default=True):
            network.pass_over({"enable_ipv4": "every network speaks IPv4, too"})
        network.done()
        if not external:
            specs.append(spec)
    if DEFAULT not in names:
        names[DEFAULT] = context.stored_name(DEFAULT)
        if all(spec.name != names[DEFAULT] for spec in specs):
            specs.append(NetworkSpec(name=names[DEFAULT]))
    if all(spec.name != context.stored_name(HOST) for spec in specs):
        specs.append(NetworkSpec(name=context.stored_name(HOST), driver=HOST))
    return names, specs


def _read_driver(network: Reader) -> str:
    """Return the driver. Who writes bridge for one machine means a network of all that is there."""
    driver = network.choice("driver", DRIVERS, "")
    extension = network.section(EXTENSION)
    if extension is not None:
        is_of_node = extension.choice("scope", {"node": True, "swarm": False}, default=False)
        extension.done()
        if is_of_node and driver not in {"", BRIDGE}:
            extension.fault("scope", f"is node, and the driver is {driver}", "no driver")
        if is_of_node:
            return BRIDGE
    if driver == BRIDGE:
        place, path = network.place_of("driver"), network.path_of("driver")
        what = "'bridge' reaches containers on all nodes; x-swarmpy: {scope: node} keeps it to one"
        network.problems.warn(place, path, what)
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
    options.pass_over(dict.fromkeys(others, "the swarm's networks have no such option"))
    options.done()


def _read_subnets(network: Reader, spec: NetworkSpec) -> None:
    ipam = network.section("ipam")
    if ipam is None:
        return
    for pool in ipam.readers("config"):
        subnet = pool.text("subnet")
        field = "ipv6_subnet" if ":" in subnet else "subnet"
        if getattr(spec, field) and subnet:
            pool.fault("subnet", "is a second one", "one IPv4 and one IPv6 subnet a network")
        elif subnet:
            setattr(spec, field, subnet)
        pool.pass_over(OF_POOLS)
    ipam.pass_over(OF_IPAM)
    ipam.done()


def read_attachments(
    service: Reader, names: Mapping[str, str], context: Context
) -> list[NetworkAttachment]:
    """Return the networks of a service, the default one when it names none."""
    if service.text("network_mode"):
        return _of_mode(service, names, context)
    value = service.value("networks")
    if not _lists_networks(service):
        return [NetworkAttachment(network=names[DEFAULT])]
    wanted: dict[str, tuple[float, NetworkAttachment]] = {}
    if isinstance(value, Items):
        wanted = {name: (0, NetworkAttachment()) for name in service.texts("networks")}
    else:
        for name, section in service.sections("networks"):
            priority = section.number("gw_priority") or section.number("priority")
            attachment = NetworkAttachment(
                aliases=section.texts("aliases"), address=section.text("ipv4_address")
            )
            wanted[name] = (-priority, attachment)
            section.boolean("use_service_name_alias", default=True)
            section.pass_over(OF_ATTACHMENTS)
            section.done()
    attachments = []
    for name, (_, attachment) in sorted(wanted.items(), key=lambda one: one[1][0]):
        if name in names:
            attachment.network = names[name]
            attachments.append(attachment)
        else:
            add = f"add it under the file's networks: {name}: {{}}"
            remedy = nearest(name, names) or add
            service.fault("networks", f"network {name!r} is not declared", remedy=remedy)
    return attachments


def _lists_networks(service: Reader) -> bool:
    """Return whether `networks` is set. An empty list or mapping counts as unset."""
    value = service.value("networks")
    return isinstance(value, Scalar) or (value is not None and any(True for _ in value))


def check_addresses(
    specs: Mapping[str, ServiceSpec],
    networks: Iterable[NetworkSpec],
    sections: Mapping[str, Reader],
) -> None:
    """Record each address that is asked for and not of its network; take away those that the
    network itself has.
    """
    subnets = {one.name: one.subnet for one in networks if one.subnet}
    for name, spec in specs.items():
        for attachment in spec.task.networks:
            subnet = subnets.get(attachment.network)
            if not subnet or not attachment.address:
                continue
            section, shown = sections[name], f"ipv4_address {attachment.address}"
            if not _is_in(attachment.address, subnet):
                section.fault("networks", f"{shown} is not of the network", f"one of {subnet}")
            elif attachment.address == gateway_of(subnet):
                why = "has no effect: it is the gateway here; the service's name leads to it"
                place, path = section.place_of("networks"), section.path_of("networks")
                section.problems.warn(place, path, f"{shown} {why}")
                attachment.ClearField("address")


def _is_in(address: str, subnet: str) -> bool:
    try:
        return IPv4Address(address) in IPv4Network(subnet, strict=False)
    except ValueError:
        return True  # whoever checks the whole stack says what is wrong with either


def _of_mode(
    service: Reader, names: Mapping[str, str], context: Context
) -> list[NetworkAttachment]:
    mode = service.text("network_mode")
    if _lists_networks(service):
        service.fault("network_mode", "is given, and networks too", remedy="keep one of them")
    match mode.partition(":")[0]:
        case "host":
            return [NetworkAttachment(network=context.stored_name(HOST))]
        case "none" | "service":  # the latter joins that one's pod: shared_network.py
            return []
        case "bridge" | "default":
            return [NetworkAttachment(network=names[DEFAULT])]
        case "container":
            service.fault("network_mode", f"{mode!r} is of another container", remedy=OTHERS)
        case _:
            service.fault("network_mode", f"found {mode!r}", "host, none or bridge")
    return []
