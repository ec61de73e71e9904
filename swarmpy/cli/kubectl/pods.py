from __future__ import annotations

from collections.abc import Sequence

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import matching, picture_of
from swarmpy.cli.kubectl.targets import Target, read_targets
from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Wanted, has_labels

TABLES = ("stacks", "services", "tasks", "nodes", "revisions", "cron_jobs", "load_balancers")


def find_pods(client: SyncClient, word: str, wanted: Wanted) -> list[Object]:
    """Return the pod POD or the pods of TYPE/NAME. If `arg` is empty, use only the selection.

    Raises:
        NotFound: the object does not exist or has no pods.
    """
    pod = find_kind("pod")
    picture = picture_of(client, TABLES)
    if not word:
        return [one for _, one in matching(picture, [Target(pod)], wanted)]
    [target] = read_targets([word] if "/" in word else ["pod", word])
    [(_, found)] = matching(picture, [target], wanted)
    if target.kind is pod:
        return [found]
    pods = [one for _, one in matching(picture, [Target(pod)], Wanted(wanted.namespace))]
    mine = [one for one in pods if _is_of(one, found) or _is_behind(one, found)]
    if not mine:
        raise NotFound(f"{word} has no pods")
    return sorted(mine, key=lambda one: one["status"]["phase"] != "Running")


def _is_behind(pod: Object, service: Object) -> bool:
    """Return whether `service` is a Service that selects the pod."""
    selector = service["spec"].get("selector", {}) if service["kind"] == "Service" else {}
    return bool(selector) and has_labels(pod, selector)


def _is_of(pod: Object, owner_object: Object) -> bool:
    """Return whether the object owns the pod. A Deployment owns pods through its ReplicaSets."""
    uid = owner_object["metadata"]["uid"]
    owners: Sequence[Object] = pod["metadata"].get("ownerReferences", ())
    return any(f"{owner['uid']}-".startswith(f"{uid}-") for owner in owners)
