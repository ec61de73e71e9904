"""Handlers that make and list restore points."""

from collections.abc import Callable

from swarmpy.core.findings.catalogue.protection import RESTORE_POINT_OMITS_DATA
from swarmpy.errors import NotFound
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.storage.backups.api import not_retried
from swarmpy.pb.restore_points_pb2 import (
    RESTORE_POINT_TRIGGER_MANUAL,
    BackupStackRequest,
    ListRestorePointsRequest,
    ListRestorePointsResponse,
    RestorePoint,
)
from swarmpy.rpc.call_warnings import warn


class StackBackups:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def backup_stack(self, request: BackupStackRequest) -> RestorePoint:
        from swarmpy.manager.storage.restore_points.members import stack_data  # noqa: PLC0415

        view = await self._ctx.read()
        stack = view.stacks.resolve(request.stack)
        for key, reason in stack_data(view, stack).outside.items():
            warn(RESTORE_POINT_OMITS_DATA(key, reason_text=reason))
        leader = self._leader_state()
        async with leader.enter():
            with not_retried():
                return await leader.backups.points.create(stack.name, RESTORE_POINT_TRIGGER_MANUAL)

    async def list_restore_points(
        self, request: ListRestorePointsRequest
    ) -> ListRestorePointsResponse:
        view = await self._ctx.read()
        try:
            name = view.stacks.resolve(request.stack).name
        except NotFound:
            name = request.stack
        with not_retried():
            points = await self._leader_state().backups.points.list(name)
        if not points and not view.stacks.by("name", name):
            raise NotFound(
                f"no stack is named {name!r}, and no repository has a restore point of one",
                remedy="swarmpy stack ls",
            )
        return ListRestorePointsResponse(points=points)
