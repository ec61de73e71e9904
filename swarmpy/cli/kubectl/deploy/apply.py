"""`kubectl apply`: create or update the objects in Kubernetes manifests, and optionally prune."""

from dataclasses import dataclass
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.flags import SelectorOption
from swarmpy.cli.kubectl.manifests import ApplyFlags, apply_manifests, dry_run_suffix
from swarmpy.cli.kubectl.objects import Target, fetch_snapshot, select_objects
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import write_lines
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.delete import TABLES, remove
from swarmpy.kubernetes.update.manifest import Manifests
from swarmpy.pb.control_pb2 import APPLY_MODE_ANY

PRUNABLE_KINDS = (
    "configmap", "secret", "persistentvolumeclaim", "service", "ingress", "cronjob", "job", "pod",
    "replicationcontroller", "daemonset", "deployment", "replicaset", "statefulset",
)  # fmt: skip
"""Kinds that --prune deletes; other kinds are shared. Source: kubectl, pkg/util/prune."""


def prune(
    client: SyncClient, guard: Guard, applied: Manifests, labels: str, *, dry_run_note: str
) -> None:
    """Delete objects that match `labels` but were not applied, in the applied namespaces."""
    resources = [document.resource for document in applied.documents]
    kept = {(one.kind.name, one.namespace, one.name) for one in resources}
    targets = [Target(find_kind(word)) for word in PRUNABLE_KINDS]
    for namespace in sorted({one.namespace for one in resources if one.namespace}):
        selection = Selection(namespace, labels)
        cache = fetch_snapshot(client, targets, selection, TABLES)
        for kind, obj in select_objects(cache, targets, selection):
            name = obj["metadata"]["name"]
            if (kind.name, namespace, name) in kept or "ownerReferences" in obj["metadata"]:
                continue
            if not dry_run_note:
                guard.run(partial(_remove, client, cache, kind, obj))
            write_lines([f"{kind.resource}/{name} pruned{dry_run_note}"])


def _remove(client: SyncClient, cache: ObjectCache, kind: ResourceType, obj: Object) -> None:
    client.run(remove(client.client, cache, kind, obj))


app = verb()


@dataclass(frozen=True, slots=True)
class PruneFlags(ApplyFlags):
    prune: Annotated[
        bool,
        typer.Option("--prune", help="Delete matching resources that are not in the manifests."),
    ] = False
    selector: SelectorOption = ""
    every: Annotated[
        bool, typer.Option("--all", help="With --prune, match resources with any labels.")
    ] = False


@app.command(cls=Verb)
@with_flags
def apply(*, flags: PruneFlags) -> None:
    """Create or update resources from Kubernetes manifests."""
    if flags.prune is not bool(flags.selector or flags.every):
        raise InvalidInput(
            "--prune requires -l or --all, and they require --prune",
            remedy="use --prune -l app=web, or --prune --all",
        )
    guard = flags.guard()
    applied = apply_manifests(flags, APPLY_MODE_ANY, guard)
    if flags.prune:
        with SyncClient.connect() as client:
            prune(client, guard, applied, flags.selector, dry_run_note=dry_run_suffix(flags))
