"""`swarmpy volume pools`: lists the pools of nodes, and removes an orphaned one."""

import asyncio
import os
import socket
from pathlib import Path
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns, format_size
from swarmpy.errors import InvalidInput, PermissionDenied, WrongState
from swarmpy.pb.storage_pb2 import ListPoolsResponse, StoredPool

_COLUMNS: Columns[StoredPool] = {
    "NAME": lambda pool: pool.name,
    "NODE": lambda pool: pool.hostname,
    "VOLUME": lambda pool: pool.volume_name or ", ".join(pool.engine_volumes),
    "SIZE": lambda pool: format_size(pool.size_bytes) if pool.size_bytes else "",
    "NEWEST SNAPSHOT": lambda pool: (
        f"{time.age(pool.snapshot_at_ms)} ago" if pool.snapshot_at_ms else ""
    ),
    "ORPHANED": lambda pool: "yes" if pool.orphaned else f"no: {pool.kept_for}",
}


@with_flags
def pools(
    node: Annotated[str, typer.Option(help="Only this node.", show_default=False)] = "",
    remove: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="Remove this orphaned pool and all its data. Needs --node or --local.",
            show_default=False,
        ),
    ] = None,
    local: Annotated[
        bool,
        typer.Option("--local", help="Use the Docker Engine of this host, which is in no swarm."),
    ] = False,
    *,
    flags: ListFlags,
) -> None:
    """List the pools that hold volumes with a standby, or remove an orphaned one.

    A pool is orphaned if no volume or container can use it any more. It may still have the only
    copy of some data, so nothing removes it automatically.
    """
    if (node and local) or (remove is not None and not (node or local)):
        raise InvalidInput(
            "specify either --node or --local", remedy="swarmpy volume pools shows each pool's node"
        )
    found = ListPoolsResponse()
    if local:
        found.pools.extend(asyncio.run(_on_this_host(remove)))
    else:
        with SyncClient.connect() as client:
            if remove is None:
                found = client.pools([node] if node else ())
            else:
                client.remove_pool(remove, node=node)
    if remove is not None:
        render.echo(remove)
        return
    render.listing(found.pools, _COLUMNS, lambda pool: pool.name, flags)
    for text in (*(pool.error for pool in found.pools if pool.error), *found.errors):
        render.warn(text)
    if found.errors:
        raise typer.Exit(1)


async def _on_this_host(remove: str | None) -> list[StoredPool]:
    """Return the pools of the local engine, and remove the one that is named."""
    from tempfile import TemporaryDirectory  # noqa: PLC0415  # these keep --help fast

    from swarmpy.cli.flags.node import settings_of  # noqa: PLC0415
    from swarmpy.cli.local.uninstall import state_dirs_of  # noqa: PLC0415
    from swarmpy.core.storage.standby.leftovers import classify_pool, find_orphan  # noqa: PLC0415
    from swarmpy.daemon.clock import SystemClock  # noqa: PLC0415
    from swarmpy.daemon.roles.backends import create_runtime  # noqa: PLC0415
    from swarmpy.daemon.settings import is_member  # noqa: PLC0415

    if os.geteuid():
        raise PermissionDenied("only root can read pools", remedy="run the command with sudo")
    for directory in filter(is_member, state_dirs_of(None)):
        raise WrongState(
            f"this host is in a swarm (state directory {directory}), which may need its pools",
            remedy="omit --local; or first delete this host's swarm state with swarmpy leave",
        )
    with TemporaryDirectory() as scratch:
        runtime = create_runtime(settings_of(Path(scratch)), "", SystemClock())
        try:
            found = await runtime.volume_snapshots.list_pools()
            for pool in found:
                pool.hostname = socket.gethostname()
                classify_pool(pool, (), {})
            if remove is not None:
                await runtime.volume_snapshots.remove_pool(find_orphan(found, remove))
        finally:
            await runtime.close()
    return found
