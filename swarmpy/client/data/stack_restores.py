"""Client methods that restore a stack's data together with its revision."""

from collections.abc import AsyncGenerator
from contextlib import aclosing

from swarmpy.client.api.streams import StreamCalls
from swarmpy.client.data.backups import STORAGE_S
from swarmpy.errors import Unavailable, WrongState
from swarmpy.pb.control_pb2 import GetStackRequest, RestoreStackResponse
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.stack_restore_pb2 import (
    CancelStackRestoreRequest,
    RestoreStackRequest,
    StackRestore,
)


class StackRestoreCalls(StreamCalls):
    """A restore is run by the leader, and continues without the client."""

    async def restore_stack(  # noqa: PLR0913  one for each field of the request
        self,
        name: str,
        point_id: str = "",
        *,
        not_after_ms: int = 0,
        source: str = "",
        data_only: bool = False,
        allow_incomplete: bool = False,
        no_backup: bool = False,
        force: bool = False,
        dry_run: bool = False,
        wait: bool = True,
        base_revision: int = 0,
    ) -> RestoreStackResponse:
        """Return a stack's data and revision to its newest restore point, or to the selected one.

        With `data_only`, or with the data of the stack `source`, the current revision stays. It
        needs `force`, except for a `dry_run`, which only returns the plan. With `wait`, this
        returns once the data has been replaced and the services are starting. With
        `no_backup`, the current data is not saved, so the restore cannot be undone.

        Raises:
            StateConflict: the stack has changed since the plan that returned `base_revision`.
            NotFound: there is no such restore point, or its revision is gone.
            WrongState: `force` is missing, the plan has obstacles and `allow_incomplete` is
                missing, or the restore has failed.
            InUse: the stack or one of its volumes has another operation in progress.
        """
        request = RestoreStackRequest(
            stack=name,
            point_id=point_id,
            not_after_ms=not_after_ms,
            source=source,
            data_only=data_only,
            allow_incomplete=allow_incomplete,
            no_backup=no_backup,
            force=force,
            dry_run=dry_run,
            base_revision=base_revision,
        )
        response = await self.connection.write(lambda c: c.RestoreStack, request, extra_s=STORAGE_S)
        if wait and not dry_run:
            async with aclosing(self.follow_stack_restore(name, response.restore.id)) as states:
                async for state in states:
                    response.restore.CopyFrom(state)
        return response

    async def follow_stack_restore(
        self, name: str, restore_id: str
    ) -> AsyncGenerator[StackRestore]:
        """Yield the state of a stack's restore whenever it changes, until it has succeeded.

        Raises:
            WrongState: the restore has failed, or was cancelled.
            NotFound: the stack was removed.
            Unavailable: no leader can be reached. The restore continues when there is one.
        """
        request = GetStackRequest(stack=name)
        try:
            async with aclosing(self.watch(("stacks",))) as batches:
                async for _ in batches:
                    # A watch may lag behind the leader, and a read does not.
                    stack = (await self.connection.read(lambda c: c.GetStack, request)).stack
                    if stack.restore.id != restore_id:
                        yield _outcome(stack, restore_id)
                        return
                    yield stack.restore
        except Unavailable as error:
            raise Unavailable(
                f"cannot follow the restore: {error.message}",
                remedy="it continues once the swarm has a leader; see swarmpy events",
            ) from error

    async def cancel_stack_restore(self, name: str) -> StackRestore:
        """Cancel a stack's restore. The stack runs again with the data that it has.

        Raises:
            WrongState: the stack is not being restored.
            InUse: its data is already being replaced.
        """
        request = CancelStackRestoreRequest(stack=name)
        return await self.connection.write(lambda c: c.CancelStackRestore, request)


def _outcome(stack: Stack, restore_id: str) -> StackRestore:
    last = stack.last_restore
    if last.id != restore_id:
        raise WrongState("another restore has run since this one", remedy="swarmpy events")
    if last.error:
        raise WrongState(f"stack {stack.name!r} was not restored: {last.error}", remedy=last.remedy)
    return last
