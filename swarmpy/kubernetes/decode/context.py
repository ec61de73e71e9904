"""What the readers of all objects share."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.scalars import as_boolean
from swarmpy.manifest.tree import Fields, Items, Place, Scalar, Value

DEFAULT_NAMESPACE = "default"
DEFAULTS = {
    "allocateLoadBalancerNodePorts": "true",
    "clusterIPs": "None",
    "completionMode": "NonIndexed",
    "dnsPolicy": "ClusterFirst",
    "enableServiceLinks": "true",
    "fsGroupChangePolicy": "Always",
    "internalTrafficPolicy": "Cluster",
    "ipFamilies": "IPv4",
    "ipFamilyPolicy": "SingleStack",
    "nodeAffinityPolicy": "Honor",
    "nodeTaintsPolicy": "Ignore",
    "persistentVolumeReclaimPolicy": "Retain",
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
"""What clusters and charts write where people write nothing: it asks for nothing."""


@dataclass(frozen=True, slots=True)
class PriorityClass:
    value: int = 0
    never_preempts: bool = False


@dataclass(frozen=True, slots=True)
class Context:
    problems: Problems
    asked_namespace: str = ""
    """That the command line names."""
    new_ending: Callable[[], str] | None = None
    """Makes up the end of a name that an object leaves open; None: it has to say it."""
    _ignored: dict[tuple[str, str], dict[Place, str]] = field(default_factory=dict)
    """Key and reason -> where it is, and the path there."""
    parts: dict[str, str] = field(default_factory=dict)
    """Volume of the swarm -> the only directory of it that pods may mount as if it were all."""
    priorities: dict[str, PriorityClass] = field(default_factory=dict)
    """By the names that pods may give theirs; that of "" is of those that give none."""

    @property
    def namespace(self) -> str:
        """Where objects are that name no namespace."""
        return self.asked_namespace or DEFAULT_NAMESPACE

    def namespace_of(self, metadata: Reader) -> str:
        """Return the namespace that an object names, or else that of the command line."""
        named = metadata.text("namespace")
        if named and self.asked_namespace and named != self.asked_namespace:
            what = f"is {named!r}, and the command line says {self.asked_namespace!r}"
            metadata.fault("namespace", what, remedy="remove one of them")
        return named or self.namespace

    def ignore(self, section: Reader, keys: Mapping[str, str]) -> None:
        """Note that these keys have no effect, and why, where the section has them. What is false,
        empty or the default asks for none.
        """
        for key, why in keys.items():
            if _asks(section.value(key), DEFAULTS.get(key, "")):
                places = self._ignored.setdefault((key, why), {})
                places[section.place_of(key)] = section.path_of(key)

    def warn_of_ignored(self) -> None:
        """Warn of each key once, however often it is there."""
        for (_, why), places in self._ignored.items():
            place, path = next(iter(places.items()))
            more = f" ({len(places)} times in all)" if len(places) > 1 else ""
            self.problems.warn(place, path, f"has no effect: {why}{more}")


def _asks(value: Value | None, default: str) -> bool:
    match value:
        case Scalar(_, text, _):
            return text not in {"", default} and as_boolean(text) is not False
        case Items(_, items):
            return any(_asks(item, default) for item in items)
        case Fields(_, entries):
            return bool(entries)
        case None:
            return False
