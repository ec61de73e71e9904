"""Reads `container_name`, and replaces references to that name with references to its service."""

from collections.abc import Collection, Mapping
from dataclasses import replace

from swarmpy.core.findings.catalogue.compose import CONTAINER_NAME_ONLY_DNS
from swarmpy.core.model.pod import CONTAINER_PREFIX
from swarmpy.core.validation.errors import NAME
from swarmpy.manifest.problems import located
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.tree import MappingNode, Scalar, SequenceNode, Value
from swarmpy.pb.specs_pb2 import ServiceSpec

SERVICE_PREFIX = "service:"
REFERENCES = {
    "network_mode": (CONTAINER_PREFIX, SERVICE_PREFIX),
    "ipc": (CONTAINER_PREFIX, SERVICE_PREFIX),
    "pid": (CONTAINER_PREFIX, SERVICE_PREFIX),
    "volumes_from": (CONTAINER_PREFIX, ""),
    "links": ("", ""),
    "external_links": ("", SERVICE_PREFIX),
}
"""Key -> what precedes a container's name in it, and what precedes a service's."""
ONE_STACK = "define both services in one stack, and use service:NAME"


def read_container_name(service: Reader) -> str:
    """Return the container name, or "" with a warning if it cannot be a DNS name."""
    name = service.text("container_name")
    if name and not NAME.fullmatch(name):
        reason = "use a letter or digit, then up to 62 letters, digits, '_', '.' or '-'"
        service.warn_ignored({"container_name": f"{name!r} is not a valid name; {reason}"})
        return ""
    return name


def set_engine_names(
    file: Reader, specs: Mapping[str, ServiceSpec], sections: Mapping[str, Reader]
) -> None:
    """Apply `x-swarmpy.container_names` to the services. If it is not set, add a note about it."""
    extension = file.section(EXTENSION)
    is_set = extension is not None and extension.has("container_names")
    is_enabled = extension is not None and extension.boolean("container_names")
    for name, spec in specs.items():
        if not is_enabled:
            spec.ClearField("engine_names")  # those of a pod's other containers
        elif spec.container_name:
            spec.engine_names[name] = spec.container_name
        if spec.container_name and not is_set:
            section = sections[name]
            note = CONTAINER_NAME_ONLY_DNS(section.path_of("container_name"))
            file.problems.findings.append(located(note, section.position_of("container_name")))


def unknown_container(text: str) -> str:
    """Return the error for a reference that `resolve_container_names` has left."""
    name = text.removeprefix(CONTAINER_PREFIX).partition(":")[0]
    return f"found no service with container_name {name!r}"


def resolve_container_names(
    sections: Mapping[str, Reader], inactive: Collection[str]
) -> dict[str, Reader]:
    """Return the services with each reference to a container name replaced.

    Of several services with one container name, the first active one has it.
    """
    owners: dict[str, str] = {}
    for name in sorted(sections, key=inactive.__contains__):
        if isinstance(value := sections[name].value("container_name"), Scalar) and value.text:
            owners.setdefault(value.text, name)

    def resolved(key: str, value: Value) -> Value:
        if isinstance(value, SequenceNode):
            return replace(value, items=tuple(resolved_item(key, item) for item in value))
        return resolved_item(key, value)

    def resolved_item(key: str, value: Value) -> Value:
        before, after = REFERENCES[key]
        if not isinstance(value, Scalar) or not value.text.startswith(before):
            return value
        name, colon, rest = value.text.removeprefix(before).partition(":")
        if name not in owners or (key == "links" and name in sections):
            return value
        return replace(value, text=after + owners[name] + colon + rest, plain=False)

    result = dict(sections)
    for name, section in sections.items():
        if owners and not REFERENCES.keys().isdisjoint(section.entries()):
            entries = {
                key: replace(entry, value=resolved(key, entry.value))
                if key in REFERENCES
                else entry
                for key, entry in section.entries().items()
            }
            node = MappingNode(section.place, entries)
            result[name] = Reader(node, section.path, section.problems)
    return result
