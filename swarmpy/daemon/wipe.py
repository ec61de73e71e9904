"""Stops and removes everything that a node runs: `python -m swarmpy.daemon.wipe STATE_DIR`.

It is a separate program, so that `swarmpy leave` does not have to import an engine client.
"""

import asyncio
import shutil
import sys
from contextlib import suppress
from pathlib import Path

from swarmpy.agent.tasks.checkpoint import TaskCheckpoints
from swarmpy.agent.tasks.stopping import by_task, stop_task
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.storage.backups.transfers import COPY_ID
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.lifecycle.processes import stop_traffic
from swarmpy.daemon.roles.backends import create_overlay, create_runtime
from swarmpy.daemon.roles.data_plane import remove_rules
from swarmpy.daemon.roles.host_network import remove_host_rules
from swarmpy.daemon.settings import Settings, load
from swarmpy.dataplane.fence import support
from swarmpy.dataplane.host import placeholders
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Runtime
from swarmpy.observe.logging import LEVEL_VARIABLE, configure
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.storage_pb2 import StoredPool
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.node_identity import StoredIdentity
from swarmpy.security.node_key import find_seal


async def wipe(state_dir: Path, *, quiet: bool = False, is_leaving: bool = True) -> None:
    """Raises SwarmPyError if the engine is unreachable or the kernel rules cannot be removed."""
    await asyncio.to_thread(stop_traffic, state_dir)
    disk = LocalDisk()
    settings = load(state_dir, disk)
    identity = StoredIdentity.load(disk, state_dir)
    if identity is None:
        return
    runtime = create_runtime(settings, identity.node_id, SystemClock())
    try:
        await _stop_tasks(runtime, settings, identity, quiet=quiet)
        await runtime.remove_all()
        await _remove_backup_copies(runtime)
        if is_leaving:
            await _mention_pools(runtime)
        shutil.rmtree(support.ROOT / identity.node_id, ignore_errors=True)  # ends the watchdog
        clock = SystemClock()
        overlay = await asyncio.to_thread(create_overlay, settings, identity.node_id, clock)
        await overlay.install([])
    finally:
        await runtime.close()
        with suppress(OSError):  # without the permission, the node has created none
            await asyncio.to_thread(placeholders.install, str(settings.state_dir), ())
        await asyncio.to_thread(remove_host_rules)
        await asyncio.to_thread(remove_rules, state_dir, disk)


async def _mention_pools(runtime: Runtime) -> None:
    with suppress(SwarmPyError):
        if names := list(map(_describe, await runtime.volume_snapshots.list_pools())):
            sys.stderr.write(
                f"kept the pools {', '.join(names)}; to list them: swarmpy volume pools --local, "
                "and to delete one with its data, add --remove NAME\n"
            )


def _describe(pool: StoredPool) -> str:
    if pool.engine_volumes:
        return f"{pool.name} (volume {', '.join(pool.engine_volumes)})"
    if pool.snapshot_at_ms:
        taken = format_utc_time(pool.snapshot_at_ms)
        return f"{pool.name} (a standby copy of {taken}, which a restore on this host can use)"
    return pool.name


async def _remove_backup_copies(runtime: Runtime) -> None:
    """Each is as large as its volume, and no later node would find it."""
    try:
        for staging in await runtime.volume_data.staged():
            if staging.id == COPY_ID:
                await runtime.volume_data.discard(staging)
    except SwarmPyError as error:
        sys.stderr.write(f"warning: the local copy of a backup remains: {error.message}\n")


async def _stop_tasks(
    runtime: Runtime, settings: Settings, identity: StoredIdentity, *, quiet: bool
) -> None:
    """Stop all tasks concurrently. One that cannot be stopped is left to the forced removal."""
    tasks = by_task([container for container in await runtime.containers() if container.running])
    if not tasks:
        return
    if not quiet:
        sys.stderr.write(f"stopping {len(tasks)} task(s), each within its grace period\n")
    specs = await asyncio.to_thread(_stored_specs, settings.state_dir, identity)

    async def stop(task_id: str) -> None:
        host, spec = settings.bind_address, specs.get(task_id)
        try:
            await stop_task(runtime, SystemClock(), host, tasks[task_id], spec)
        except SwarmPyError as error:
            sys.stderr.write(f"warning: task {task_id} did not stop: {error.message}\n")

    await asyncio.gather(*map(stop, tasks))


def _stored_specs(state_dir: Path, identity: StoredIdentity) -> dict[str, TaskSpec]:
    """Return the specs in the agent's task files by task id; none if the node's key is locked."""
    try:
        seal = find_seal(state_dir, identity.node_id)
        if seal is None:
            return {}
        tasks = TaskCheckpoints(LocalDisk(), state_dir / "agent" / "tasks", seal).load()
    except (SwarmPyError, OSError) as error:
        sys.stderr.write(f"warning: task specs are unreadable, so no pre-stop hook runs: {error}\n")
        return {}
    return {task.id: task.spec for task in tasks}


def run(state_dir: Path, *, quiet: bool = False) -> int:
    """Wipe the node, print any error, and return the exit code."""
    configure(sys.stderr, {LEVEL_VARIABLE: "warning"})
    try:
        asyncio.run(wipe(state_dir, quiet=quiet))
    except SwarmPyError as error:
        sys.stderr.write(f"error: {error.message}\nhint: {error.remedy}\n")
        return error.exit_code
    return 0


if __name__ == "__main__":
    sys.exit(run(Path(sys.argv[1])))
