"""Renders an inventory as the files of an import directory. Performs no I/O.

STACK.yaml      one Compose file for each stack
configs/NAME    the data of the configs
secrets/NAME    where the files expect the values of the secrets, which Docker does not return
prepare.sh      creates what belongs to no single stack, and labels the nodes
"""

import shlex
from collections.abc import Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any

from swarmpy.core.model.template_text import is_template
from swarmpy.core.network.overlay import MTU_OPTION
from swarmpy.dockerapi.importer.inventory import KINDS, Inventory, UniqueNames, references
from swarmpy.manifest.compose.networks import HOST
from swarmpy.manifest.export.stack import dump_compose, export_stack_document
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec

STANDALONE = "standalone"
"""The stack for the services that had none."""
SCRIPT = "prepare.sh"
SCRIPT_HEAD = """#!/bin/sh
# Creates the objects that belong to no single stack, and labels the nodes that have joined.
# Run it before deploying the stacks, and again after each node joins. Existing objects are kept.
set -eu
cd "$(dirname "$0")"
exists() { swarmpy "$1" inspect -- "$2" >/dev/null 2>&1; }
"""


@dataclass(slots=True)
class Rendered:
    files: dict[str, bytes] = field(default_factory=dict)
    """By relative path. No part of a path is taken unchanged from the source unless it is safe."""
    stacks: dict[str, str] = field(default_factory=dict)
    """Stack name -> the path of its Compose file."""
    secrets: dict[str, str] = field(default_factory=dict)
    """Secret name -> the path at which its value has to be supplied."""
    warnings: list[str] = field(default_factory=list)


def render(inventory: Inventory) -> Rendered:
    result = Rendered(warnings=list(inventory.warnings))
    secrets = inventory.resources["secrets"]
    for name in [name for name, secret in secrets.items() if not secret.users]:
        result.warnings.append(f"secret {name} is left out: no imported service uses it")
        del secrets[name]
    paths = {}
    for kind in ("configs", "secrets"):
        names = UniqueNames()
        paths[kind] = {name: f"{kind}/{names.claim(name)}" for name in inventory.resources[kind]}
    result.secrets = paths["secrets"]
    for name, config in inventory.resources["configs"].items():
        result.files[paths["configs"][name]] = config.spec.data
    stack_names = UniqueNames(allow_dots=False)
    for old in sorted(inventory.stacks, key=lambda name: (not name, name)):
        name = stack_names.claim(old[:60] or STANDALONE)
        document = _compose_document(old, name, inventory, paths, result.warnings)
        result.stacks[name] = f"{name}.yaml"
        result.files[f"{name}.yaml"] = dump_compose(document).encode()
    lines = "".join(f"{line}\n" for line in _script_lines(inventory, paths))
    result.files[SCRIPT] = (SCRIPT_HEAD + lines).encode()
    return result


def _compose_document(
    old: str,
    name: str,
    inventory: Inventory,
    paths: Mapping[str, Mapping[str, str]],
    warnings: list[str],
) -> dict[str, Any]:
    """Export the stack with every resource under a key of its own, then restore the real names."""
    stack, keys = StackSpec(name=name), {}
    for kind in KINDS:
        names = UniqueNames([HOST] if kind == "networks" else [])
        for real, resource in inventory.resources[kind].items():
            if old in resource.users or (old and resource.stack == old and not resource.users):
                keys[kind, real] = names.claim(real.removeprefix(f"{old}_"))
                getattr(stack, kind).append(resource.spec)
                getattr(stack, kind)[-1].name = f"{name}_{keys[kind, real]}"
    service_keys = UniqueNames()
    network_keys = UniqueNames([HOST, *(key.lower() for key in keys.values())])
    for source in inventory.stacks[old]:
        spec, key = deepcopy(source), service_keys.claim(source.name.removeprefix(f"{old}_"))
        _rename(spec, f"{name}_{key}", key, warnings)
        for kind, message, attribute in references(spec):
            setattr(message, attribute, f"{name}_{keys[kind, getattr(message, attribute)]}")
        if not spec.task.networks:  # the default network would connect it to the other services
            network = stack.networks.add(name=f"{name}_{network_keys.claim(key)}")
            spec.task.networks.add(network=network.name)
        stack.services.append(spec)
    document, missing = export_stack_document(stack)
    warnings += [f"stack {name}: {path} has no Compose key and is left out" for path in missing]
    for (kind, real), key in keys.items():
        entry = document[kind][key]
        if kind in paths:
            entry.pop("content", None)
            entry["file"] = f"./{paths[kind][real]}"
        if inventory.is_shared(inventory.resources[kind][real]):
            entry = {"external": True}
        is_implied = real == (key if "external" in entry else f"{name}_{key}")
        document[kind][key] = entry if is_implied else {"name": real, **entry}
    return document


def _rename(spec: ServiceSpec, name: str, key: str, warnings: list[str]) -> None:
    """Give a service the prefix of its stack. Its key and its old name resolve on its networks."""
    if name != spec.name:
        warnings.append(f"service {spec.name} is renamed to {name}; the old name still resolves")
    for attachment in spec.task.networks:
        aliases = dict.fromkeys([*attachment.aliases, spec.name])
        attachment.aliases[:] = [alias for alias in aliases if alias not in {key, name}]
        if attachment.network == HOST:
            del attachment.aliases[:]
    spec.name = spec.task.containers[0].name = name


def _script_lines(inventory: Inventory, paths: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    for hostname, labels in sorted(inventory.node_labels.items()):
        command = ["swarmpy", "node", "update", *_pairs("--label-add", labels), "--", hostname]
        yield f"if exists node {shlex.quote(hostname)}; then {shlex.join(command)}; fi"
    for kind in KINDS:
        for name, resource in inventory.resources[kind].items():
            flags = [*_flags(kind, resource.spec), *_pairs("--label", resource.spec.labels)]
            is_implicit = kind == "volumes" and (not flags or is_template(name))
            if inventory.is_shared(resource) and not is_implicit:
                arguments = [name, paths[kind][name]] if kind in paths else [name]
                command = ["swarmpy", kind[:-1], "create", *flags, "--", *arguments]
                yield f"exists {kind[:-1]} {shlex.quote(name)} || {shlex.join(command)}"


def _flags(kind: str, spec: Any) -> Iterator[str]:
    if kind == "networks":
        yield f"--driver={spec.driver}"
        yield from (f"--{n}" for n in ("internal", "attachable", "ipv6") if getattr(spec, n))
        yield from (f"--subnet={subnet}" for subnet in (spec.subnet, spec.ipv6_subnet) if subnet)
        if spec.mtu_bytes:
            yield f"--opt={MTU_OPTION}={spec.mtu_bytes}"
    elif kind == "volumes":
        if spec.driver:
            yield f"--driver={spec.driver}"
        yield from _pairs("--opt", spec.options)
    elif spec.template:
        yield "--template-driver=golang"


def _pairs(flag: str, values: Mapping[str, str]) -> list[str]:
    return [f"{flag}={key}={value}" for key, value in sorted(values.items())]
