"""`kubectl logs`: print the logs of a pod, a workload's first pod, or pods matching a selector."""

from collections.abc import Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import Client, SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NamespaceOption, SelectorOption
from swarmpy.cli.kubectl.objects import find_pods
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import render, time
from swarmpy.cli.output.log_order import LogOutcome
from swarmpy.cli.output.logs import ALL, LogFlags, print_local_logs, print_logs
from swarmpy.cli.task_lookup import find_native
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import InvalidInput, NoLeader, NotFound, WrongState
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.pod_logs import find_run, read_run
from swarmpy.pb.dispatcher_pb2 import LogLine

app = verb()

SELECTOR_TAIL_LINES = 10
"""Default number of lines per pod when a label selector is used."""


@dataclass(frozen=True, slots=True)
class LogsFlags:
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Stream new lines.")] = False
    tail: Annotated[
        int | None,
        typer.Option(
            min=-1, help="Number of recent lines to show; -1 shows all.", show_default=False
        ),
    ] = None
    since: Annotated[
        str, typer.Option(metavar="DURATION", help="Only show lines newer than this.")
    ] = ""
    timestamps: Annotated[
        bool, typer.Option("--timestamps", help="Prefix each line with its timestamp.")
    ] = False
    prefix: Annotated[
        bool, typer.Option("--prefix", help="Prefix each line with its pod and container.")
    ] = False
    container: Annotated[
        str, typer.Option("--container", "-c", help="Container name. Default: the first container.")
    ] = ""
    all_containers: Annotated[
        bool, typer.Option("--all-containers", help="Show the logs of all containers.")
    ] = False
    all_pods: Annotated[
        bool, typer.Option("--all-pods", help="Show the logs of all pods of TYPE/NAME.")
    ] = False
    selector: SelectorOption = ""
    previous: Annotated[
        bool, typer.Option("--previous", "-p", help="Show the logs from before the last restart.")
    ] = False
    max_log_requests: Annotated[
        int, typer.Option(min=1, help="Maximum number of logs to follow at once.")
    ] = 5
    namespace: NamespaceOption = DEFAULT_NAMESPACE


@dataclass(frozen=True, slots=True)
class LogSource:
    """One container of one pod."""

    task_id: str
    pod: str
    container: str


@app.command(cls=Verb)
@with_flags
def logs(
    flags: LogsFlags,
    pod: Annotated[str, typer.Argument(metavar="[POD | TYPE/NAME]", show_default=False)] = "",
) -> None:
    """Print the logs of a container.

    The name of a service or task, such as shop_web, works as in swarmpy service logs.
    """
    if bool(pod) == bool(flags.selector):
        raise InvalidInput("expected one POD or TYPE/NAME, or a selector: -l app=web")
    with SyncClient.connect() as client:
        try:
            pods = find_pods(client, pod, Selection(flags.namespace, flags.selector))
        except NotFound:
            row = None if flags.previous or "/" in pod else find_native(client, pod)
            if row is None:
                raise
            print_logs(client, row, _native_flags(flags))
            return
        except (NoLeader, WrongState) as error:  # a worker refuses with WrongState
            if flags.previous or not pod:
                raise
            print_local_logs(client, pod, _native_flags(flags), error)
            return
        if pod and len(pods) > 1 and not flags.all_pods:
            name = pods[0]["metadata"]["name"]
            render.note(f"Found {len(pods)} pods, using pod/{name}")
            pods = pods[:1]
        outcome = LogOutcome()
        client.run(_print_all(client.client, list(_sources(pods, flags)), flags, outcome))
        outcome.check()


def _native_flags(flags: LogsFlags) -> LogFlags:
    return LogFlags(
        follow=flags.follow,
        tail=ALL if flags.tail is None else flags.tail,
        since=flags.since,
        timestamps=flags.timestamps,
        container=flags.container,
    )


def _sources(pods: Sequence[Object], flags: LogsFlags) -> Iterator[LogSource]:
    for pod in pods:
        names = [container["name"] for container in pod["spec"]["containers"]]
        if flags.container:
            names = [flags.container]
        elif not flags.all_containers:
            names = names[:1]
        for name in names:
            yield LogSource(pod["metadata"]["uid"], pod["metadata"]["name"], name)


async def _print_all(
    client: Client, sources: Sequence[LogSource], flags: LogsFlags, outcome: LogOutcome
) -> None:
    """Print the sources one after another, or concurrently when following."""
    if not flags.follow:
        for source in sources:
            await _print(client, source, flags, outcome)
        return
    if len(sources) > flags.max_log_requests:
        raise InvalidInput(
            f"cannot follow {len(sources)} containers at once: "
            f"the limit is {flags.max_log_requests}",
            remedy=f"use --max-log-requests {len(sources)}",
        )
    async with TaskGroup() as group:
        for source in sources:
            group.create_task(_print(client, source, flags, outcome))


async def _print(client: Client, source: LogSource, flags: LogsFlags, outcome: LogOutcome) -> None:
    tail = flags.tail if flags.tail is not None else SELECTOR_TAIL_LINES if flags.selector else -1
    task = await client.task(source.task_id)
    stream = read_run(
        client,
        find_run(task, source.pod, source.container, previous=flags.previous),
        follow=flags.follow,
        tail=tail,
        since_ms=time.now_ms() - round(duration_s(flags.since) * 1000) if flags.since else 0,
    )
    async with aclosing(stream) as responses:
        async for response in responses:
            outcome.record(response)
            for line in response.lines:
                render.echo_raw(_line_prefix(line, source, flags).encode() + line.data)


def _line_prefix(line: LogLine, source: LogSource, flags: LogsFlags) -> str:
    prefix = f"[pod/{source.pod}/{source.container}] " if flags.prefix else ""
    return prefix + (f"{time.format_timestamp(line.at_ms)} " if flags.timestamps else "")
