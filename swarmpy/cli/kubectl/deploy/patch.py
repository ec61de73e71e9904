"""`kubectl patch`: update objects with a strategic merge, JSON merge or JSON patch."""

import json
from typing import Annotated

import typer

from swarmpy.cli.flags.base import YesOption
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.change import change_objects
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NamespaceOption, TargetsArgument
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.machinery.patch import PATCHES

app = verb()


@app.command(cls=Verb)
def patch(
    targets: TargetsArgument,
    part: Annotated[
        str, typer.Option("--patch", "-p", metavar="JSON", help="The patch; null removes a field.")
    ],
    kind: Annotated[str, typer.Option("--type", metavar="|".join(PATCHES))] = "strategic",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    yes: YesOption = False,
) -> None:
    """Update fields of a resource.

    Example: patch svc web -p '{"spec": {"selector": {"color": "green"}}}'
    """
    if kind not in PATCHES:
        raise InvalidInput(f"invalid --type {kind!r}: expected one of {', '.join(PATCHES)}")
    try:
        document = json.loads(part)
    except json.JSONDecodeError as error:
        raise InvalidInput(f"the patch is not valid JSON: {error}") from None
    if isinstance(document, dict) is (kind == "json"):
        remedy = "write [{...}]" if kind == "json" else "write {...}"
        raise InvalidInput(f"invalid {kind} patch", remedy=remedy)

    def change(_kind: ResourceType, obj: Object) -> None:
        after = PATCHES[kind](obj, document)
        obj.clear()
        obj.update(after)

    change_objects(targets, Selection(namespace), change, "patched", Guard(yes=yes))
