"""Decodes the `volumeMounts` of a container."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from swarmpy.core.container.template import expand_variables
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ContainerSpec

IGNORED = {"recursiveReadOnly": "the container engine's default applies"}
PROPAGATIONS = {"None": "", "HostToContainer": "rslave", "Bidirectional": "rshared"}


@dataclass(frozen=True, slots=True)
class VolumeMount:
    path: str
    sub_path: str
    read_only: bool
    propagation: str
    item: Reader

    @property
    def key(self) -> str:
        """The field that sets the sub-path."""
        return "subPathExpr" if self.item.has("subPathExpr") else "subPath"

    def add_error(self, message: str, remedy: str) -> None:
        """Record an error about the sub-path."""
        self.item.error(self.key, message, remedy=remedy)

    def warn(self, message: str) -> None:
        reader = self.item
        reader.problems.warn(reader.position_of(self.key), reader.path_of(self.key), message)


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
        context.ignore(mount, IGNORED)
        volume_mount = VolumeMount(
            path=target.rstrip("/") or target,
            sub_path=_sub_path(mount, container).strip("/"),
            read_only=mount.boolean("readOnly"),
            propagation=mount.choice("mountPropagation", PROPAGATIONS, ""),
            item=mount,
        )
        mount.done()
        if not target.startswith("/"):
            mount.error("mountPath", f"found {target!r}", "an absolute path in the container")
        elif name in volumes:
            volumes[name](container, volume_mount)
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
    return mount.text("subPath") or expanded
