"""`kubectl delete`: delete objects by name, label selector, kind or manifest."""

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import AcceptOption, with_flags
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, SelectorOption
from swarmpy.cli.kubectl.manifests import ManifestFlags, delete_manifests, dry_run_suffix
from swarmpy.cli.kubectl.objects import fetch_snapshot, parse_targets, select_objects, wait_until
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import render
from swarmpy.cli.output.table import write_lines
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.encode.built_in import is_kept_by_swarm
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.delete import TABLES, RowRef, are_gone, check_removal, remove

app = verb()


@dataclass(frozen=True, slots=True)
class DeleteFlags(ManifestFlags):
    selector: SelectorOption = ""
    every: Annotated[
        bool, typer.Option("--all", help="Delete all resources of the kind in the namespace.")
    ] = False
    wait: Annotated[
        bool, typer.Option("--wait/--no-wait", help="Wait until the resources are gone.")
    ] = True
    now: Annotated[
        bool,
        typer.Option("--now", "--force", help="Do not wait. Containers still stop gracefully."),
    ] = False
    ignore_not_found: Annotated[
        bool, typer.Option("--ignore-not-found", help="Succeed if a resource does not exist.")
    ] = False
    grace_period: Annotated[
        int,
        typer.Option(metavar="SECONDS", help="Time that pods get to stop; -1 uses each pod's own."),
    ] = -1
    cascade: Annotated[
        str, typer.Option(metavar="POLICY", help="background, or orphan to keep the dependents.")
    ] = "background"

    accept: AcceptOption = None

    def guard(self) -> Guard:
        return Guard(yes=self.yes or self.dry_run, accept=self.accept)

    @property
    def orphans(self) -> bool:
        if self.cascade not in {"background", "foreground", "true", "orphan", "false"}:
            raise InvalidInput(f"invalid --cascade {self.cascade!r}: expected background or orphan")
        return self.cascade in {"orphan", "false"}

    @property
    def waits(self) -> bool:
        return self.wait and not self.now


@app.command(cls=Verb)
@with_flags
def delete(
    flags: DeleteFlags,
    targets: Annotated[
        list[str] | None, typer.Argument(metavar="[KIND[/NAME]]", show_default=False)
    ] = None,
) -> None:
    """Delete resources by name, label selector or manifest, and wait until they are gone.

    A pod that belongs to a workload is replaced. Deleting a volume claim, or a namespace
    with claims, also deletes their data.
    """
    if bool(flags.files) == bool(targets):
        raise InvalidInput("expected either KIND and NAME, or -f FILE")
    if flags.files and flags.selector:
        raise InvalidInput(
            "-l cannot be combined with -f", remedy="delete by label: kubectl delete KIND -l LABELS"
        )
    if flags.orphans and flags.files:
        raise InvalidInput(
            "--cascade=orphan cannot be combined with -f", remedy="give the kind and name instead"
        )
    if flags.files:
        if flags.grace_period >= 0:
            render.warn("--grace-period has no effect with -f: each pod keeps its own grace period")
        delete_manifests(flags, wait=flags.waits, ignore_missing=flags.ignore_not_found)
    else:
        _remove_named(targets or [], flags)


def _remove_named(args: list[str], flags: DeleteFlags) -> None:
    parsed_targets = parse_targets(args)
    if not (flags.selector or flags.every or all(target.names for target in parsed_targets)):
        raise InvalidInput("no name was specified", remedy="give a name, -l or --all")
    selection = Selection(flags.namespace or DEFAULT_NAMESPACE, flags.selector)
    grace_s = flags.grace_period if flags.grace_period >= 0 else None
    pending: list[RowRef] = []
    with SyncClient.connect() as client:
        cache = fetch_snapshot(client, parsed_targets, selection, TABLES)
        try:
            found = select_objects(cache, parsed_targets, selection)
        except NotFound:
            if flags.ignore_not_found:
                return
            raise
        if flags.every:
            found = [one for one in found if not is_kept_by_swarm(ClusterView(cache), one[1])]

        def delete_one(target: tuple[ResourceType, Object]) -> list[RowRef]:
            if flags.dry_run:
                client.run(check_removal(client.client, cache, *target, orphan=flags.orphans))
                return []
            removal = remove(
                client.client,
                cache,
                *target,
                grace_s=grace_s,
                orphan=flags.orphans,
                warn=render.warn,
            )
            return client.run(removal)

        for (kind, obj), rows in flags.guard().each(delete_one, found):
            pending += rows
            write_lines(
                [f'{kind.resource} "{obj["metadata"]["name"]}" deleted{dry_run_suffix(flags)}']
            )
        if pending and flags.waits:
            _wait(client, pending, flags.timeout)


def _wait(client: SyncClient, pending: list[RowRef], timeout_s: float) -> None:
    tables = sorted({table for table, _ in pending})
    wait_until(
        client,
        tables,
        lambda now: are_gone(now, pending),
        timeout_s=timeout_s,
        description="deleted",
    )
