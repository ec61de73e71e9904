"""Describes a resource type: its names, the store tables it is built from, and its columns."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from swarmpy.core.auth.resources import RESOURCES
from swarmpy.kubernetes.encode.cluster import ClusterView, Object

Cell = Callable[[Object, float], str]
"""(object, current time in seconds since the Unix epoch) -> cell text."""


@dataclass(frozen=True, slots=True)
class Column:
    header: str
    cell: Cell
    wide: bool = False
    """Only with `-o wide`."""


def no_views(_swarm: ClusterView) -> Iterable[Object]:
    """The `views` of a kind that exists only as stored objects."""
    return ()


@dataclass(frozen=True, slots=True)
class ResourceType:
    name: str
    """The `kind` of a manifest, such as "Deployment"."""
    plural: str
    api_version: str
    views: Callable[[ClusterView], Iterable[Object]]
    """Computes objects from the swarm's own. A stored object hides the view with its name."""
    columns: tuple[Column, ...]
    short_names: tuple[str, ...] = ()
    has_namespace: bool = True
    in_all: bool = False
    """Whether `get all` shows it."""
    is_stored: bool = True
    """Whether clients can store objects of this kind. If not, there are only views."""

    def objects(self, swarm: ClusterView) -> Iterable[Object]:
        """Return all objects of this kind."""
        return self.views(swarm)

    @property
    def tables(self) -> tuple[str, ...]:
        """Return the store tables that its objects are built from."""
        resource = RESOURCES.get(self.plural)
        return resource.tables if resource and self.group in resource.groups else ("stacks",)

    @property
    def group(self) -> str:
        """Return "apps" for "apps/v1", and "" for "v1"."""
        return self.api_version.rpartition("/")[0]

    @property
    def resource(self) -> str:
        """Return kubectl's prefix for an object's name, such as "deployment.apps" or "pod"."""
        return f"{self.name.lower()}.{self.group}".rstrip(".")

    def matches_name(self, text: str) -> bool:
        """Return whether `text` is one of this type's names, with or without its API group."""
        name, dot, group = text.lower().partition(".")
        is_name = name in {self.plural, self.name.lower(), *self.short_names}
        return is_name and (not dot or group in {self.group, self.group.partition(".")[0]})
