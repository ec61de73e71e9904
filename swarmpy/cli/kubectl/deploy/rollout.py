"""`kubectl rollout`: show, pause, resume, restart and undo the rollouts of workloads."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import DEFAULT_TIMEOUT
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.objects import fetch_snapshot, fetch_tables, parse_targets, select_objects
from swarmpy.cli.kubectl.output import describe_fields
from swarmpy.cli.kubectl.verb import Verb
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.client.progress import ServiceProgress
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.pb.objects_pb2 import Revision

app = group_app("Manage the rollouts of deployments, daemonsets and statefulsets.")

CHANGE_CAUSE = "kubernetes.io/change-cause"
"""Annotation that overrides the reason recorded with a revision."""
ROLLOUT_KINDS = frozenset({"Deployment", "DaemonSet", "StatefulSet"})


def _find_workloads(
    client: SyncClient, targets: Sequence[str], selection: Selection
) -> list[tuple[ResourceType, Object]]:
    """Return the selected workloads. Raises InvalidInput for a kind that has no rollouts."""
    parsed_targets = parse_targets(targets)
    found = select_objects(
        fetch_snapshot(client, parsed_targets, selection), parsed_targets, selection
    )
    for kind, _ in found:
        if kind.name not in ROLLOUT_KINDS:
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
        for kind, obj in _find_workloads(client, targets, Selection(namespace)):
            name, last_message = obj["metadata"]["name"], ""
            for progress in client.wait(service=obj["metadata"]["uid"], timeout_s=timeout or 1e9):
                [service] = progress.services
                message = _progress_message(kind, name, service)
                if message != last_message and not service.done:
                    write_lines([message])
                last_message = message
                if not watch:
                    break
            else:
                write_lines([f'{kind.name.lower()} "{name}" successfully rolled out'])


def _progress_message(kind: ResourceType, name: str, service: ServiceProgress) -> str:
    return (
        f'Waiting for {kind.name.lower()} "{name}" rollout to finish: '
        f"{service.running} of {service.wanted} updated replicas are available..."
    )


def _change_cause(revision: Revision) -> str:
    return revision.spec.annotations.get(CHANGE_CAUSE) or revision.reason or "<none>"


@app.command("history", cls=Verb)
def history(
    targets: TargetsArgument,
    revision: Annotated[int, typer.Option(min=0, help="Show the details of this revision.")] = 0,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """List previous revisions and their change causes."""
    with SyncClient.connect() as client:
        for kind, obj in _find_workloads(client, targets, Selection(namespace)):
            name, uid = f"{kind.resource}/{obj['metadata']['name']}", obj["metadata"]["uid"]
            revisions = client.revisions(uid)
            if not revision:
                rows = [[str(row.number), _change_cause(row)] for row in revisions]
                write_lines([name, *align_rows([["REVISION", "CHANGE-CAUSE"], *rows])[0]])
                continue
            found = next((row for row in revisions if row.number == revision), None)
            if found is None:
                raise NotFound(f"unable to find revision {revision} of {name}")
            swarm = ClusterView(fetch_tables(client, ("stacks", "services")))
            pod_template = swarm.build_template(swarm.service(uid), found.spec.task)
            write_lines([f"{name} with revision #{revision}", "Pod Template:"])
            write_lines(
                list(describe_fields({"labels": pod_template.labels, **pod_template.spec}, "  "))
            )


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

    _run_on_workloads(targets, Selection(namespace), roll_back, "rolled back")


def _add_command(
    name: str, help_text: str, action: Callable[[SyncClient, str], object], outcome: str
) -> None:
    @app.command(name, help=help_text, cls=Verb)
    def command(
        targets: TargetsArgument,
        namespace: NamespaceOption = DEFAULT_NAMESPACE,
        selector: SelectorOption = "",
    ) -> None:
        _run_on_workloads(targets, Selection(namespace, selector), action, outcome)


def _run_on_workloads(
    targets: Sequence[str],
    selection: Selection,
    action: Callable[[SyncClient, str], object],
    outcome: str,
) -> None:
    with SyncClient.connect() as client:
        for kind, obj in _find_workloads(client, targets, selection):
            action(client, obj["metadata"]["uid"])
            write_lines([f"{kind.resource}/{obj['metadata']['name']} {outcome}"])


_add_command("pause", "Pause rollouts until they are resumed.", SyncClient.pause, "paused")
_add_command("resume", "Resume paused rollouts.", SyncClient.resume, "resumed")
_add_command("restart", "Replace all pods with a rolling update.", SyncClient.restart, "restarted")
