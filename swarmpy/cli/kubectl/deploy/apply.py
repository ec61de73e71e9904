from __future__ import annotations

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import fetch_snapshot, select_objects
from swarmpy.cli.kubectl.targets import Target
from swarmpy.cli.output.table import write_lines
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.delete import TABLES, remove

PRUNABLE_KINDS = (
    "configmap", "secret", "persistentvolumeclaim", "service", "ingress", "cronjob", "job", "pod",
    "replicationcontroller", "daemonset", "deployment", "replicaset", "statefulset",
)  # fmt: skip
"""Kinds that --prune deletes; other kinds are shared. Source: kubectl, pkg/util/prune."""


def prune(
    client: SyncClient, applied: ApplyRequestBuilder, labels: str, *, dry_run_note: str
) -> None:
    """Delete objects that match `labels` but were not applied, in the applied namespaces."""
    kept = {(obj.kind, obj.name) for obj in applied.objects}
    targets = [Target(find_kind(word)) for word in PRUNABLE_KINDS]
    for namespace in applied.stacks:
        selection = Selection(namespace, labels)
        picture = fetch_snapshot(client, targets, selection, TABLES)
        for kind, obj in select_objects(picture, targets, selection):
            name = obj["metadata"]["name"]
            if (kind.resource, name) in kept or "ownerReferences" in obj["metadata"]:
                continue
            if not dry_run_note:
                client.run(remove(client.client, picture, kind, obj))
            write_lines([f"{kind.resource}/{name} pruned{dry_run_note}"])
