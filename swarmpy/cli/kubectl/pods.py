from __future__ import annotations

from collections.abc import Sequence

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import fetch_tables, select_objects
from swarmpy.cli.kubectl.targets import Target, parse_targets
from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Selection, has_labels

POD_TABLES = ("stacks", "services", "tasks", "nodes", "revisions", "cron_jobs", "load_balancers")


def find_pods(client: SyncClient, arg: str, selection: Selection) -> list[Object]:
    """Return the pod POD or the pods of TYPE/NAME. If `arg` is empty, use only the selection.

    Raises:
        NotFound: the object does not exist or has no pods.
    """
    pod = find_kind("pod")
    picture = fetch_tables(client, POD_TABLES)
    if not arg:
        return [obj for _, obj in select_objects(picture, [Target(pod)], selection)]
    [target] = parse_targets([arg] if "/" in arg else ["pod", arg])
    [(_, found)] = select_objects(picture, [target], selection)
    if target.kind is pod:
        return [found]
    pods = [
        obj for _, obj in select_objects(picture, [Target(pod)], Selection(selection.namespace))
    ]
    related = [obj for obj in pods if _is_owned_by(obj, found) or _is_selected_by(obj, found)]
    if not related:
        raise NotFound(f"{arg} has no pods")
    return sorted(related, key=lambda obj: obj["status"]["phase"] != "Running")


def _is_selected_by(pod: Object, service: Object) -> bool:
    """Return whether `service` is a Service that selects the pod."""
    selector = service["spec"].get("selector", {}) if service["kind"] == "Service" else {}
    return bool(selector) and has_labels(pod, selector)


def _is_owned_by(pod: Object, owner_object: Object) -> bool:
    """Return whether the object owns the pod. A Deployment owns pods through its ReplicaSets."""
    uid = owner_object["metadata"]["uid"]
    owners: Sequence[Object] = pod["metadata"].get("ownerReferences", ())
    return any(f"{owner['uid']}-".startswith(f"{uid}-") for owner in owners)
