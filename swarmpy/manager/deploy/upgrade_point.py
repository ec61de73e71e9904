"""Makes a restore point before an upgrade, while the old version serves. Nothing here restores."""

import asyncio
from collections.abc import Iterator

from swarmpy.core.container.images import canonical_repository, digests_for, new_images
from swarmpy.core.findings.catalogue.protection import (
    NO_RESTORE_POINT,
    RESTORE_POINT_MADE,
    RESTORE_POINT_PLANNED,
    UPGRADE_WITHOUT_REPOSITORY,
)
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import phase
from swarmpy.core.model.task import is_serving
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.status.restore_point import way_back
from swarmpy.errors import NotLeader, SwarmPyError
from swarmpy.manager.storage.backups.scheduler import LeaderBackups
from swarmpy.pb.backups_pb2 import BEFORE_DEPLOY_ALWAYS, BEFORE_DEPLOY_NEVER, UpgradePoint
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.objects_pb2 import CronJob, Service, Stack
from swarmpy.pb.restore_points_pb2 import RESTORE_POINT_TRIGGER_UPGRADE, RestorePoint
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_NEVER
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def may_need_point(view: View, request: DeployStackRequest) -> bool:
    """Return whether a deployment has to be planned first, to see if it needs a restore point."""
    if request.dry_run or not _allows_point(request):
        return False
    return any(
        _has_setting(stack, request.spec) for stack in view.stacks.by("name", request.spec.name)
    )


def plan_point(
    tx: Transaction, request: DeployStackRequest, spec: StackSpec, planned: StackPlan
) -> bool:
    """Return whether a restore point precedes the deployment in `tx`, or report why none can."""
    view = tx.view
    stack = next(iter(view.stacks.by("name", spec.name)), None)
    if stack is None or not _allows_point(request) or not _is_due(tx, stack, spec, planned):
        return False
    from swarmpy.manager.storage.restore_points.members import stack_data  # noqa: PLC0415

    data = stack_data(view, stack)
    if not (data.members or data.outside):
        return False
    if not view.repositories:
        warn(demoted(UPGRADE_WITHOUT_REPOSITORY(spec.name), unless=request.dry_run))
        return False
    if not _has_setting(stack, spec):
        return False
    if data.members and request.dry_run:
        warn(RESTORE_POINT_PLANNED(spec.name))
    return bool(data.members)


async def make_point(backups: LeaderBackups, stack: str) -> RestorePoint | None:
    """Return a new restore point, however long it takes. If it fails, report a risk.

    Raises NotLeader.
    """

    async def create() -> RestorePoint | SwarmPyError:
        try:
            return await backups.points.create(stack, RESTORE_POINT_TRIGGER_UPGRADE)
        except SwarmPyError as error:
            return error

    task = backups.start(create)
    try:
        await asyncio.wait([task])
    finally:
        task.cancel()  # the caller may have given up
    if task.cancelled():
        raise NotLeader.ask("")
    result = task.result()
    if isinstance(result, SwarmPyError):
        warn(NO_RESTORE_POINT(stack, reason_text=result.message, remedy_text=result.remedy))
        return None
    warn(RESTORE_POINT_MADE(stack, id=result.id))
    return result


def record_point(tx: Transaction, point: RestorePoint) -> None:
    """Note the point in the services that `tx` replaces, for the remedies of their failures.

    A service that is still down after an upgrade keeps the point from before that upgrade.
    """
    for old, _ in list(_replaced_services(tx)):
        if way_back(old) and not any(map(is_serving, tx.view.tasks.by("service_id", old.id))):
            continue
        noted = UpgradePoint(
            id=point.id, stack=point.stack, at_ms=point.at_ms, spec_version=old.spec_version
        )
        with tx.services.edit(old.id) as service:
            service.upgrade_point.CopyFrom(noted)


def _allows_point(request: DeployStackRequest) -> bool:
    return request.backup_first and not request.revision


def _has_setting(stack: Stack, spec: StackSpec) -> bool:
    """A deployment that adds or removes the setting is covered too."""
    return stack.HasField("backup") or spec.HasField("backup")


def _is_due(tx: Transaction, stack: Stack, spec: StackSpec, planned: StackPlan) -> bool:
    setting = spec.backup if spec.HasField("backup") else stack.backup
    if setting.before_deploy == BEFORE_DEPLOY_NEVER:
        return False
    if setting.before_deploy == BEFORE_DEPLOY_ALWAYS:
        return any(change.action != "unchanged" for change in planned.changes)
    pairs = list(_replaced_services(tx))
    # A new service may be one that was renamed.
    dropped = [old for old, new in pairs if _is_dropped(new)]
    created = [new for old, new in tx.services.written() if old is None]
    pairs += ((old, new) for old in dropped for new in created)
    pairs += ((_as_run(old), _as_run(new)) for old, new in tx.cron_jobs.written() if old)
    return any(_has_new_pulled_image(tx.view, spec, old, new) for old, new in pairs)


def _as_run(cron_job: CronJob) -> Service:
    run = Service(spec=cron_job.spec.job)
    run.image_pins.digests.update(cron_job.image_digests)
    return run


def _replaced_services(tx: Transaction) -> Iterator[tuple[Service, Service]]:
    for old, new in tx.services.written():
        if old is not None and (old.spec_version != new.spec_version or _is_dropped(new)):
            yield old, new


def _is_dropped(service: Service) -> bool:
    return service.removing or phase(service).is_retiring


def _has_new_pulled_image(view: View, spec: StackSpec, old: Service, new: Service) -> bool:
    images = set(new_images(new, old.spec, digests_for(old))).difference(spec.built_images)
    containers = all_containers(new.spec.task)
    images -= {one.image for one in containers if one.pull_policy == PULL_POLICY_NEVER}
    # A plan does not push its builds, so they are recognized by their earlier versions.
    pushed = {canonical_repository(x.name) for x in view.pushed_images.by("namespace", spec.name)}
    return any(canonical_repository(image) not in pushed for image in images)
