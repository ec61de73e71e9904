"""`kubectl top`: display the CPU and memory usage of pods and nodes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import look, matching
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    say_none_found,
)
from swarmpy.cli.kubectl.targets import Target
from swarmpy.cli.kubectl.verb import Verb
from swarmpy.cli.lazy import noun
from swarmpy.cli.output.table import lines, say
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Wanted
from swarmpy.pb.control_pb2 import TaskUse

app = noun("Display CPU and memory usage. It is measured on demand, which takes a few seconds.")

NamesArgument = Annotated[list[str] | None, typer.Argument(metavar="[NAME]", show_default=False)]
SortOption = Annotated[
    str, typer.Option(metavar="cpu|memory", help="Sort by usage, highest first.")
]
Used = tuple[list[str], TaskUse]
"""The leading cells of a row, and the measured usage."""
ORDERS: dict[str, Callable[[Used], object]] = {
    "": lambda row: row[0],
    "cpu": lambda row: -row[1].nano_cpus,
    "memory": lambda row: -row[1].memory_bytes,
}


@app.command("pod", cls=Verb, hidden=True)
@app.command("pods", cls=Verb)
def pods(
    names: NamesArgument = None,
    everywhere: Annotated[
        bool, typer.Option("--all-namespaces", "-A", help="List pods in all namespaces.")
    ] = False,
    sort_by: SortOption = "",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Display the resource usage of pods."""
    asked = [Target(find_kind("pod"), tuple(names or ()))]
    wanted = Wanted(None if everywhere else namespace, selector)
    with SyncClient.connect() as client:
        found = matching(look(client, asked, wanted), asked, wanted)
        by_id = {one["metadata"]["uid"]: one["metadata"] for _, one in found}
        uses = client.measure_tasks(list(by_id)) if by_id else []
    first = ["namespace", "name"] if everywhere else ["name"]
    used = [([by_id[use.task_id][field] for field in first], use) for use in uses]
    headers = [*(field.upper() for field in first), "CPU(cores)", "MEMORY(bytes)"]
    rows = [
        [*before, _millicores(use.nano_cpus), _mebibytes(use.memory_bytes)]
        for before, use in _in_order(used, sort_by)
    ]
    if not rows:
        say_none_found("" if everywhere else namespace)
        return
    say(lines([headers, *rows])[0])


@app.command("node", cls=Verb, hidden=True)
@app.command("nodes", cls=Verb)
def nodes(names: NamesArgument = None, sort_by: SortOption = "") -> None:
    """Display the total resource usage of each node's pods, and its share of the node."""
    with SyncClient.connect() as client:
        rows = [client.node(name) for name in names] if names else list(client.nodes().nodes)
        tasks = {task.id: task.node_id for task in client.tasks()}
        totals = {row.id: TaskUse() for row in rows}
        for use in client.measure_tasks():
            if total := totals.get(tasks.get(use.task_id, "")):
                total.nano_cpus += use.nano_cpus
                total.memory_bytes += use.memory_bytes
    has = {row.description.hostname: row.description.resources for row in rows}
    used = [([row.description.hostname], totals[row.id]) for row in rows]
    said = [
        [
            name,
            _millicores(use.nano_cpus),
            _share(use.nano_cpus, has[name].nano_cpus),
            _mebibytes(use.memory_bytes),
            _share(use.memory_bytes, has[name].memory_bytes),
        ]
        for [name], use in _in_order(used, sort_by)
    ]
    say(lines([["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"], *said])[0])


def _in_order(rows: Iterable[Used], sort_by: str) -> list[Used]:
    if sort_by not in ORDERS:
        raise InvalidInput(f"invalid --sort-by {sort_by!r}: expected cpu or memory")
    return sorted(rows, key=ORDERS[sort_by])  # type: ignore[arg-type]  # each key has one type


def _millicores(nano_cpus: int) -> str:
    return f"{round(nano_cpus / 1_000_000)}m"


def _mebibytes(length_bytes: int) -> str:
    return f"{length_bytes >> 20}Mi"


def _share(part: int, whole: int) -> str:
    return f"{part / whole:.0%}" if whole else "<unknown>"
