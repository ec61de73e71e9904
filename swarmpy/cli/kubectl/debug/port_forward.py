"""`kubectl port-forward`: forward local ports to a pod."""

import asyncio
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, closing
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NamespaceOption
from swarmpy.cli.kubectl.objects import find_task_id
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import render
from swarmpy.cli.output.table import write_lines
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.pod_ports import PodPorts, pod_ports

app = verb()

CHUNK_BYTES = 64 * 1024


@app.command(cls=Verb)
def port_forward(
    pod: Annotated[str, typer.Argument(metavar="POD | TYPE/NAME")],
    ports: Annotated[list[str], typer.Argument(metavar="[LOCAL_PORT:]PORT")],
    address: Annotated[str, typer.Option(help="Local address to listen on.")] = "127.0.0.1",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Forward local ports to a pod until interrupted.

    The name of a service or task, such as shop_db, also works. A service uses a ready task.
    """
    with SyncClient.connect() as client:
        task = client.task(find_task_id(client, pod, Selection(namespace)))
        mappings = [_parse_port_mapping(text) for text in ports]
        client.run(_forward(address, pod_ports(client.client, task), mappings))


def _parse_port_mapping(text: str) -> tuple[int, int]:
    local_port, _, pod_port = text.rpartition(":")
    if not pod_port.isdecimal() or not (local_port or pod_port).isdecimal():
        raise InvalidInput(
            f"invalid port {text!r}: expected [LOCAL_PORT:]PORT", remedy="write 8080:80"
        )
    return int(local_port or pod_port), int(pod_port)


async def _forward(
    address: str, opened: AbstractAsyncContextManager[PodPorts], mappings: Sequence[tuple[int, int]]
) -> None:
    async with opened as ports, TaskGroup() as group:
        for local_port, pod_port in mappings:
            group.create_task(_serve(address, local_port, ports, pod_port))


async def _serve(address: str, local_port: int, ports: PodPorts, pod_port: int) -> None:
    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            pod_reader, pod_writer = await ports.connect(pod_port)
        except SwarmPyError as error:
            render.note(error.message)
            writer.close()
            return
        try:
            async with TaskGroup() as group:
                group.create_task(_copy_stream(reader, pod_writer))
                group.create_task(_copy_stream(pod_reader, writer))
        finally:
            pod_writer.close()
            writer.close()

    try:
        server = await asyncio.start_server(relay, address, local_port)
    except OSError as error:
        raise InvalidInput(
            f"cannot listen on {address}:{local_port}: {error.strerror}",
            remedy=f"choose another local port or --address; 0:{pod_port} takes a free port",
        ) from error
    with closing(server):
        port = server.sockets[0].getsockname()[1]
        write_lines([f"Forwarding from {address}:{port} -> {pod_port}"])
        await asyncio.Future()  # `serve_forever` would not exit while a client is connected


async def _copy_stream(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Copy `source` to `target` until EOF, then half-close `target`."""
    try:
        while data := await source.read(CHUNK_BYTES):
            target.write(data)
            await target.drain()
        target.write_eof()
    except OSError:
        target.close()
