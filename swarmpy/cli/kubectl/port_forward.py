"""`kubectl port-forward`: forward local ports to a pod."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, closing
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.pods import find_pods
from swarmpy.cli.kubectl.scope import DEFAULT_NAMESPACE, NamespaceOption
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import say
from swarmpy.core.network.node_ports import node_port
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.kubernetes.encode.selectors import Wanted
from swarmpy.kubernetes.pod_ports import PodPorts, pod_ports
from swarmpy.task_group import TaskGroup

app = verb()

PIECE_BYTES = 64 * 1024


@app.command(cls=Verb)
def port_forward(
    pod: Annotated[str, typer.Argument(metavar="POD | TYPE/NAME")],
    ports: Annotated[list[str], typer.Argument(metavar="[LOCAL_PORT:]PORT")],
    address: Annotated[str, typer.Option(help="Local address to listen on.")] = "127.0.0.1",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Forward local ports to a pod until interrupted."""
    with SyncClient.connect() as client:
        found = find_pods(client, pod, Wanted(namespace))[0]
        task = client.task(found["metadata"]["uid"])
        pairs = [_pair(typed) for typed in ports]
        for _, there in pairs:
            node_port(task, there)  # an undeclared port fails now, not at the first connection
        client.run(_forward(address, pod_ports(client.client, found, task), pairs))


def _pair(typed: str) -> tuple[int, int]:
    here, _, there = typed.rpartition(":")
    if not there.isdecimal() or not (here or there).isdecimal():
        raise InvalidInput(
            f"invalid port {typed!r}: expected [LOCAL_PORT:]PORT", remedy="write 8080:80"
        )
    return int(here or there), int(there)


async def _forward(
    address: str, opened: AbstractAsyncContextManager[PodPorts], pairs: Sequence[tuple[int, int]]
) -> None:
    async with opened as ports, TaskGroup() as group:
        for here, there in pairs:
            group.create_task(_serve(address, here, ports, there))


async def _serve(address: str, here: int, ports: PodPorts, there: int) -> None:
    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            inner_reader, inner_writer = await ports.connect(there)
        except SwarmPyError as error:
            typer.echo(error.message, err=True)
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
        say([f"Forwarding from {address}:{port} -> {there}"])
        await asyncio.Future()  # `serve_forever` would not exit while a client is connected


async def _pour(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Copy `source` to `target` until EOF, then half-close `target`."""
    try:
        while data := await source.read(PIECE_BYTES):
            target.write(data)
            await target.drain()
        target.write_eof()
    except OSError:
        target.close()
