"""What a kind of object is: its names, the rows it is made from, and its table."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from swarmpy.core.auth.resources import RESOURCES
from swarmpy.kubernetes.encode.cluster import Object, Swarm

Cell = Callable[[Object, float], str]
"""(object, seconds since the Unix epoch now) -> what stands in the table."""


@dataclass(frozen=True, slots=True)
class Column:
    header: str
    cell: Cell
    wide: bool = False
    """Only with `-o wide`."""


@dataclass(frozen=True, slots=True)
class Kind:
    name: str
    """As a manifest writes it: "Deployment"."""
    plural: str
    api_version: str
    objects: Callable[[Swarm], Iterable[Object]]
    columns: tuple[Column, ...]
    short: tuple[str, ...] = ()
    has_namespace: bool = True
    in_all: bool = False
    """Whether `get all` shows it."""

    @property
    def tables(self) -> tuple[str, ...]:
        """Return whose rows its objects are made from."""
        return RESOURCES[self.plural].tables

    @property
    def group(self) -> str:
        """Return "apps" for "apps/v1", and "" for "v1"."""
        return self.api_version.rpartition("/")[0]

    @property
    def resource(self) -> str:
        """Return how kubectl names one of the kind: "deployment.apps", "pod"."""
        return f"{self.name.lower()}.{self.group}".rstrip(".")

    def is_called(self, word: str) -> bool:
        """Say whether a person means it: any of its names, with its group or without."""
        name, dot, group = word.lower().partition(".")
        fits = name in {self.plural, self.name.lower(), *self.short}
        return fits and (not dot or group in {self.group, self.group.partition(".")[0]})
