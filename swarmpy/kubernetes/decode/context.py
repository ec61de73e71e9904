"""The state that all object decoders share while manifests are loaded."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.scalars import as_boolean
from swarmpy.manifest.tree import MappingNode, Scalar, SequenceNode, SourcePosition, Value

DEFAULT_NAMESPACE = "default"
DEFAULTS = {
    "allocateLoadBalancerNodePorts": "true",
    "clusterIPs": "None",
    "dnsPolicy": "ClusterFirst",
    "internalTrafficPolicy": "Cluster",
    "ipFamilies": "IPv4",
    "ipFamilyPolicy": "SingleStack",
    "nodeAffinityPolicy": "Honor",
    "nodeTaintsPolicy": "Ignore",
    "persistentVolumeReclaimPolicy": "Retain",
    "podReplacementPolicy": "TerminatingOrFailed",
    "procMount": "Default",
    "schedulerName": "default-scheduler",
    "selectPolicy": "Max",
    "serviceAccount": "default",
    "serviceAccountName": "default",
    "supplementalGroupsPolicy": "Merge",
    "terminationMessagePath": "/dev/termination-log",
    "terminationMessagePolicy": "File",
    "volumeMode": "Filesystem",
}
"""Defaults that clusters and charts write out. Ignoring one of these causes no warning."""


@dataclass(frozen=True, slots=True)
class PriorityClass:
    value: int = 0
    never_preempts: bool = False


@dataclass(frozen=True, slots=True)
class DecodeContext:
    problems: Problems
    requested_namespace: str = ""
    """The namespace given on the command line."""
    generate_suffix: Callable[[], str] | None = None
    """Generates the suffix for `generateName`. If None, every object needs a name."""
    _ignored: dict[tuple[str, str], dict[SourcePosition, str]] = field(default_factory=dict)
    """(key, reason) -> position -> field path."""
    priorities: dict[str, PriorityClass] = field(default_factory=dict)
    """Priority classes by name. The entry "" applies to pods that name no class."""
    unenforced: list[str] = field(default_factory=list)
    """The fields and annotations that may restrict something, and that nothing enforces."""

    @property
    def namespace(self) -> str:
        """The namespace of objects that specify none."""
        return self.requested_namespace or DEFAULT_NAMESPACE

    def namespace_of(self, metadata: Reader) -> str:
        """Return the object's own namespace, or else the default one."""
        named = metadata.text("namespace")
        if named and self.requested_namespace and named != self.requested_namespace:
            message = f"is {named!r} but {self.requested_namespace!r} was selected"
            metadata.error("namespace", message, remedy="remove one of them")
        return named or self.namespace

    def ignore(self, section: Reader, keys: Mapping[str, str]) -> None:
        """Record a warning for each of these unsupported keys that is set. `keys` maps key to
        reason.

        False, empty and default values cause no warning.
        """
        for key in section.present(keys):
            if _is_set(section.value(key), DEFAULTS.get(key, "")):
                self.ignore_value(section, key, keys[key])

    def cannot_enforce(self, section: Reader, key: str, harmless: Collection[str] = ()) -> None:
        """Record an unsupported key that is a restriction, unless it is unset or `harmless`."""
        value = section.value(key)
        if _is_set(value, "") and not (isinstance(value, Scalar) and value.text in harmless):
            self.unenforced.append(section.path_of(key))

    def ignore_value(self, section: Reader, key: str, reason: str) -> None:
        """Record a warning for a key whose value has no effect, even if it is false or empty."""
        places = self._ignored.setdefault((key, reason), {})
        places[section.position_of(key)] = section.path_of(key)

    def warn_about_ignored(self) -> None:
        """Emit one warning per ignored key, however often it occurs."""
        for (_, reason), places in self._ignored.items():
            place, path = next(iter(places.items()))
            suffix = f" ({len(places)} occurrences)" if len(places) > 1 else ""
            self.problems.warn(place, path, f"has no effect: {reason}{suffix}", NO_EFFECT)


def _is_set(value: Value | None, default: str) -> bool:
    match value:
        case Scalar(_, text, _):
            return text not in {"", default} and as_boolean(text) is not False
        case SequenceNode(_, items):
            return any(_is_set(item, default) for item in items)
        case MappingNode(_, entries):
            return bool(entries)
        case None:
            return False
