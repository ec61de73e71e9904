"""Converts networks between Docker's JSON and native objects. Performs no I/O."""

import re
from contextlib import suppress

from swarmpy.core.network.overlay import MTU_OPTION, OVERLAY, gateway_of, is_overlay
from swarmpy.dockerapi.swarm.exchange import meta, timestamp
from swarmpy.dockerapi.swarm.schema import NETWORK_SPEC, Json, decode
from swarmpy.dockerapi.swarm.snapshot import Snapshot
from swarmpy.dockerapi.swarm.stored import from_record, to_record
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec

VXLAN_OPTION = "com.docker.network.driver.overlay.vxlanid_list"


def network_to_native(docker: Json) -> tuple[NetworkSpec, list[str]]:
    """Convert a request that was decoded as NETWORK_SPEC, and return the spec and warnings.

    Raises:
        InvalidInput: the request uses a feature that cannot be provided.
    """
    for name, is_set, reason in (
        ("Ingress", docker.get("Ingress"), "published ports need no ingress network"),
        ("ConfigOnly", docker.get("ConfigOnly"), "there are no configuration networks"),
        ("ConfigFrom", docker.get("ConfigFrom"), "there are no configuration networks"),
        ("EnableIPv4=false", docker.get("EnableIPv4") is False, "IPv4 is always enabled"),
    ):
        if is_set:
            raise InvalidInput(f"{name} is not supported: {reason}")
    spec = NetworkSpec(
        name=docker["Name"],
        labels=docker["Labels"],
        driver=docker.get("Driver", "bridge"),
        internal=docker.get("Internal", False),
        attachable=docker.get("Attachable", False),
        ipv6=docker.get("EnableIPv6", False),
        docker=to_record({key: docker[key] for key in ("IPAM", "Options") if key in docker}),
    )
    warnings = _set_pools(docker.get("IPAM", {}), spec)
    for key, value in docker.get("Options", {}).items():
        if key == "encrypted" and is_overlay(spec):
            spec.encrypted = value.lower() not in {"false", "0"}
        elif key == MTU_OPTION and is_overlay(spec):
            if not re.fullmatch("[0-9]{1,9}", value):
                raise InvalidInput(f"option {key} is {value!r}, expected a number")
            spec.mtu_bytes = int(value)
        else:
            warnings.append(f"option {key} has no effect: swarm networks have no such option")
    return spec, warnings


def _set_pools(ipam: Json, spec: NetworkSpec) -> list[str]:
    if ipam.get("Driver", "default") != "default":
        raise InvalidInput(f"IPAM driver {ipam['Driver']!r} is not supported", remedy="remove it")
    ignored = {"Options"} & ipam.keys()
    for pool in ipam.get("Config", ()):
        subnet = pool.get("Subnet", "")
        field = "ipv6_subnet" if ":" in subnet else "subnet"
        if getattr(spec, field):
            raise InvalidInput("a network can have at most one IPv4 and one IPv6 subnet")
        setattr(spec, field, subnet)
        ignored |= pool.keys() - {"Subnet"}
    reason = "the swarm allocates network addresses"
    return [f"IPAM {name} has no effect: {reason}" for name in sorted(ignored)]


def _written(network: Network) -> Json:
    with suppress(InvalidInput):
        written: Json = decode(from_record(network.spec.docker), NETWORK_SPEC)
        return written
    return {}


def _pools(network: Network, written: Json) -> list[Json]:
    """Return the allocated subnets, with what was written for them."""
    given = {pool.get("Subnet"): pool for pool in written.get("IPAM", {}).get("Config", ())}
    pools = []
    if subnet := network.subnet:
        pools.append({"Subnet": subnet, "Gateway": gateway_of(network), **given.get(subnet, {})})
    if subnet := network.ipv6_subnet:
        pools.append({"Subnet": subnet, **given.get(subnet, {})})
    return pools


def _options(network: Network, written: Json) -> dict[str, str]:
    spec, options = network.spec, {}
    if spec.encrypted:
        options["encrypted"] = ""
    if spec.mtu_bytes:
        options[MTU_OPTION] = str(spec.mtu_bytes)
    if network.vxlan_id:
        options[VXLAN_OPTION] = str(network.vxlan_id)
    return {**options, **written.get("Options", {})}


def network_resource(network: Network, snapshot: Snapshot) -> Json:
    """Return the form that /networks uses."""
    spec, written = network.spec, _written(network)
    return {
        "Name": spec.name,
        "Id": network.id,
        "Created": timestamp(network.created_at_ms),
        "Scope": "swarm",
        "Driver": spec.driver or OVERLAY,
        "EnableIPv4": True,
        "EnableIPv6": spec.ipv6 or bool(network.ipv6_subnet),
        "IPAM": {
            "Driver": "default",
            "Options": written.get("IPAM", {}).get("Options"),
            "Config": _pools(network, written),
        },
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": False,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": None,
        "Options": _options(network, written) or None,
        "Labels": snapshot.labels_of(network) or None,
    }


def attached_network(network: Network, snapshot: Snapshot) -> Json:
    """Return the form that a task's NetworksAttachments use."""
    spec, written = network.spec, _written(network)
    driver = {"Name": spec.driver or OVERLAY}
    flags = {"IPv6Enabled": spec.ipv6, "Internal": spec.internal, "Attachable": spec.attachable}
    ipam: Json = {"Driver": {"Name": "default"}}
    requested = written.get("IPAM", {}).get("Config")
    return {
        **meta(network),
        "Spec": {
            "Name": spec.name,
            "Labels": snapshot.labels_of(network),
            "DriverConfiguration": {**driver, **_present(Options=written.get("Options"))},
            **_present(**flags),
            **({"IPAMOptions": ipam | _present(Configs=requested)} if "IPAM" in written else {}),
            "Scope": "swarm",
        },
        "DriverState": {**driver, **_present(Options=_options(network, written))},
        "IPAMOptions": ipam | _present(Configs=_pools(network, written)),
    }


def _present(**fields: object) -> Json:
    return {name: value for name, value in fields.items() if value}
