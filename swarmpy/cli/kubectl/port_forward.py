"""`kubectl port-forward`: a port of this machine leads to one of a pod.

It connects to the task's port on its node, which only the nodes of the swarm can reach.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import closing
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.pods import find_pods
from swarmpy.cli.kubectl.scope import DEFAULT_NAMESPACE, NamespaceOption
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.text_table import say
from swarmpy.errors import InvalidInput
from swarmpy.facade.kubernetes.node_ports import node_port
from swarmpy.facade.kubernetes.wanted import Wanted
from swarmpy.task_group import TaskGroup

app = verb()

CONNECT_S = 5.0
NO_ANSWER = "no answer; only nodes reach a pod's port: run this on a node, or use kubectl itself"
PIECE_BYTES = 64 * 1024


@app.command(cls=Verb)
def port_forward(
    pod: Annotated[str, typer.Argument(metavar="POD | TYPE/NAME")],
    ports: Annotated[list[str], typer.Argument(metavar="[HERE:]PORT")],
    address: Annotated[str, typer.Option(help="Of this machine, to listen on.")] = "127.0.0.1",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Let ports of this machine lead to those of a pod, until you interrupt it."""
    with SyncClient.connect() as client:
        found = find_pods(client, pod, Wanted(namespace))[0]
        task = client.task(found["metadata"]["uid"])
        host = found["status"].get("hostIP", "")
        ways = [(here, node_port(task, there)) for here, there in map(_pair, ports)]
        client.run(_forward(address, host, ways))


def _pair(typed: str) -> tuple[int, int]:
    here, _, there = typed.rpartition(":")
    if not there.isdecimal() or not (here or there).isdecimal():
        raise InvalidInput(f"{typed!r} is not [HERE:]PORT", remedy="write 8080:80")
    return int(here or there), int(there)


async def _forward(address: str, host: str, ways: Sequence[tuple[int, int]]) -> None:
    async with TaskGroup() as group:
        for here, there in ways:
            group.create_task(_serve(address, here, host, there))


async def _serve(address: str, here: int, host: str, there: int) -> None:
    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(CONNECT_S):
                inner_reader, inner_writer = await asyncio.open_connection(host, there)
        except OSError as error:
            typer.echo(f"{host}:{there}: {error.strerror or NO_ANSWER}", err=True)
            writer.close()
            return
        try:
            async with TaskGroup() as group:
                group.create_task(_pour(reader, inner_writer))
                group.create_task(_pour(inner_reader, writer))
        finally:
            inner_writer.close()
            writer.close()

    server = await asyncio.start_server(relay, address, here)
    with closing(server):
        port = server.sockets[0].getsockname()[1]
        say([f"Forwarding from {address}:{port} -> {host}:{there}"])
        await asyncio.Future()  # `serve_forever` would not end while a client stays


async def _pour(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Hand on all that comes; then say that there is no more."""
    try:
        while data := await source.read(PIECE_BYTES):
            target.write(data)
            await target.drain()
        target.write_eof()
    except OSError:
        target.close()
