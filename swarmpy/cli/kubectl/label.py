"""`kubectl label`, and the argument parsing that it shares with `annotate`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Self

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.parse import pairs
from swarmpy.cli.kubectl.change import change_each
from swarmpy.cli.kubectl.nodes import each_node
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.set import split
from swarmpy.cli.kubectl.targets import read_targets
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import Clash, InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.selectors import Wanted
from swarmpy.pb.objects_pb2 import Node

app = verb()


OverwriteOption = Annotated[
    bool, typer.Option("--overwrite", help="Allow existing values to be overwritten.")
]


@app.command(cls=Verb)
def label(
    targets: TargetsArgument,
    overwrite: OverwriteOption = False,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Add or remove labels on resources.

    Example: label node alpha disk=ssd old-
    """
    marks = Marks.read(targets, "label", overwrite=overwrite)

    def label_node(client: SyncClient, node: Node) -> str:
        marks.refuse_others(node.description.hostname, node.spec.labels)
        client.update_node(node.id, labels_add=marks.added, labels_remove=marks.removed)
        return "labeled"

    asked = read_targets(marks.names)
    if asked[0].kind.name == "Node":
        each_node([name for target in asked for name in target.names], label_node)
    else:
        change_each(marks.names, Wanted(namespace, selector), marks.put, "labeled")


@dataclass(frozen=True, slots=True)
class Marks:
    """Labels or annotations to add to objects or remove from them."""

    noun: str
    names: Sequence[str]
    """The arguments that name the objects."""
    added: Mapping[str, str]
    removed: Sequence[str]
    overwrite: bool

    @classmethod
    def read(cls, words: Sequence[str], noun: str, *, overwrite: bool) -> Self:
        """Parse `KIND NAME KEY=VALUE KEY-`. Raises InvalidInput."""
        names, given = split(words)
        if not given:
            raise InvalidInput("expected KEY=VALUE, or KEY- to remove a key")
        added = pairs([word for word in given if "=" in word])
        return cls(noun, names, added, [one[:-1] for one in given if "=" not in one], overwrite)

    def refuse_others(self, name: str, present: Mapping[str, str]) -> None:
        """Raise Clash if an existing value would be overwritten without --overwrite."""
        taken = [key for key, value in self.added.items() if present.get(key, value) != value]
        if taken and not self.overwrite:
            raise Clash(
                f"{name} already has the {self.noun} {taken[0]!r}", remedy="use --overwrite"
            )

    def put(self, _kind: Kind, one: Object) -> None:
        """Apply the update to an object in place."""
        present = one["metadata"].setdefault(f"{self.noun}s", {})
        self.refuse_others(one["metadata"]["name"], present)
        present.update(self.added)
        for key in self.removed:
            present.pop(key, None)
