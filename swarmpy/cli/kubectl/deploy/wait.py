"""`kubectl wait`: wait until objects meet a condition or are deleted."""

from collections.abc import Callable
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.objects import (
    fetch_snapshot,
    parse_targets,
    required_tables,
    select_objects,
    wait_until,
)
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import write_lines
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes import jsonpath
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection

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
    parsed_targets, selection = parse_targets(targets), Selection(namespace, selector)
    holds = _parse_condition(condition)
    with SyncClient.connect() as client:
        try:
            found = select_objects(
                fetch_snapshot(client, parsed_targets, selection), parsed_targets, selection
            )
        except NotFound:
            if condition == DELETE:
                return
            raise
        if not found:
            raise NotFound("no matching resources found")
        for kind, obj in found:
            name = f"{kind.resource}/{obj['metadata']['name']}"
            predicate = _snapshot_predicate(kind, obj["metadata"]["uid"], holds)
            wait_until(
                client,
                required_tables(parsed_targets),
                predicate,
                timeout_s=timeout,
                description=name,
            )
            write_lines([f"{name} condition met"])


def _snapshot_predicate(
    kind: ResourceType, uid: str, holds: Callable[[Object | None], bool]
) -> Callable[[ObjectCache], bool]:
    """Return a predicate that checks the condition for one object in a snapshot."""

    def is_met(now: ObjectCache) -> bool:
        objects = kind.objects(ClusterView(now))
        return holds(next((obj for obj in objects if obj["metadata"]["uid"] == uid), None))

    return is_met


def _parse_condition(text: str) -> Callable[[Object | None], bool]:
    """Parse --for into a predicate on an object. The object is None once it is deleted."""
    form, _, rest = text.partition("=")
    path, brace, value = rest.partition("}")
    match form:
        case "delete":
            return lambda obj: obj is None
        case "condition" if rest:
            name, _, state = rest.partition("=")
            return lambda obj: (
                obj is not None and _has_condition(obj, name.lower(), (state or "true").lower())
            )
        case "jsonpath" if brace:
            return lambda obj: obj is not None and _jsonpath_matches(obj, path + brace, value)
        case _:
            raise InvalidInput(
                f"invalid condition {text!r}", remedy="write, for example, --for=condition=Ready"
            )


def _has_condition(obj: Object, name: str, state: str) -> bool:
    conditions = obj.get("status", {}).get("conditions", ())
    return any(
        (condition["type"].lower(), condition["status"].lower()) == (name, state)
        for condition in conditions
    )


def _jsonpath_matches(obj: Object, template: str, value: str) -> bool:
    """Return whether a JSONPath yields `value`, or any output if `value` is empty."""
    rendered = jsonpath.render(template, obj)
    return rendered == value.removeprefix("=") if value else bool(rendered)
