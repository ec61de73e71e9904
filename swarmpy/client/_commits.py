"""Waits for the newest commit of a stack that follows a Git repository."""

import asyncio
from collections.abc import Callable

from swarmpy.client.git_sources import GitSourceCalls
from swarmpy.client.wait import Outcome
from swarmpy.core.model.service import phase
from swarmpy.core.stack.git_source import state_name, title
from swarmpy.errors import NotFound, StateConflict, TimedOut
from swarmpy.pb.control_pb2 import FollowStackResponse
from swarmpy.pb.git_pb2 import (
    COMMIT_STATE_HELD,
    COMMIT_STATE_IN_PROGRESS,
    COMMIT_STATE_WAITING,
    GitCommit,
    GitSource,
)
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_IN_PROGRESS

WAITING_POLL_S = 10.0
OUTCOME_POLL_S = 0.5


async def commit_outcome(
    client: GitSourceCalls, response: FollowStackResponse, timeout_s: float
) -> Outcome:
    if not response.source.commits:
        raise NotFound("there is no commit to wait for", remedy="poll with follow_stack first")
    source = (await until_ready(client, response, timeout_s, lambda _commit: None)).source
    rows = (await client.services(stack=source.name)).services
    timeout_s += sum(row.spec.update.canary.duration_s for row in rows)
    _, commit = await until_decided(client, source, timeout_s)
    message = "; ".join(commit.risks) if commit.state == COMMIT_STATE_HELD else commit.message
    return Outcome(state_name(commit), list(commit.findings), message, commit.remedy, commit)


async def until_ready(
    client: GitSourceCalls,
    response: FollowStackResponse,
    timeout_s: float | None,
    on_wait: Callable[[GitCommit], None],
) -> FollowStackResponse:
    """Try a waiting commit again until it no longer waits, unless `timeout_s` is None."""
    name, waited_s, awaited = response.source.name, 0.0, ""
    while (commit := response.source.commits[-1]).state == COMMIT_STATE_WAITING:
        if awaited != commit.message:
            on_wait(commit)
        if timeout_s is None:
            break
        awaited = commit.message
        if commit.pending_build and not (response.source.paused or response.source.error):
            await asyncio.sleep(OUTCOME_POLL_S)  # a build has its own time limit
            response = FollowStackResponse(source=await client._source(name))
            if response.source.paused:
                remedy = f"swarmpy stack follow {name} --resume"
                raise StateConflict(f"{name} was paused during the build", remedy=remedy)
            continue
        if waited_s >= timeout_s:
            remedy = "each poll tries it again"
            raise TimedOut(f"{title(commit)} is still waiting", remedy=remedy)
        await asyncio.sleep(delay_s := min(WAITING_POLL_S, timeout_s - waited_s))
        waited_s, response = waited_s + delay_s, await client.follow_stack(name)
    return response


async def until_decided(
    client: GitSourceCalls, source: GitSource, timeout_s: float
) -> tuple[GitSource, GitCommit]:
    """Wait for the newest commit's outcome. It stays in progress only if a service is stopped."""
    commit = source.commits[-1]
    key = commit.id, commit.deployed_at_ms
    for _ in range(int(timeout_s / OUTCOME_POLL_S) + 1):
        # Read first, so that the commit has the summary of a rollback that has ended.
        revisions = await client.stack_revisions(source.name) if commit.revision else ()
        is_open = any(
            row.rollback.is_running or row.outcome == REVISION_OUTCOME_IN_PROGRESS
            for row in revisions
            if row.number == commit.revision
        )
        source = await client._source(source.name)
        commit = next(
            (x for x in reversed(source.commits) if (x.id, x.deployed_at_ms) == key), commit
        )
        if commit.state != COMMIT_STATE_IN_PROGRESS and not is_open:
            break
        rows = (await client.services(stack=source.name)).services
        if commit.state == COMMIT_STATE_IN_PROGRESS and any(phase(x).is_stopped for x in rows):
            return source, commit
        await asyncio.sleep(OUTCOME_POLL_S)
    if commit.state == COMMIT_STATE_IN_PROGRESS:
        message = ": ".join(filter(None, (title(commit), state_name(commit), commit.message)))
        raise TimedOut(message, remedy=f"see swarmpy stack ps {source.name}")
    return source, commit
