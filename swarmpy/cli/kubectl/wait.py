"""`kubectl wait`: wait until objects meet a condition or are deleted."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.kubectl import jsonpath
from swarmpy.cli.kubectl.objects import look, matching, tables_of
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.targets import read_targets
from swarmpy.cli.kubectl.until import wait_until
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import say
from swarmpy.client.picture import Picture
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.selectors import Wanted

app = verb()

DELETE = "delete"


@app.command(cls=Verb)
def wait(
    targets: TargetsArgument,
    condition: Annotated[
        str,
        typer.Option("--for", metavar="delete|condition=NAME[=VALUE]|jsonpath={PATH}=VALUE"),
    ],
    timeout: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="How long to wait.")
    ] = "30s",  # type: ignore[assignment]  # typer parses defaults as well
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
    _every: Annotated[
        bool,
        typer.Option("--all", help="Select all resources of the kind (the default without names)."),
    ] = False,
) -> None:
    """Wait until resources meet a condition or are deleted.

    Example: wait --for=condition=Ready pod/db-0
    """
    asked, wanted = read_targets(targets), Wanted(namespace, selector)
    holds = _condition(condition)
    with SyncClient.connect() as client:
        try:
            found = matching(look(client, asked, wanted), asked, wanted)
        except NotFound:
            if condition == DELETE:
                return
            raise
        if not found:
            raise NotFound("no matching resources found")
        for kind, one in found:
            name = f"{kind.resource}/{one['metadata']['name']}"
            is_so = _later(kind, one["metadata"]["uid"], holds)
            wait_until(client, tables_of(asked), is_so, timeout_s=timeout, what=name)
            say([f"{name} condition met"])


def _later(
    kind: Kind, uid: str, holds: Callable[[Object | None], bool]
) -> Callable[[Picture], bool]:
    """Return a predicate that checks the condition for one object in a snapshot."""

    def is_met(now: Picture) -> bool:
        objects = kind.objects(Swarm(now))
        return holds(next((one for one in objects if one["metadata"]["uid"] == uid), None))

    return is_met


def _condition(typed: str) -> Callable[[Object | None], bool]:
    """Parse --for into a predicate on an object. The object is None once it is deleted."""
    form, _, rest = typed.partition("=")
    path, closes, value = rest.partition("}")
    match form:
        case "delete":
            return lambda one: one is None
        case "condition" if rest:
            name, _, state = rest.partition("=")
            return lambda one: (
                one is not None and _has(one, name.lower(), (state or "true").lower())
            )
        case "jsonpath" if closes:
            return lambda one: one is not None and _says(one, path + closes, value)
        case _:
            raise InvalidInput(
                f"invalid condition {typed!r}", remedy="write, for example, --for=condition=Ready"
            )


def _has(one: Object, name: str, state: str) -> bool:
    conditions = one.get("status", {}).get("conditions", ())
    return any(
        (each["type"].lower(), each["status"].lower()) == (name, state) for each in conditions
    )


def _says(one: Object, template: str, value: str) -> bool:
    """Return whether a JSONPath yields `value`, or any output if `value` is empty."""
    said = jsonpath.render(template, one)
    return said == value.removeprefix("=") if value else bool(said)
