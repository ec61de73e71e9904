"""`swarmpy why`: shows what a stack runs, or the result of every scheduler filter on every node."""

from collections.abc import Iterable, Mapping
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.cli.output.serialize import enum_value_name
from swarmpy.cli.task_lookup import find_native, in_project
from swarmpy.core.model.events import task_name
from swarmpy.core.model.node import is_down
from swarmpy.core.model.task import should_run
from swarmpy.core.release.history import as_shown, describe_outcome
from swarmpy.pb.control_pb2 import Explanation, NodeVerdict, TaskExplanation
from swarmpy.pb.deployment_report_pb2 import DeploymentReport
from swarmpy.pb.objects_pb2 import RevisionOutcome

app = command_app()


@app.command()
def why(
    ref: Annotated[str, typer.Argument(metavar="STACK|SERVICE|TASK")],
    output: FormatOption = Format.TABLE,
) -> None:
    """Explain what a stack runs, or the scheduling of a service or task.

    For a stack whose last deployment has failed, shows the version that each changed service runs,
    and the next step. For a service or task, shows why each task was placed on its node, or why it
    is unschedulable.
    """
    with SyncClient.connect() as client:
        name = in_project(client, ref)
        if _is_stack(client, name):
            _explain_stack(client, name, output)
            return
        explanation = client.explain(name)
        if output is not Format.TABLE:
            render.inspect(explanation, output)
            return
        nodes = client.visible_nodes()
        _print(explanation, {node.id: node.description.hostname for node in nodes})
        needed = {one.task.node_id for one in explanation.tasks if should_run(one.task)}
        available = {node.id for node in nodes if not is_down(node)}
        if nodes and (lost := sorted(needed - available - {""})):
            from swarmpy.cli.output.what_if import recovery_lines  # noqa: PLC0415  slow to import

            for line in recovery_lines(client, lost):
                render.echo(line)


def _is_stack(client: SyncClient, name: str) -> bool:
    """A service or task of the same name comes first."""
    return not find_native(client, name) and any(one.stack.name == name for one in client.stacks())


def _explain_stack(client: SyncClient, name: str, output: Format) -> None:
    from swarmpy.cli.output.deployment_report import report_lines  # noqa: PLC0415  slow to import

    report = client.deployment_report(name)
    if output is not Format.TABLE:
        render.inspect(report or DeploymentReport(), output)
        return
    revisions = client.stack_revisions(name)
    if not revisions:
        render.echo(f"{name} has no deployment of a Compose file")
        return
    newest = as_shown(revisions[-1], revisions)
    outcome = enum_value_name(RevisionOutcome.DESCRIPTOR, newest.outcome).replace("_", " ")
    detail = newest.outcome_message if report else describe_outcome(newest)
    heading = f"the last deployment of {name} is revision {newest.number} ({outcome})"
    render.echo(f"{heading}: {detail}" if detail else heading)
    if report is not None:
        for line in ("", *report_lines(report)):
            render.echo(line)


def _print(explanation: Explanation, hostnames: Mapping[str, str]) -> None:
    render.echo(explanation.summary)
    for group in _grouped(explanation.tasks):
        first = group[0]
        others = f" (and {len(group) - 1} similar)" if len(group) > 1 else ""
        render.echo(f"\n{task_name(first.task, hostnames)}{others}: {first.summary}")
        for node in first.nodes:
            _print_node(node)


def _grouped(tasks: Iterable[TaskExplanation]) -> list[list[TaskExplanation]]:
    """Group tasks that have the same verdict on every node, as replicas of a service do."""
    groups: dict[bytes, list[TaskExplanation]] = {}
    for task in tasks:
        verdicts = TaskExplanation(nodes=task.nodes, nearest_miss=task.nearest_miss)
        key = (
            verdicts.SerializeToString(deterministic=True) if task.nodes else task.task.id.encode()
        )
        groups.setdefault(key, []).append(task)
    return list(groups.values())


def _print_node(node: NodeVerdict) -> None:
    render.echo(f"  {'✔' if node.eligible else '✘'} {node.hostname or node.node_id}")
    width = max((len(verdict.filter) for verdict in node.filters), default=0)
    for verdict in node.filters:
        mark = "✔" if verdict.passed else "✘"
        render.echo(f"      {mark} {verdict.filter:{width}}  {verdict.reason}")
