from __future__ import annotations

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import look, matching
from swarmpy.cli.kubectl.targets import Target
from swarmpy.cli.output.table import say
from swarmpy.kubernetes.decode.request import Asked
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Wanted
from swarmpy.kubernetes.update.delete import TABLES, remove

PRUNED = (
    "configmap", "secret", "persistentvolumeclaim", "service", "ingress", "cronjob", "job", "pod",
    "replicationcontroller", "daemonset", "deployment", "replicaset", "statefulset",
)  # fmt: skip
"""Kinds that --prune deletes; other kinds are shared. Source: kubectl, pkg/util/prune."""


def prune(client: SyncClient, applied: Asked, labels: str, *, dry: str) -> None:
    """Delete objects that match `labels` but were not applied, in the applied namespaces."""
    kept = {(one.kind, one.name) for one in applied.objects}
    asked = [Target(find_kind(word)) for word in PRUNED]
    for namespace in applied.stacks:
        wanted = Wanted(namespace, labels)
        picture = look(client, asked, wanted, TABLES)
        for kind, one in matching(picture, asked, wanted):
            name = one["metadata"]["name"]
            if (kind.resource, name) in kept or "ownerReferences" in one["metadata"]:
                continue
            if not dry:
                client.run(remove(client.client, picture, kind, one))
            say([f"{kind.resource}/{name} pruned{dry}"])
