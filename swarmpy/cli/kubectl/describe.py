"""`kubectl describe`: show the details and events of objects."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import look, matching, tables_of
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.targets import Target, read_targets
from swarmpy.cli.kubectl.told import INDENT, told
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import time
from swarmpy.cli.output.table import lines, say
from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import POD_COLUMNS, status_word
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.metadata import given, since
from swarmpy.kubernetes.encode.selectors import Wanted, has_labels

app = verb()

EVENT_HEADERS = ("Type", "Reason", "Age", "Message")
IN_METADATA = ("name", "namespace", "labels", "annotations", "creationTimestamp")


@app.command(cls=Verb)
def describe(
    targets: TargetsArgument,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Show details and events of resources."""
    event, pod = find_kind("event"), find_kind("pod")
    asked, wanted = read_targets(targets), Wanted(namespace, selector)
    with SyncClient.connect() as client:
        picture = look(client, asked, wanted, tables_of([Target(event), Target(pod)]))
    found = matching(picture, asked, wanted)
    if not found:
        raise NotFound(f"no matching resources found in namespace {namespace}")
    everywhere = Wanted(None)
    events = [one for _, one in matching(picture, [Target(event)], everywhere)]
    pods = [one for _, one in matching(picture, [Target(pod)], everywhere)]
    for number, (kind, one) in enumerate(found):
        say(["", ""] if number else [])
        say(list(_told(kind, one, pods, events)))


def _told(kind: Kind, one: Object, pods: list[Object], events: list[Object]) -> Iterator[str]:
    metadata = one["metadata"]
    fields: dict[str, Any] = {key: metadata.get(key) for key in IN_METADATA if key in metadata}
    fields.setdefault("labels", None)
    for owner in metadata.get("ownerReferences", ()):
        fields["controlledBy"] = f"{owner['kind']}/{owner['name']}"
    if kind.name == "Pod":
        fields["status"] = status_word(one)
    fields.update((key, one[key]) for key in one if key not in {"apiVersion", "kind", "metadata"})
    if kind.name == "Node":
        fields["status"] = {**one["status"], "nodeInfo": given(**one["status"]["nodeInfo"])}
    if "sizes" in fields:
        fields["data"] = {key: f"{length} bytes" for key, length in fields.pop("sizes").items()}
    yield from told(fields)
    mine = _pods_of(kind, one, pods)
    if mine is not None:
        yield "Pods:"
        yield from _pod_table(mine)
    yield from _events([event for event in events if _is_about(event, one)])


def _pods_of(kind: Kind, one: Object, pods: list[Object]) -> list[Object] | None:
    """Return the pods on a node or selected by a Service. Return None for other kinds."""
    if kind.name == "Node":
        return [pod for pod in pods if pod["spec"].get("nodeName") == one["metadata"]["name"]]
    if kind.name == "Service":
        selector = one["spec"].get("selector", {})
        namespace = one["metadata"]["namespace"]
        near = [pod for pod in pods if pod["metadata"]["namespace"] == namespace]
        return [pod for pod in near if selector and has_labels(pod, selector)]
    return None


def _pod_table(pods: Iterable[Object]) -> Iterator[str]:
    columns = [column for column in POD_COLUMNS if not column.wide]
    rows = [[column.cell(pod, time.now_ms() / 1000) for column in columns] for pod in pods]
    if rows:
        said, _ = lines([[column.header for column in columns], *rows])
        yield from (INDENT + line for line in said)


def _is_about(event: Object, one: Object) -> bool:
    return bool(event["involvedObject"]["uid"] == one["metadata"]["uid"])


def _events(events: list[Object]) -> Iterator[str]:
    if not events:
        yield "Events:  <none>"
        return
    now_s = time.now_ms() / 1000
    rows = [
        [event["type"], event["reason"], since(event["lastTimestamp"], now_s), event["message"]]
        for event in events
    ]
    yield "Events:"
    yield from (INDENT + line for line in lines([EVENT_HEADERS, *rows])[0])
