"""`kubectl label`, and the argument parsing that it shares with `annotate`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Self

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.parse import pairs
from swarmpy.cli.kubectl.basic.set import split_assignments
from swarmpy.cli.kubectl.change import change_objects
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.nodes import for_each_node
from swarmpy.cli.kubectl.objects import parse_targets
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput, StateConflict
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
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
    update = MetadataUpdate.parse(targets, "label", overwrite=overwrite)

    def label_node(client: SyncClient, node: Node) -> str:
        update.check_overwrite(node.description.hostname, node.spec.labels)
        client.update_node(node.id, labels_add=update.added, labels_remove=update.removed)
        return "labeled"

    parsed_targets = parse_targets(update.names)
    if parsed_targets[0].kind.name == "Node":
        for_each_node([name for target in parsed_targets for name in target.names], label_node)
    else:
        change_objects(update.names, Selection(namespace, selector), update.apply, "labeled")


@dataclass(frozen=True, slots=True)
class MetadataUpdate:
    """Labels or annotations to add to objects or remove from them."""

    noun: str
    names: Sequence[str]
    """The arguments that name the objects."""
    added: Mapping[str, str]
    removed: Sequence[str]
    overwrite: bool

    @classmethod
    def parse(cls, args: Sequence[str], noun: str, *, overwrite: bool) -> Self:
        """Parse `KIND NAME KEY=VALUE KEY-`. Raises InvalidInput."""
        names, changes = split_assignments(args)
        if not changes:
            raise InvalidInput("expected KEY=VALUE, or KEY- to remove a key")
        added = pairs([arg for arg in changes if "=" in arg])
        return cls(
            noun, names, added, [change[:-1] for change in changes if "=" not in change], overwrite
        )

    def check_overwrite(self, name: str, current: Mapping[str, str]) -> None:
        """Raise StateConflict if an existing value would be overwritten without --overwrite."""
        conflicts = [key for key, value in self.added.items() if current.get(key, value) != value]
        if conflicts and not self.overwrite:
            raise StateConflict(
                f"{name} already has the {self.noun} {conflicts[0]!r}", remedy="use --overwrite"
            )

    def apply(self, _kind: ResourceType, obj: Object) -> None:
        """Apply the update to an object in place."""
        current = obj["metadata"].setdefault(f"{self.noun}s", {})
        self.check_overwrite(obj["metadata"]["name"], current)
        current.update(self.added)
        for key in self.removed:
            current.pop(key, None)
