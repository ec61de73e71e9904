"""`kubectl rollout`: show, pause, resume, restart and undo the rollouts of workloads."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import DEFAULT_TIMEOUT, YesOption
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.objects import (
    fetch_snapshot,
    fetch_tables,
    parse_targets,
    select_objects,
    wait_until,
)
from swarmpy.cli.kubectl.output import describe_fields
from swarmpy.cli.kubectl.verb import Verb
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output.progress import explain_interrupt
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.client.progress import ServiceProgress
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.findings.risks import RISKS
from swarmpy.errors import InvalidInput, NotFound, WrongState
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kind import Entry, ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.resource import ResourcePath, entry_of, find_entry
from swarmpy.pb.objects_pb2 import Revision

app = group_app("Manage the rollouts of deployments, daemonsets and statefulsets.")

CHANGE_CAUSE = "kubernetes.io/change-cause"
"""Annotation that overrides the reason recorded with a revision."""
Action = Callable[[SyncClient, ResourceType, Entry], object]
ROLLOUT_KINDS = frozenset({"Deployment", "DaemonSet", "StatefulSet"})


def _find_workloads(
    client: SyncClient, targets: Sequence[str], selection: Selection
) -> list[tuple[ResourceType, Entry]]:
    """Return the selected workloads. Raises InvalidInput for a kind that has no rollouts."""
    parsed_targets = parse_targets(targets)
    cache = fetch_snapshot(client, parsed_targets, selection)
    found = select_objects(cache, parsed_targets, selection)
    for kind, _ in found:
        if kind.name not in ROLLOUT_KINDS:
            raise InvalidInput(
                f"{kind.plural} have no rollouts",
                remedy="name a deployment, daemonset or statefulset",
            )
    return [(kind, entry_of(cache, kind, obj)) for kind, obj in found]


def _service_id(kind: ResourceType, entry: Entry) -> str:
    """Return the ID of a workload's service. Raises WrongState if it has none yet."""
    if not entry.native_id:
        reason = entry.row.waiting if entry.row else ""
        raise WrongState(
            f"{kind.resource}/{entry.object['metadata']['name']} has no pods yet: {reason}"
        )
    return entry.native_id


def _wait_for_service(
    client: SyncClient, kind: ResourceType, entry: Entry, timeout_s: float
) -> str:
    """Wait until a workload has what it refers to, and return the ID of its service."""
    if entry.row is None or not entry.row.waiting:
        return _service_id(kind, entry)
    resource, found = ResourcePath.of(kind, entry.object), [entry]

    def has_taken_effect(now: ObjectCache) -> bool:
        found[0] = current = find_entry(now, resource)
        return not (current.row and current.row.waiting)

    write_lines([f'Waiting for {kind.name.lower()} "{resource.name}": {entry.row.waiting}'])
    wait_until(
        client, kind.tables, has_taken_effect, timeout_s=timeout_s, description=entry.row.waiting
    )
    return _service_id(kind, found[0])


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
    undo = f"swarmpy rollout undo {' '.join(targets or ())} -n {namespace}"
    with SyncClient.connect() as client, explain_interrupt("rollout", undo):
        for kind, entry in _find_workloads(client, targets, Selection(namespace)):
            name, last_message = entry.object["metadata"]["name"], ""
            service_id = (
                _wait_for_service(client, kind, entry, timeout or 1e9)
                if watch
                else _service_id(kind, entry)
            )
            for progress in client.wait(service=service_id, timeout_s=timeout or 1e9):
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
        for kind, entry in _find_workloads(client, targets, Selection(namespace)):
            name, uid = (
                f"{kind.resource}/{entry.object['metadata']['name']}",
                _service_id(kind, entry),
            )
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
    yes: YesOption = False,
) -> None:
    """Roll back to a previous revision."""
    guard = Guard(yes=yes, accept=list(RISKS))  # Kubernetes' rules refuse no rollback

    def roll_back(client: SyncClient, kind: ResourceType, entry: Entry) -> None:
        guard.run(partial(client.rollback, _service_id(kind, entry), revision=to_revision))

    _run_on_workloads(targets, Selection(namespace), roll_back, "rolled back")


def _add_command(name: str, help_text: str, action: Action, outcome: str) -> None:
    @app.command(name, help=help_text, cls=Verb)
    def command(
        targets: TargetsArgument,
        namespace: NamespaceOption = DEFAULT_NAMESPACE,
        selector: SelectorOption = "",
    ) -> None:
        _run_on_workloads(targets, Selection(namespace, selector), action, outcome)


def _run_on_workloads(
    targets: Sequence[str], selection: Selection, action: Action, outcome: str
) -> None:
    with SyncClient.connect() as client:
        for kind, entry in _find_workloads(client, targets, selection):
            action(client, kind, entry)
            write_lines([f"{kind.resource}/{entry.object['metadata']['name']} {outcome}"])


def _native(call: Callable[[SyncClient, str], object]) -> Action:
    """Return an action on the workload's service. The manager updates a stored object to match."""
    return lambda client, kind, entry: call(client, _service_id(kind, entry))


_add_command("pause", "Pause rollouts until they are resumed.", _native(SyncClient.pause), "paused")
_add_command("resume", "Resume paused rollouts.", _native(SyncClient.resume), "resumed")
_add_command(
    "restart", "Replace all pods with a rolling update.", _native(SyncClient.restart), "restarted"
)
