"""`kubectl rollout`: show, pause, resume, restart and undo the rollouts of workloads."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import DEFAULT_TIMEOUT
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.kubectl.objects import look, matching, picture_of
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.targets import read_targets
from swarmpy.cli.kubectl.told import told
from swarmpy.cli.kubectl.verb import Verb
from swarmpy.cli.lazy import noun
from swarmpy.cli.output.table import lines, say
from swarmpy.client.progress import ServiceProgress
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.selectors import Wanted
from swarmpy.pb.objects_pb2 import Revision

app = noun("Manage the rollouts of deployments, daemonsets and statefulsets.")

CHANGE_CAUSE = "kubernetes.io/change-cause"
"""Annotation that overrides the reason recorded with a revision."""
ROLLED_OUT = frozenset({"Deployment", "DaemonSet", "StatefulSet"})


def _each(client: SyncClient, targets: Sequence[str], wanted: Wanted) -> list[tuple[Kind, Object]]:
    """Return the selected workloads. Raises InvalidInput for a kind that has no rollouts."""
    asked = read_targets(targets)
    found = matching(look(client, asked, wanted), asked, wanted)
    for kind, _ in found:
        if kind.name not in ROLLED_OUT:
            raise InvalidInput(
                f"{kind.plural} have no rollouts",
                remedy="name a deployment, daemonset or statefulset",
            )
    return found


@app.command("status", cls=Verb)
def status(
    targets: TargetsArgument,
    watch: Annotated[
        bool, typer.Option("--watch/--no-watch", "-w", help="Watch until the rollout finishes.")
    ] = True,
    timeout: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="How long to wait.")
    ] = DEFAULT_TIMEOUT,  # type: ignore[assignment]  # typer parses defaults as well
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Wait until all pods are up to date and ready. Fails if the rollout fails."""
    with SyncClient.connect() as client:
        for kind, one in _each(client, targets, Wanted(namespace)):
            name, said = one["metadata"]["name"], ""
            for progress in client.wait(service=one["metadata"]["uid"], timeout_s=timeout or 1e9):
                [service] = progress.services
                words = _in_words(kind, name, service)
                if words != said and not service.done:
                    say([words])
                said = words
                if not watch:
                    break
            else:
                say([f'{kind.name.lower()} "{name}" successfully rolled out'])


def _in_words(kind: Kind, name: str, service: ServiceProgress) -> str:
    return (
        f'Waiting for {kind.name.lower()} "{name}" rollout to finish: '
        f"{service.running} of {service.wanted} updated replicas are available..."
    )


def _cause(row: Revision) -> str:
    return row.spec.annotations.get(CHANGE_CAUSE) or row.reason or "<none>"


@app.command("history", cls=Verb)
def history(
    targets: TargetsArgument,
    revision: Annotated[int, typer.Option(min=0, help="Show the details of this revision.")] = 0,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """List previous revisions and their change causes."""
    with SyncClient.connect() as client:
        for kind, one in _each(client, targets, Wanted(namespace)):
            name, uid = f"{kind.resource}/{one['metadata']['name']}", one["metadata"]["uid"]
            revisions = client.revisions(uid)
            if not revision:
                rows = [[str(row.number), _cause(row)] for row in revisions]
                say([name, *lines([["REVISION", "CHANGE-CAUSE"], *rows])[0]])
                continue
            found = next((row for row in revisions if row.number == revision), None)
            if found is None:
                raise NotFound(f"unable to find revision {revision} of {name}")
            swarm = Swarm(picture_of(client, ("stacks", "services")))
            made_like = swarm.made_like(swarm.service(uid), found.spec.task)
            say([f"{name} with revision #{revision}", "Pod Template:"])
            say(list(told({"labels": made_like.labels, **made_like.spec}, "  ")))


@app.command("undo", cls=Verb)
def undo(
    targets: TargetsArgument,
    to_revision: Annotated[
        int, typer.Option(min=0, help="Revision to roll back to; 0 is the previous one.")
    ] = 0,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Roll back to a previous revision."""

    def roll_back(client: SyncClient, uid: str) -> None:
        client.rollback(uid, revision=to_revision)

    _do(targets, Wanted(namespace), roll_back, "rolled back")


def _add(name: str, about: str, do: Callable[[SyncClient, str], object], done: str) -> None:
    @app.command(name, help=about, cls=Verb)
    def command(
        targets: TargetsArgument,
        namespace: NamespaceOption = DEFAULT_NAMESPACE,
        selector: SelectorOption = "",
    ) -> None:
        _do(targets, Wanted(namespace, selector), do, done)


def _do(
    targets: Sequence[str], wanted: Wanted, do: Callable[[SyncClient, str], object], done: str
) -> None:
    with SyncClient.connect() as client:
        for kind, one in _each(client, targets, wanted):
            do(client, one["metadata"]["uid"])
            say([f"{kind.resource}/{one['metadata']['name']} {done}"])


_add("pause", "Pause rollouts until they are resumed.", SyncClient.pause, "paused")
_add("resume", "Resume paused rollouts.", SyncClient.resume, "resumed")
_add("restart", "Replace all pods with a rolling update.", SyncClient.restart, "restarted")
