"""Decodes the `volumeMounts` of a container."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from swarmpy.core.container.templates.template import expand_variables
from swarmpy.core.model.template_text import escape_template
from swarmpy.core.model.volumes import is_sub_path
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec

PROPAGATIONS = {"None": "", "HostToContainer": "rslave", "Bidirectional": "rshared"}


@dataclass(frozen=True, slots=True)
class VolumeMount:
    path: str
    sub_path: str
    read_only: bool
    propagation: str


def read_mounts(
    item: Reader,
    container: ContainerSpec,
    volumes: Mapping[str, Callable[[ContainerSpec, VolumeMount], None]],
    context: DecodeContext,
) -> None:
    """Add each of the container's volume mounts to its spec."""
    for path, value in item.items("volumeMounts"):
        mount = Reader(value, path, item.problems)
        name, target = mount.text("name"), mount.text("mountPath")
        context.cannot_enforce(mount, "recursiveReadOnly", ("Disabled", "IfPossible"))
        context.cannot_enforce(mount, "bindMountOptions")
        volume_mount = VolumeMount(
            path=("" if target.startswith("/") else "/") + (target.rstrip("/") or target),
            sub_path=_sub_path(mount, container),
            read_only=mount.boolean("readOnly"),
            propagation=mount.choice("mountPropagation", PROPAGATIONS, ""),
        )
        mount.done()
        if not target:
            mount.error("mountPath", "is missing", "a path in the container")
        elif name in volumes:
            known = len(container.mounts)
            volumes[name](container, volume_mount)
            added = container.mounts[known:]
            for entry in added:
                entry.target = escape_template(entry.target)
            if volume_mount.propagation and not any(entry.propagation for entry in added):
                context.ignore(mount, {"mountPropagation": "it applies only to a hostPath"})
        else:
            remedy = f"add it under the pod's volumes: - name: {name or 'NAME'}"
            mount.error("name", f"volume {name!r} is not declared", remedy=remedy)


def _sub_path(mount: Reader, container: ContainerSpec) -> str:
    """Return the sub-path. References to pod fields remain templates for the node to expand."""
    expanded = expand_variables(mount.text("subPathExpr"), container.environment)
    if "$(" in expanded:
        mount.error(
            "subPathExpr",
            f"found {expanded!r}",
            "only variables that env sets to a value or a fieldRef",
        )
    key = "subPath" if mount.text("subPath") else "subPathExpr"
    path = (escape_template(mount.text("subPath")) or expanded).strip("/")
    if not is_sub_path(path):
        mount.error(key, f"found {path!r}", "a path inside the volume, without '..'")
    return "/".join(part for part in path.split("/") if part not in {"", "."})
