"""The handlers and the leader's job. A swarm that follows nothing loads no more than this."""

# ruff: noqa: PLC0415

from collections.abc import Callable, Iterator
from functools import cached_property, partial
from typing import TYPE_CHECKING

from swarmpy.core.auth.rbac import STACK_HISTORY_RESOURCES
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.manager.queries.stack_variables import variable_names
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import FollowStackRequest, FollowStackResponse
from swarmpy.pb.git_pb2 import GitCommit, GitSource, ListGitSourcesRequest, ListGitSourcesResponse

if TYPE_CHECKING:
    from swarmpy.manager.git.poller import Poller


class LeaderGit:
    """The pollers of one leadership term."""

    def __init__(self, ctx: ManagerContext, transfers: TransferBroker) -> None:
        self._ctx = ctx
        self._transfers = transfers

    @cached_property
    def poller(self) -> Poller:
        from swarmpy.manager.git.poller import Poller

        return Poller(self._ctx, self._transfers)

    async def run(self) -> None:
        await run_keyed_jobs(self._ctx.store, "git_sources", self._jobs, "git source")

    def _jobs(self) -> Iterator[KeyedJob]:
        for row in self._ctx.store.view.git_sources:
            yield (row.id, row.generation), partial(self.poller.run, row.name)
            for commit in _building(row):
                key = row.id, commit.pending_build, row.build_allowed, row.owner.account_id
                yield key, partial(self.poller.builds.run, row.name, commit)


def _building(source: GitSource) -> list[GitCommit]:
    return [one for one in (*source.commits[-1:], source.rebuild) if one.pending_build]


class GitSources:
    def __init__(self, ctx: ManagerContext, git: Callable[[], LeaderGit]) -> None:
        self._ctx = ctx
        self._git = git

    async def follow_stack(self, request: FollowStackRequest) -> FollowStackResponse:
        from swarmpy.manager.git.commands import follow_stack

        return await follow_stack(self._ctx, self._git().poller, request)

    async def list_git_sources(self, request: ListGitSourcesRequest) -> ListGitSourcesResponse:
        view, response = await self._ctx.read(), ListGitSourcesResponse()
        for row in (
            view.git_sources.by("name", request.stack) if request.stack else view.git_sources
        ):
            from swarmpy.manager.git.status import for_response

            if all(
                caller_may(view, AccessQuestion(verb="list", resource=resource, namespace=row.name))
                for resource in STACK_HISTORY_RESOURCES
            ):
                source = for_response(view, row, self._ctx.now_ms)
                source.stored_files[:] = sorted(row.secrets.files)
                source.stored_variables[:] = variable_names(view, row.name, self._ctx.git_backend)
                if _building(source):
                    self._git().poller.builds.add_progress(source, with_log=bool(request.stack))
                response.sources.append(source)
        return response
