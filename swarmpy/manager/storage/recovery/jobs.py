"""Starts the leader's restores and state backups. A swarm without them loads none of their code."""

# ruff: noqa: PLC0415

import asyncio
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Final

from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.manager.storage.backups.locks import RepositoryLock
from swarmpy.manager.storage.backups.scheduler import LeaderBackups

RESTORES_AT_ONCE: Final = 4


async def run_restores(ctx: ManagerContext, transfers: TransferBroker) -> None:
    """Run one job for each volume with a restore, until cancelled."""
    slots = asyncio.Semaphore(RESTORES_AT_ONCE)

    def jobs() -> Iterator[KeyedJob]:
        for row in ctx.store.view.volumes.by("has_restore", "yes"):
            from swarmpy.manager.storage.recovery.restores import RestoreJob

            yield (row.id, row.restore.id), RestoreJob(ctx, transfers, row, slots).run

    await run_keyed_jobs(ctx.store, "volumes", jobs, "volume restore")


async def run_stack_restores(
    ctx: ManagerContext, transfers: TransferBroker, backups: LeaderBackups, storage: StorageBroker
) -> None:
    """Run one job for each stack with a restore, until cancelled."""

    def jobs() -> Iterator[KeyedJob]:
        for stack in ctx.store.view.stacks.by("has_restore", "yes"):
            from swarmpy.manager.storage.stack_restore.job import StackRestoreJob

            yield stack.restore.id, StackRestoreJob(ctx, transfers, backups, storage, stack).run

    await run_keyed_jobs(ctx.store, "stacks", jobs, "stack restore")


async def run_state_backups(
    ctx: ManagerContext, transfers: TransferBroker, locks: Mapping[str, RepositoryLock]
) -> None:
    """Run one job for each repository that the swarm's state is backed up to, until cancelled."""
    started_ms = ctx.now_ms

    def jobs() -> Iterator[KeyedJob]:
        for row in ctx.store.view.repositories:
            if row.state_policy.schedule and row.recovery_key:
                from swarmpy.manager.storage.recovery.state_backups import StateBackups

                job = StateBackups(ctx, transfers, row.id, locks[row.id])
                is_new_leader = row.updated_at_ms <= started_ms
                yield (row.id, row.recovery_key), partial(job.run, is_new_leader=is_new_leader)

    await run_keyed_jobs(ctx.store, "repositories", jobs, "state backup")
