"""`kubectl top`: display the CPU and memory usage of pods, services and nodes."""

from collections.abc import Callable, Iterable
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    print_none_found,
)
from swarmpy.cli.kubectl.objects import Target, fetch_snapshot, select_objects
from swarmpy.cli.kubectl.verb import Verb
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.cli.output.usage_history import print_usage_history
from swarmpy.cli.task_lookup import in_project
from swarmpy.core.model.events import node_display_name
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.resource import entry_of
from swarmpy.pb.control_pb2 import TaskUse

app = group_app("Display CPU and memory usage. Measuring the current usage takes a few seconds.")

NamesArgument = Annotated[list[str] | None, typer.Argument(metavar="[NAME]", show_default=False)]
SortOption = Annotated[
    str, typer.Option(metavar="cpu|memory", help="Sort by usage, highest first.")
]
SinceOption = Annotated[
    str,
    typer.Option(
        metavar="TIME", help="Show the usage since an ISO 8601 time or a duration ago (e.g. 2h)."
    ),
]
UntilOption = Annotated[
    str,
    typer.Option(
        metavar="TIME",
        help="Show the usage until an ISO 8601 time or a duration ago. Without --since, show the "
        "hour before it.",
    ),
]
UsageRow = tuple[list[str], TaskUse]
"""The leading cells of a row, and the measured usage."""
SORT_KEYS: dict[str, Callable[[UsageRow], object]] = {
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
    """Display the resource usage of pods. For earlier times, use `top service`."""
    targets = [Target(find_kind("pod"), tuple(names or ()))]
    selection = Selection(None if everywhere else namespace, selector)
    with SyncClient.connect() as client:
        cache = fetch_snapshot(client, targets, selection)
        entries = (entry_of(cache, *found) for found in select_objects(cache, targets, selection))
        by_id = {entry.native_id: entry.object["metadata"] for entry in entries if entry.view}
        usages = client.measure_tasks(list(by_id)) if by_id else []
    name_fields = ["namespace", "name"] if everywhere else ["name"]
    usage_rows = [
        ([by_id[usage.task_id][field] for field in name_fields], usage) for usage in usages
    ]
    headers = [*(field.upper() for field in name_fields), "CPU(cores)", "MEMORY(bytes)"]
    rows = [
        [*name_cells, _millicores(usage.nano_cpus), _mebibytes(usage.memory_bytes)]
        for name_cells, usage in _sort_rows(usage_rows, sort_by)
    ]
    if not rows:
        print_none_found("" if everywhere else namespace)
        return
    write_lines(align_rows([headers, *rows])[0])


@app.command("service", cls=Verb)
def service(
    names: Annotated[list[str], typer.Argument(metavar="SERVICE...", show_default=False)],
    since: SinceOption = "",
    until: UntilOption = "",
) -> None:
    """Display the usage and requests of services in the last hour, or up to a month ago."""
    with SyncClient.connect() as client:
        rows = [client.service(in_project(client, name)) for name in names]
        service_names = {row.id: row.spec.name for row in rows}
        print_usage_history(client, "service", service_names, since, until)


@app.command("node", cls=Verb, hidden=True)
@app.command("nodes", cls=Verb)
def nodes(
    names: NamesArgument = None,
    sort_by: SortOption = "",
    since: SinceOption = "",
    until: UntilOption = "",
) -> None:
    """Display the total resource usage of each node's pods, and its share of the node.

    With --since or --until, display the usage of each whole host, up to a month ago.
    """
    if sort_by and (since or until):
        raise InvalidInput("--sort-by cannot be used with --since or --until", remedy="omit it")
    with SyncClient.connect() as client:
        rows = [client.node(name) for name in names] if names else list(client.nodes().nodes)
        if since or until:
            hostnames = {row.id: node_display_name(row) for row in rows}
            print_usage_history(client, "node", hostnames, since, until)
            return
        tasks = {task.id: task.node_id for task in client.tasks()}
        totals = {row.id: TaskUse() for row in rows}
        for usage in client.measure_tasks():
            if total := totals.get(tasks.get(usage.task_id, "")):
                total.nano_cpus += usage.nano_cpus
                total.memory_bytes += usage.memory_bytes
    capacity = {row.description.hostname: row.description.resources for row in rows}
    usage_rows = [([row.description.hostname], totals[row.id]) for row in rows]
    table = [
        [
            name,
            _millicores(usage.nano_cpus),
            _percent(usage.nano_cpus, capacity[name].nano_cpus),
            _mebibytes(usage.memory_bytes),
            _percent(usage.memory_bytes, capacity[name].memory_bytes),
        ]
        for [name], usage in _sort_rows(usage_rows, sort_by)
    ]
    write_lines(
        align_rows([["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"], *table])[0]
    )


def _sort_rows(rows: Iterable[UsageRow], sort_by: str) -> list[UsageRow]:
    if sort_by not in SORT_KEYS:
        raise InvalidInput(f"invalid --sort-by {sort_by!r}: expected cpu or memory")
    return sorted(rows, key=SORT_KEYS[sort_by])  # type: ignore[arg-type]  # each key has one type


def _millicores(nano_cpus: int) -> str:
    return f"{round(nano_cpus / 1_000_000)}m"


def _mebibytes(length_bytes: int) -> str:
    return f"{length_bytes >> 20}Mi"


def _percent(part: int, total: int) -> str:
    return f"{part / total:.0%}" if total else "<unknown>"
