"""Reads the log of one of a task's containers in batches."""

from contextlib import aclosing

from swarmpy.core.container.logs.cursor import REORDER_MS
from swarmpy.core.container.logs.merge import BATCH_BYTES, Batches, size_of
from swarmpy.core.model.pod import all_containers, needs_sandbox
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Runtime
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions
from swarmpy.pb.objects_pb2 import Task


class NoContainer(Exception):
    """The container was never created, or has been removed."""


def container_keys(task: Task) -> list[str]:
    """Return the names by which the runtime knows a task's containers."""
    names = [container.name for container in all_containers(task.spec)]
    return names if needs_sandbox(task.spec) else [""] * len(names)


async def read_batches(runtime: Runtime, task_id: str, options: LogOptions) -> Batches:
    """Yield the lines of `options.container`, up to `options.until_ms` if that is set.

    Raises:
        NoContainer: only before the first batch.
        TaskRefused: its log driver does not support reading.
        SwarmPyError, OSError: the engine or the disk has failed.
    """
    batch: list[LogLine] = []
    size_bytes, has_yielded = 0, False
    try:
        async with aclosing(runtime.logs(task_id, options)) as lines:
            async for line in lines:
                if options.until_ms and line.at_ms > options.until_ms:
                    if line.at_ms > options.until_ms + REORDER_MS:
                        break
                    continue
                batch.append(line)
                size_bytes += size_of(line)
                if size_bytes >= BATCH_BYTES:
                    yield batch
                    batch, size_bytes, has_yielded = [], 0, True
    except SwarmPyError as error:
        if has_yielded or await _exists(runtime, task_id, options.container):
            raise
        raise NoContainer from error
    if batch:
        yield batch


async def _exists(runtime: Runtime, task_id: str, container: str) -> bool:
    if container:
        return container in await runtime.inspect_pod(task_id)
    return await runtime.inspect(task_id) is not None
