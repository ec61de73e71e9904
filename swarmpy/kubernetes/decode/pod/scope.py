"""State and helpers shared by the decoders of one pod: its scope, names, references and ports."""

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.scalars import as_integer
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec, ServiceAccountUse, VolumeSpec
from swarmpy.pb.types_pb2 import FileReference


def read_port(item: Reader, key: str) -> tuple[int, str]:
    """Return (number, "") or (0, name), or (0, "") if the key is absent."""
    text = item.text(key)
    number = as_integer(text)
    if number is None:
        return 0, text
    if not 1 <= number <= 65535:
        item.error(key, f"found {text}", "a port from 1 to 65535, or a port name")
        return 1, ""
    return number, ""


def read_capped(section: Reader, key: str, most: float, default: int = 0, least: int = 0) -> int:
    """Return a whole number that Kubernetes does not limit. A larger one becomes `most`."""
    number = section.scalar(key, "a whole number", as_integer, default)
    if number <= most:
        return section.integer(key, default, least=least)
    message = f"{number} is more than the swarm supports; {most:.0f} is used"
    section.problems.warn(section.position_of(key), section.path_of(key), message)
    return int(most)


def to_stored_name(namespace: str, name: str) -> str:
    """Return the swarm name of a namespaced object."""
    return f"{namespace}_{name}"


def read_reference(item: Reader, namespace: str, key: str = "name") -> FileReference:
    """Return the config or secret that `item` names under `key`."""
    name = item.text(key)
    if not name:
        item.error(key, "is missing", "the name of a ConfigMap or Secret", "add it")
    return FileReference(name=to_stored_name(namespace, name))


@dataclass(frozen=True, slots=True)
class PodScope:
    context: DecodeContext
    owner: str
    """The swarm name of the object that the pod belongs to."""
    namespace: str
    labels: Mapping[str, str]
    annotations: Mapping[str, str]
    claims: Mapping[str, str] = field(default_factory=dict)
    """A StatefulSet's volumeClaimTemplates: claim name -> swarm volume name."""
    volumes: list[VolumeSpec] = field(default_factory=list)
    """Volumes that the pod itself declares."""
    configs: list[ConfigSpec] = field(default_factory=list)
    """Configs that hold the pod's downward API files."""
    account: ServiceAccountUse = field(default_factory=ServiceAccountUse)
    """The pod's service account, and the tokens that its volumes project."""
    deferred: list[Callable[[Mapping[str, ContainerSpec]], None]] = field(default_factory=list)
    """Callbacks that resolve references to containers after all of them are decoded."""
    selected: Mapping[str, str] | None = None
    """The labels that the workload's selector requires. None for a Pod."""

    def part_name(self, name: str) -> str:
        """Return the swarm name of a volume or config that the pod declares."""
        full = f"{self.owner}-{name}"
        if len(full) <= 63:
            return full
        digest = hashlib.sha256(full.encode()).hexdigest()[:8]
        return f"{full[: max(54, len(self.namespace) + 2)]}-{digest}"
