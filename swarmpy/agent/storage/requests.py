"""Reports what this node stores, and removes or creates what the leader selects."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import structlog

from swarmpy.agent.logs.retainer import LogRetainer
from swarmpy.core.storage.volumes.sizes import volume_at
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.storage_pb2 import StorageReport, StorageRequest
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

log = structlog.get_logger()

MEASURE_TIME_S = 2.0
REMOVAL_TIME_S = 8.0
"""No removal starts later than this, so that the report reaches the leader before its timeout."""


async def serve_storage_request(
    runtime: Runtime,
    clock: Clock,
    status_of: Callable[[str], TaskStatus | None],
    request: StorageRequest,
    retainer: LogRetainer | None,
) -> StorageReport:
    """Return the report for a request. A failure is listed in it and stops no other removal."""
    is_query = request.survey or request.inspect_paths or request.measure_data
    if is_query or request.create_paths or request.compare_files:
        return await _serve_paths(runtime, request)
    if request.accept_source:
        has_accepted = await runtime.written_sources.accept(request.accept_source)
        return StorageReport(request_id=request.id, has_accepted_source=has_accepted)
    if request.inspect_images:
        return await _serve_images(runtime, request)
    if request.list_pools or request.HasField("remove_pool"):
        return await _serve_pools(runtime, request)
    report = StorageReport(request_id=request.id)
    if not request.remove_task_ids and not request.remove_image_ids:
        try:
            report.storage.CopyFrom(await runtime.storage(measure=request.measure))
        except (SwarmPyError, OSError) as error:
            report.errors.append(str(error))
        return report
    return await _remove(runtime, clock, status_of, request, retainer)


async def _remove(
    runtime: Runtime,
    clock: Clock,
    status_of: Callable[[str], TaskStatus | None],
    request: StorageRequest,
    retainer: LogRetainer | None,
) -> StorageReport:
    report = StorageReport(request_id=request.id)
    terminated = [
        task_id
        for task_id in request.remove_task_ids
        if (status := status_of(task_id)) is not None and status.state > TASK_STATE_RUNNING
    ]
    deadline_s = clock.monotonic() + REMOVAL_TIME_S
    for kind, ids, remove, removed in (
        ("task", terminated, runtime.remove, report.removed_task_ids),
        ("image", request.remove_image_ids, runtime.remove_image, report.removed_image_ids),
    ):
        for object_id in ids:
            if kind == "task" and retainer is not None:
                with suppress(TimeoutError):  # the copy continues, and the next request removes it
                    async with asyncio.timeout(deadline_s - clock.monotonic()):
                        await retainer.retain(object_id)
            if clock.monotonic() >= deadline_s:
                report.incomplete = True
                return report
            try:
                await remove(object_id)
            except (SwarmPyError, OSError) as error:
                log.warning("prune_failed", kind=kind, id=object_id, error=str(error))
                report.errors.append(str(error))
            else:
                log.info("pruned", kind=kind, id=object_id)
                removed.append(object_id)
    return report


async def _serve_images(runtime: Runtime, request: StorageRequest) -> StorageReport:
    try:
        digests = await runtime.image_digests(request.inspect_images, request.image_namespace)
    except (SwarmPyError, OSError) as error:
        return StorageReport(request_id=request.id, errors=[str(error)])
    return StorageReport(request_id=request.id, image_digests=digests)


async def _serve_paths(runtime: Runtime, request: StorageRequest) -> StorageReport:
    if request.survey:
        try:
            return StorageReport(request_id=request.id, survey=await runtime.survey(request.survey))
        except (SwarmPyError, OSError) as error:
            return StorageReport(request_id=request.id, errors=[str(error)])
    found = await runtime.inspect_paths(list(request.inspect_paths))
    report = StorageReport(request_id=request.id, paths=found)
    for index, query in enumerate(request.compare_files):
        try:
            compared = await runtime.deliver(query)
            report.compared_files[index].CopyFrom(compared)
        except (SwarmPyError, OSError) as error:
            log.warning("files_not_compared", path=query.path, error=str(error))
    for new in request.create_paths:
        try:
            await runtime.create_path(new)
        except (SwarmPyError, OSError, ValueError) as error:
            report.errors.append(str(error))
        else:
            log.info("bind_source_created", path=new.path)
    for key in request.measure_data:
        with suppress(SwarmPyError):
            limit_s = MEASURE_TIME_S / len(request.measure_data)
            usage = await runtime.volume_data.usage(volume_at(key), limit_s)
            report.data_bytes += usage.size_bytes
    return report


async def _serve_pools(runtime: Runtime, request: StorageRequest) -> StorageReport:
    report = StorageReport(request_id=request.id)
    try:
        if request.list_pools:
            report.pools.extend(await runtime.volume_snapshots.list_pools())
        else:
            await runtime.volume_snapshots.remove_pool(request.remove_pool)
            log.info("pool_removed", name=request.remove_pool.name)
    except (SwarmPyError, OSError) as error:
        report.errors.append(str(error))
    return report
