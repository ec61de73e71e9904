"""`kubectl describe`: show the details and events of objects."""

import base64
from collections.abc import Iterable, Iterator
from typing import Any

from swarmpy import SyncClient
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.objects import (
    Target,
    fetch_snapshot,
    parse_targets,
    required_tables,
    select_objects,
)
from swarmpy.cli.kubectl.output import INDENT, describe_fields
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import time
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.core.model.kubernetes.kubernetes_object import LAST_APPLIED
from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import POD_COLUMNS, pod_status_text
from swarmpy.kubernetes.encode.event import last_seen, message_of
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.metadata import format_age, omit_empty
from swarmpy.kubernetes.encode.selectors import Selection, has_labels

app = verb()

EVENT_HEADERS = ("Type", "Reason", "Age", "Message")
METADATA_FIELDS = ("name", "namespace", "labels", "annotations", "creationTimestamp")


@app.command(cls=Verb)
def describe(
    targets: TargetsArgument,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Show details and events of resources."""
    event, pod = find_kind("event"), find_kind("pod")
    parsed_targets, selection = parse_targets(targets), Selection(namespace, selector)
    with SyncClient.connect() as client:
        cache = fetch_snapshot(
            client, parsed_targets, selection, required_tables([Target(event), Target(pod)])
        )
    found = select_objects(cache, parsed_targets, selection)
    if not found:
        raise NotFound(f"no matching resources found in namespace {namespace}")
    all_namespaces = Selection(None)
    events = [obj for _, obj in select_objects(cache, [Target(event)], all_namespaces)]
    pods = [obj for _, obj in select_objects(cache, [Target(pod)], all_namespaces)]
    for number, (kind, obj) in enumerate(found):
        write_lines(["", ""] if number else [])
        write_lines(list(_describe_object(kind, obj, pods, events)))


def _describe_object(
    kind: ResourceType, obj: Object, pods: list[Object], events: list[Object]
) -> Iterator[str]:
    metadata = obj["metadata"]
    fields: dict[str, Any] = {key: metadata.get(key) for key in METADATA_FIELDS if key in metadata}
    fields.setdefault("labels", None)
    annotations = {k: v for k, v in fields.get("annotations", {}).items() if k != LAST_APPLIED}
    fields["annotations"] = annotations
    if not annotations:
        del fields["annotations"]
    for owner in metadata.get("ownerReferences", ()):
        fields["controlledBy"] = f"{owner['kind']}/{owner['name']}"
    if kind.name == "Pod":
        fields["status"] = pod_status_text(obj)
    fields.update((key, obj[key]) for key in obj if key not in {"apiVersion", "kind", "metadata"})
    if kind.name == "Node":
        fields["status"] = {**obj["status"], "nodeInfo": omit_empty(**obj["status"]["nodeInfo"])}
    if kind.name == "Secret":
        sizes = {
            key: len(base64.b64decode(text or "")) for key, text in obj.get("data", {}).items()
        }
        fields["data"] = {
            key: f"{length} bytes" for key, length in fields.pop("sizes", sizes).items()
        }
    yield from describe_fields(fields)
    related_pods = _pods_of(kind, obj, pods)
    if related_pods is not None:
        yield "Pods:"
        yield from _pod_table(related_pods)
    yield from _events([event for event in events if _is_about(event, obj)])


def _pods_of(kind: ResourceType, obj: Object, pods: list[Object]) -> list[Object] | None:
    """Return the pods on a node or selected by a Service. Return None for other kinds."""
    if kind.name == "Node":
        return [pod for pod in pods if pod["spec"].get("nodeName") == obj["metadata"]["name"]]
    if kind.name == "Service":
        selector = obj["spec"].get("selector", {})
        namespace = obj["metadata"]["namespace"]
        same_namespace = [pod for pod in pods if pod["metadata"]["namespace"] == namespace]
        return [pod for pod in same_namespace if selector and has_labels(pod, selector)]
    return None


def _pod_table(pods: Iterable[Object]) -> Iterator[str]:
    columns = [column for column in POD_COLUMNS if not column.wide]
    rows = [[column.cell(pod, time.now_ms() / 1000) for column in columns] for pod in pods]
    if rows:
        table, _ = align_rows([[column.header for column in columns], *rows])
        yield from (INDENT + line for line in table)


def _is_about(event: Object, obj: Object) -> bool:
    """An Event from another namespace does not count, whatever it refers to."""
    metadata, involved = obj["metadata"], event.get("involvedObject", {})
    if metadata.get("namespace") not in {None, event["metadata"]["namespace"]}:
        return False
    if uid := involved.get("uid"):
        return bool(uid == metadata["uid"])
    return (involved.get("kind"), involved.get("name")) == (obj["kind"], metadata["name"])


def _events(events: list[Object]) -> Iterator[str]:
    if not events:
        yield "Events:  <none>"
        return
    now_s = time.now_ms() / 1000
    rows = [
        [
            event.get("type", ""),
            event.get("reason", ""),
            format_age(last_seen(event), now_s),
            message_of(event),
        ]
        for event in events
    ]
    yield "Events:"
    yield from (INDENT + line for line in align_rows([EVENT_HEADERS, *rows])[0])
