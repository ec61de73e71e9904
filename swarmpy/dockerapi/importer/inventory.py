"""Converts the objects of a Docker Swarm to native specs, grouped by stack. Performs no I/O."""

import base64
import re
from collections import defaultdict
from collections.abc import Iterable, MutableMapping
from dataclasses import dataclass, field
from ipaddress import ip_network
from typing import Any

from swarmpy.core.model.template_text import is_template
from swarmpy.core.network.overlay import OVERLAY
from swarmpy.dockerapi.importer.placement import adapt_placement
from swarmpy.dockerapi.importer.source import DockerSwarm
from swarmpy.dockerapi.swarm.network_view import VXLAN_OPTION, network_to_native
from swarmpy.dockerapi.swarm.schema import NETWORK_SPEC, Json, decode, decode_service_spec
from swarmpy.dockerapi.swarm.to_native import DEFAULT_BRIDGE, STACK_LABEL, Conversion, to_native
from swarmpy.errors import InvalidInput
from swarmpy.manifest.compose.networks import HOST
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec, ServiceSpec, VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME

KINDS = ("networks", "volumes", "configs", "secrets")
"""The top-level Compose sections, which are also fields of StackSpec."""


@dataclass(slots=True)
class Resource:
    """A network, volume, config or secret."""

    spec: Any
    stack: str
    """The stack that it was deployed with, or ""."""
    users: set[str] = field(default_factory=set)
    """The stacks whose services use it. "" stands for the services without a stack."""


@dataclass(slots=True)
class Inventory:
    stacks: dict[str, list[ServiceSpec]] = field(default_factory=dict)
    """The services by the name of their stack, which is "" if they have none."""
    resources: dict[str, dict[str, Resource]] = field(
        default_factory=lambda: {kind: {} for kind in KINDS}
    )
    """Kind -> name -> resource."""
    node_labels: dict[str, dict[str, str]] = field(default_factory=dict)
    """By hostname."""
    warnings: list[str] = field(default_factory=list)

    def add(self, kind: str, spec: Any) -> None:
        stack = _take_stack(spec.labels)
        self.resources[kind].setdefault(spec.name, Resource(spec, stack))

    def is_shared(self, resource: Resource) -> bool:
        """Return whether it has to exist before the stacks, because no single one owns it."""
        stack = resource.stack
        return not stack or stack not in self.stacks or bool(resource.users - {stack})


class UniqueNames:
    """Makes distinct names that are safe as file names, stack names and Compose keys."""

    def __init__(self, reserved: Iterable[str] = (), *, allow_dots: bool = True) -> None:
        self._taken = set(reserved)
        self._unsafe = re.compile("[^a-zA-Z0-9_.-]" if allow_dots else "[^a-zA-Z0-9_-]")

    def claim(self, wanted: str) -> str:
        base = self._unsafe.sub("-", wanted).lstrip("_.-")[:100] or "unnamed"
        name, number = base, 1
        while name.lower() in self._taken:  # some file systems ignore the case
            number += 1
            name = f"{base}-{number}"
        self._taken.add(name.lower())
        return name


def references(spec: ServiceSpec) -> list[tuple[str, Any, str]]:
    """Return (kind, message, field) for each field that names a resource."""
    container = spec.task.containers[0]
    volumes = [one for one in container.mounts if one.type == MOUNT_TYPE_VOLUME and one.source]
    return [
        *(("networks", one, "network") for one in spec.task.networks if one.network != HOST),
        *(("volumes", one, "source") for one in volumes),
        *(("configs", one, "name") for one in container.configs),
        *(("secrets", one, "name") for one in container.secrets),
    ]


def take_inventory(swarm: DockerSwarm) -> Inventory:
    """Convert everything. An object that cannot be converted is left out with a warning."""
    inventory = Inventory()
    _add_networks(swarm, inventory)
    _add_files(swarm, inventory)
    hostnames = {row["ID"]: row.get("Description", {}).get("Hostname", "") for row in swarm.nodes}
    hostnames = {node_id: name for node_id, name in hostnames.items() if name}
    for row in swarm.nodes:
        name, availability = hostnames.get(row["ID"]), row["Spec"].get("Availability", "active")
        if name and row["Spec"].get("Labels"):
            inventory.node_labels[name] = row["Spec"]["Labels"]
        if name and availability != "active":
            inventory.warnings.append(f"node {name}: availability {availability} is not imported")
    tasks: defaultdict[str, list[Json]] = defaultdict(list)
    for task in swarm.tasks:
        tasks[task.get("ServiceID", "")].append(task)
    network_names = {row["Id"]: row["Name"] for row in swarm.networks}
    for row in sorted(swarm.services, key=lambda row: row["Spec"]["Name"]):
        name = row["Spec"]["Name"]
        try:
            result = to_native(decode_service_spec(row["Spec"]), network_names)
            adapt_placement(result, tasks[row["ID"]], hostnames)
            _keep_assigned_ports(result.spec, row)
            _add_service(result, inventory)
        except InvalidInput as error:
            inventory.warnings.append(f"service {name} is left out: {error.message}")
        else:
            inventory.warnings += [f"service {name}: {text}" for text in result.warnings]
    return inventory


def _take_stack(labels: MutableMapping[str, str]) -> str:
    """Remove the labels that `docker stack deploy` adds, and return the stack that they name."""
    labels.pop("com.docker.stack.image", None)
    return labels.pop(STACK_LABEL, "")


def _keep_assigned_ports(spec: ServiceSpec, row: Json) -> None:
    """Clients may rely on the ports that Docker chose for those without a published port."""
    assigned = row.get("Endpoint", {}).get("Ports") or []
    if len(assigned) == len(spec.endpoint.ports):
        for port, actual in zip(spec.endpoint.ports, assigned, strict=True):
            if not port.published and port.target == actual.get("TargetPort"):
                port.published = actual.get("PublishedPort", 0)


def _add_service(result: Conversion, inventory: Inventory) -> None:
    spec, task = result.spec, result.spec.task
    stack = _take_stack(spec.labels)
    _take_stack(task.containers[0].labels)
    task.force_update = 0
    if len(task.placement.platforms) != 1 or not task.placement.platforms[0].architecture:
        del task.placement.platforms[:]  # the platforms of a multi-platform image
    for position in reversed(range(len(task.networks))):
        if task.networks[position].network == DEFAULT_BRIDGE:
            del task.networks[position]
    used = [(kind, getattr(message, name)) for kind, message, name in references(spec)]
    for kind, name in used:
        if kind != "volumes" and name not in inventory.resources[kind]:
            raise InvalidInput(f"it needs {kind[:-1]} {name}, which is not imported")
    for volume in result.volumes:
        inventory.add("volumes", volume)
    for kind, name in used:
        if kind == "volumes":
            inventory.add(kind, VolumeSpec(name=name))
        if kind == "volumes" and is_template(name) and ".Service.Name" in name and not stack:
            result.warnings.append(f"volume {name} starts empty, because the name changes")
        inventory.resources[kind][name].users.add(stack)
    inventory.stacks.setdefault(stack, []).append(spec)


def _add_networks(swarm: DockerSwarm, inventory: Inventory) -> None:
    requested = {
        network["ID"]
        for task in swarm.tasks
        for network in (one["Network"] for one in task.get("NetworksAttachments") or ())
        if network["Spec"].get("IPAMOptions", {}).get("Configs")
    }
    for row in sorted(swarm.networks, key=lambda row: row["Name"]):
        name = row["Name"]
        if row.get("Scope") != "swarm" or row.get("Ingress") or name in {HOST, DEFAULT_BRIDGE}:
            continue
        if row["Driver"] != OVERLAY:
            reason = f"driver {row['Driver']} is not supported"
            inventory.warnings.append(f"network {name} is left out: {reason}")
            continue
        pools = [] if row["Id"] in requested else swarm.address_pools
        try:
            spec, warnings = network_to_native(_network_request(row, pools))
        except InvalidInput as error:
            inventory.warnings.append(f"network {name} is left out: {error.message}")
            continue
        inventory.warnings += [f"network {name}: {text}" for text in warnings]
        inventory.add("networks", spec)


def _network_request(row: Json, address_pools: list[str]) -> Json:
    """Return a network without what Docker assigned, such as subnets of its `address_pools`."""
    request: Json = decode({**row, "ConfigFrom": None, "EnableIPv4": None}, NETWORK_SPEC)
    request.get("Options", {}).pop(VXLAN_OPTION, None)
    ipam, kept = request.get("IPAM", {}), []
    for config in ipam.get("Config", ()):
        subnet = ip_network(config["Subnet"], strict=False)
        if not any(subnet.network_address in ip_network(pool) for pool in address_pools):
            kept.append(config)
        if config.get("Gateway") == str(subnet.network_address + 1):
            del config["Gateway"]
    ipam["Config"] = kept
    return request


def _add_files(swarm: DockerSwarm, inventory: Inventory) -> None:
    for kind, rows in (("configs", swarm.configs), ("secrets", swarm.secrets)):
        for source in sorted((row["Spec"] for row in rows), key=lambda spec: spec["Name"]):
            spec = (ConfigSpec if kind == "configs" else SecretSpec)(
                name=source["Name"],
                labels=source.get("Labels"),
                template=bool((source.get("Templating") or {}).get("Name")),
            )
            if kind == "configs":
                spec.data = base64.b64decode(source.get("Data") or "")
            if driver := (source.get("Driver") or {}).get("Name"):
                reason = f"driver {driver} is not supported; supply the value as a file"
                inventory.warnings.append(f"secret {spec.name}: {reason}")
            inventory.add(kind, spec)
