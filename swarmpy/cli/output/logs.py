"""Prints the logs of many tasks, merged in time order."""

import re
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import groupby
from typing import Annotated, Any, Final, TextIO

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render, time
from swarmpy.cli.output.messages import write_verbatim
from swarmpy.cli.task_lookup import tasks_and_nodes
from swarmpy.core.model.events import task_name
from swarmpy.core.model.task import has_node
from swarmpy.errors import NoLeader, NotFound, SwarmPyError, WrongState
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions
from swarmpy.pb.objects_pb2 import CronJob, Service, Task

_REMOVED_HINT: Final = "if it was removed, see: swarmpy stack logs --since 14d STACK"

type LogSource = Service | Task | CronJob

ORIGIN_COLORS = ("cyan", "green", "yellow", "magenta", "blue", "bright_cyan", "bright_green")

_OVERWRITING = re.compile("[\a\b\v\f\r]")
"""Removed from lines with a prefix, which they could overwrite."""

ALL = -1
"""The --tail value that selects all lines."""


def parse_tail(text: str) -> int:
    try:
        return ALL if text == "all" else max(ALL, int(text))
    except ValueError:
        raise typer.BadParameter(f"expected a number of lines or all, not {text!r}") from None


@dataclass(frozen=True, slots=True)
class LogFlags:
    """Flags of the `logs` commands."""

    follow: Annotated[bool, typer.Option("--follow", "-f", help="Follow log output.")] = False
    tail: Annotated[
        int,
        typer.Option(
            "--tail",
            "-n",
            parser=parse_tail,
            metavar="N|all",
            help="Number of lines to show from the end of each replica's logs.",
        ),
    ] = "all"  # type: ignore[assignment]  # typer parses defaults as well
    since: Annotated[
        str,
        typer.Option(
            metavar="DURATION|TIME",
            help="Show logs since a time (e.g. 2026-12-01T22:00Z) or a duration ago (e.g. 10m), "
            "including the retained logs of removed containers.",
        ),
    ] = ""
    until: Annotated[
        str, typer.Option(metavar="DURATION|TIME", help="Show logs up to a time, as for --since.")
    ] = ""
    grep: Annotated[
        str,
        typer.Option(
            metavar="TEXT",
            help="Show only lines that contain this fixed text. Case is ignored unless it has a "
            "capital letter.",
        ),
    ] = ""
    timestamps: Annotated[bool, typer.Option("--timestamps", "-t", help="Show timestamps.")] = False
    container: Annotated[
        str,
        typer.Option(
            "--container", "-c", help="Show only the logs of this container in each task."
        ),
    ] = ""
    raw: Annotated[bool, typer.Option("--raw", help="Print log lines without a prefix.")] = False
    no_resolve: Annotated[
        bool, typer.Option("--no-resolve", help="Do not map task and node IDs to names.")
    ] = False
    no_trunc: Annotated[bool, typer.Option("--no-trunc", hidden=True)] = False
    """Accepted for Docker compatibility: output is never truncated."""
    no_task_ids: Annotated[bool, typer.Option("--no-task-ids", hidden=True)] = False
    """Accepted for Docker compatibility: the prefix shows the task's name, not its ID."""
    details: Annotated[bool, typer.Option("--details", hidden=True)] = False
    """Accepted for Docker compatibility: nodes store no extra details with log lines."""

    @property
    def has_time_range(self) -> bool:
        """Whether retained logs are wanted too."""
        return bool(self.since or self.until)

    def options(self) -> LogOptions:
        """A time in the past for --until leaves nothing to follow."""
        follow = self.follow and not (self.until and time.past_ms(self.until) <= time.now_ms())
        options = LogOptions(follow=follow, tail=self.tail, container=self.container)
        options.since_ms = time.past_ms(self.since) if self.since else 0
        options.until_ms = time.past_ms(self.until) if self.until and not follow else 0
        options.grep = self.grep
        options.stdout = options.stderr = True
        return options


def print_logs_of(target: str, find: Callable[[SyncClient], LogSource], flags: LogFlags) -> None:
    """Print the logs of what `find` returns, or without a leader those on the local node."""
    with SyncClient.connect() as client:
        try:
            source = find(client)
        except (NoLeader, WrongState) as error:  # a worker refuses with WrongState
            print_local_logs(client, target, flags, error)
        except NotFound as error:
            error.remedy = "; ".join(filter(None, (error.remedy, _REMOVED_HINT)))
            raise
        else:
            print_logs(client, source, flags)


def print_local_logs(client: SyncClient, target: str, flags: LogFlags, cause: SwarmPyError) -> None:
    """Print the logs of a target's tasks on the local node, or raise `cause`."""
    from swarmpy.cli.output.local_logs import read_local_logs  # noqa: PLC0415  rarely needed

    names, responses = read_local_logs(
        client, target, flags.options(), cause, retained=flags.has_time_range
    )

    def origin_of(line: LogLine) -> str:
        if line.task_name:
            names.setdefault(line.task_id, _searched_name(line, names))
        return _origin(line, names, names)

    _print([responses], origin_of, flags, _stream_of)


def print_logs(client: SyncClient, source: LogSource, flags: LogFlags) -> None:
    """Print the logs of a service, task or cron job. Warnings go to stderr.

    Raises:
        WrongState: the task has no node yet, and the logs are not followed.
        Unavailable: logs could not be read, and there are no others.
    """
    if isinstance(source, Task) and not (has_node(source) or flags.follow):
        raise WrongState(
            f"task {task_name(source)} has no logs: "
            f"{source.pending_reason or 'it has not been assigned to a node'}",
            remedy=f"for its predecessors: swarmpy service logs {source.service_name}",
        )
    if isinstance(source, CronJob):
        service_ids, ref = [], source.spec.name
    else:
        service_ids, ref = [source.service_id if isinstance(source, Task) else source.id], source.id
    stream = client.logs(ref, **_arguments(flags))
    _print_all(client, service_ids, [stream], flags, _stream_of)


def print_stack_logs(client: SyncClient, stack: str, names: Sequence[str], flags: LogFlags) -> None:
    """Print the logs of a stack's named services, or of all, on stdout. Raises Unavailable."""
    from swarmpy.client.deploy.stack_services import selected_services  # noqa: PLC0415  not for listings

    arguments = _arguments(flags)
    if flags.has_time_range:
        service_ids, streams = [], [client.stack_logs(stack, *names, **arguments)]
    else:
        rows = client.run(selected_services(client.client, stack, names))
        service_ids = [row.id for row in rows]
        streams = [client.logs(service_id, **arguments) for service_id in service_ids]
    _print_all(client, service_ids, streams, flags, lambda _line: sys.stdout)


def _arguments(flags: LogFlags) -> dict[str, Any]:
    """Return the keyword arguments of the SDK's methods for logs."""
    options = flags.options()
    return {
        "follow": options.follow,
        "tail": options.tail,
        "since_ms": options.since_ms,
        "until_ms": options.until_ms,
        "container": options.container,
        "grep": options.grep,
        "retained": flags.has_time_range,
    }


def _print_all(
    client: SyncClient,
    service_ids: Sequence[str],
    streams: Sequence[Iterable[LogsResponse]],
    flags: LogFlags,
    stream_of: Callable[[LogLine], TextIO],
) -> None:
    """The tasks of `service_ids` are looked up at once, and others when their first line comes."""
    if flags.details:
        render.warn("--details has no effect: nodes store no extra attributes with log lines")
    if flags.no_task_ids and flags.no_resolve:
        render.warn("--no-task-ids has no effect: with --no-resolve, only IDs identify the tasks")
    hosts: dict[str, str] = {}
    names: dict[str, str] = {}
    for service_id in service_ids:
        tasks, nodes = tasks_and_nodes(client, service_id)
        hosts |= {node.id: node.description.hostname for node in nodes.values()}
        names |= {task.id: task_name(task, hosts) for task in tasks}

    def name_of(line: LogLine) -> str:
        if line.task_id not in names:
            _resolve(client, line, names, hosts)
        return names[line.task_id]

    def origin_of(line: LogLine) -> str:
        name_of(line)
        return _origin(line, names, hosts)

    _print(streams, origin_of, flags, stream_of, name_of)


def _print(
    streams: Sequence[Iterable[LogsResponse]],
    origin_of: Callable[[LogLine], str],
    flags: LogFlags,
    stream_of: Callable[[LogLine], TextIO],
    replica_of: Callable[[LogLine], str] | None = None,
) -> None:
    from swarmpy.cli.output.log_order import in_order  # noqa: PLC0415  slow to import

    prefixes: dict[tuple[str, str, bool], str] = {}

    def prefix_of(line: LogLine) -> str:
        key = (line.task_id, line.container, line.stderr)
        if key not in prefixes:
            origin = _origin(line, {}, {}) if flags.no_resolve else origin_of(line)
            color = ORIGIN_COLORS[sum(origin.encode()) % len(ORIGIN_COLORS)]
            prefixes[key] = render.styled(f"{origin} | ", stream_of(line), fg=color)
        return prefixes[key]

    until_ms = time.past_ms(flags.until) if flags.until else 0
    for lines in in_order(streams, flags.options(), until_ms, replica_of or origin_of):
        if flags.raw:
            _print_raw(lines, flags)
        else:
            for stream, run in groupby(lines, stream_of):
                _print_prefixed(run, prefix_of, flags, stream)


def _stream_of(line: LogLine) -> TextIO:
    return sys.stderr if line.stderr else sys.stdout


def _timestamp(line: LogLine, flags: LogFlags) -> str:
    return time.format_timestamp(line.at_ms) + " " if flags.timestamps else ""


def _print_raw(lines: Iterable[LogLine], flags: LogFlags) -> None:
    sys.stdout.buffer.writelines(
        _timestamp(line, flags).encode() + line.data + b"\n" for line in lines
    )
    sys.stdout.flush()


def _print_prefixed(
    lines: Iterable[LogLine], prefix_of: Callable[[LogLine], str], flags: LogFlags, stream: TextIO
) -> None:
    text = "".join(
        f"{prefix_of(line)}{_timestamp(line, flags)}{line.data.decode(errors='replace')}\n"
        for line in lines
    )
    write_verbatim(_OVERWRITING.sub("", text), stream)


def _resolve(
    client: SyncClient, line: LogLine, names: dict[str, str], hosts: dict[str, str]
) -> None:
    """Look up the names of a task that is new or gone, and of its node; ids are the fallback."""
    names[line.task_id] = line.task_id
    with suppress(SwarmPyError):
        if line.node_id not in hosts:
            hosts.update((node.id, node.description.hostname) for node in client.visible_nodes())
        name = _searched_name(line, hosts) or task_name(client.task(line.task_id), hosts)
        names[line.task_id] = name


def _searched_name(line: LogLine, hosts: Mapping[str, str]) -> str:
    """Return the task name that a search has put in a line, or ""."""
    return line.task_name.replace(f"@{line.node_id}", f"@{hosts.get(line.node_id, line.node_id)}")


def _origin(line: LogLine, names: Mapping[str, str], hosts: Mapping[str, str]) -> str:
    name = names.get(line.task_id, line.task_id)
    origin = name if "@" in name else f"{name}@{hosts.get(line.node_id, line.node_id)}"
    return f"{origin} {line.container}" if line.container else origin
