"""Waits for the newest commit or the rebuild of a stack that follows a Git repository."""

import asyncio
import math
from collections.abc import Callable

from swarmpy.client.api.git_sources import GitSourceCalls, followed_source
from swarmpy.client.wait import Outcome
from swarmpy.core.model.service import phase
from swarmpy.core.stack.git_source import all_commits, state_name, title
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
    response = await until_ready(client, response, timeout_s, lambda _commit: None)
    rows = (await client.services(stack=response.source.name)).services
    timeout_s += sum(row.spec.update.canary.duration_s for row in rows)
    _, commit = await until_decided(client, response, timeout_s)
    message = "; ".join(commit.risks) if commit.state == COMMIT_STATE_HELD else commit.message
    return Outcome(state_name(commit), list(commit.findings), message, commit.remedy, commit)


def awaited_commit(response: FollowStackResponse) -> GitCommit:
    """Return the rebuild that was requested, or else the newest commit. Raises StateConflict."""
    source = response.source
    if not response.rebuilt_at_ms:
        return source.commits[-1]
    for commit in all_commits(source):
        if commit.is_rebuild and commit.rebuilt_at_ms == response.rebuilt_at_ms:
            return commit
    remedy = f"swarmpy stack follow {source.name} --rebuild"
    raise StateConflict(f"the rebuild of {source.name} was cancelled", remedy=remedy)


async def until_ready(
    client: GitSourceCalls,
    response: FollowStackResponse,
    timeout_s: float,
    on_wait: Callable[[GitCommit], None],
    build_timeout_s: float = math.inf,
) -> FollowStackResponse:
    """Wait until the commit no longer waits, and pass each state of it to `on_wait`.

    A build has its own time limit, so it counts only toward `build_timeout_s`. Raises TimedOut.
    """
    name = response.source.name
    now_s = asyncio.get_running_loop().time
    build_deadline_s = now_s() + build_timeout_s
    waited_s = 0.0
    while (commit := awaited_commit(response)).state == COMMIT_STATE_WAITING:
        on_wait(commit)
        if now_s() >= build_deadline_s or (waited_s >= timeout_s and not commit.pending_build):
            raise TimedOut(
                f"{title(commit)} is still waiting: {commit.message}",
                remedy=f"the swarm continues with it; see swarmpy stack follow {name}",
            )
        is_polled = not (response.source.paused or response.source.error)
        if commit.is_rebuild or (commit.pending_build and is_polled):  # the leader continues it
            delay_s = OUTCOME_POLL_S
            await asyncio.sleep(delay_s)
            source = await followed_source(client, name)
            response = FollowStackResponse(source=source, rebuilt_at_ms=response.rebuilt_at_ms)
            if source.paused and not commit.is_rebuild:
                remedy = f"swarmpy stack follow {name} --resume"
                raise StateConflict(f"{name} was paused during the build", remedy=remedy)
        else:
            delay_s = min(WAITING_POLL_S, max(OUTCOME_POLL_S, timeout_s - waited_s))
            await asyncio.sleep(delay_s)
            response = await client.follow_stack(name)
        if not commit.pending_build:
            waited_s += delay_s
    return response


async def until_decided(
    client: GitSourceCalls, response: FollowStackResponse, timeout_s: float
) -> tuple[GitSource, GitCommit]:
    """Wait for the commit's outcome. It stays in progress only if a service is stopped."""
    source = response.source
    commit = awaited_commit(response)
    key = commit.id, commit.deployed_at_ms, commit.is_rebuild
    for _ in range(int(timeout_s / OUTCOME_POLL_S) + 1):
        # Read first, so that the commit has the summary of a rollback that has ended.
        revisions = await client.stack_revisions(source.name) if commit.revision else ()
        is_open = any(
            row.rollback.is_running or row.outcome == REVISION_OUTCOME_IN_PROGRESS
            for row in revisions
            if row.number == commit.revision
        )
        source = await followed_source(client, source.name)
        commit = next(
            (x for x in reversed(source.commits) if (x.id, x.deployed_at_ms, x.is_rebuild) == key),
            commit,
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
