"""`kubectl drain`: evict all pods from nodes, as fast as disruption budgets allow."""

import time
from contextlib import suppress
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import DEFAULT_TIMEOUT
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.kubectl.nodes import NodesArgument, for_each_node
from swarmpy.cli.kubectl.objects import fetch_tables, wait_until
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.prompts import confirm_drain
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.service import kind_of
from swarmpy.core.model.task import is_live, should_run
from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kind import Entry
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.update.delete import may_be_evicted, remove
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN, AVAILABILITY_PAUSE

app = verb()


@app.command(cls=Verb)
def drain(
    nodes: NodesArgument,
    local_data: Annotated[
        bool,
        typer.Option(
            "--force",
            "--delete-emptydir-data",
            "--delete-local-data",
            help="Drain a node even if it has local data that cannot move.",
        ),
    ] = False,
    ignore_daemon_sets: Annotated[
        bool,
        typer.Option(
            "--ignore-daemonsets",
            help="Leave DaemonSet pods running. By default they are stopped too.",
        ),
    ] = False,
    timeout: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="How long to wait.")
    ] = DEFAULT_TIMEOUT,  # type: ignore[assignment]  # typer parses defaults as well
) -> None:
    """Mark nodes as unschedulable, evict their pods and wait until they are empty."""

    def drain_node(client: SyncClient, node: Node) -> str:
        confirm_drain(client, [node.id], force=local_data)
        if ignore_daemon_sets:
            client.update_node(node.id, availability=AVAILABILITY_PAUSE)
            _evict_except_daemon_sets(client, node, timeout)
            return "drained"
        client.update_node(node.id, availability=AVAILABILITY_DRAIN)

        def is_empty(now: ObjectCache) -> bool:
            return not any(task.node_id == node.id and is_live(task) for task in now.tasks.values())

        description = f"{node.description.hostname} drained"
        wait_until(client, ("tasks",), is_empty, timeout_s=timeout, description=description)
        return "drained"

    for_each_node(nodes, drain_node)


def _evict_except_daemon_sets(client: SyncClient, node: Node, timeout_s: float) -> None:
    """Evict one pod at a time, whenever its budget allows, until only DaemonSet pods are left."""
    kind, deadline_s = find_kind("pod"), time.monotonic() + timeout_s

    def remaining(now: ObjectCache) -> list[Entry]:
        tasks = {
            task.id
            for task in now.tasks.values()
            if task.node_id == node.id
            and is_live(task)
            and task.service_id in now.services
            and kind_of(now.services[task.service_id]) != "DaemonSet"
        }
        return [entry for entry in kind.entries(ClusterView(now)) if entry.native_id in tasks]

    def evictable(now: ObjectCache) -> list[Entry]:
        return [
            entry
            for entry in remaining(now)
            if entry.view
            and should_run(now.tasks[entry.native_id])
            and may_be_evicted(now, entry.view)
        ]

    while True:
        wait_until(
            client,
            kind.tables,
            lambda now: not remaining(now) or bool(evictable(now)),
            timeout_s=max(0, deadline_s - time.monotonic()),
            description=f"{node.description.hostname} drained",
        )
        cache = fetch_tables(client, kind.tables)
        if not remaining(cache):
            return
        for entry in evictable(cache)[:1]:
            with suppress(NotFound):  # it has just ended
                client.run(remove(client.client, cache, kind, entry.object))
