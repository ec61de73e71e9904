"""Client methods for stacks that follow a Git repository."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from swarmpy.client.calls import Calls
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import FollowAction, FollowStackRequest, FollowStackResponse
from swarmpy.pb.git_pb2 import GitSecrets, GitSource, GitSourceSpec, ListGitSourcesRequest

_FETCH_S = 480.0
"""How much longer a call may take that waits for a running poll, and then for its own."""


class GitSourceCalls(Calls):
    async def follow_stack(  # noqa: PLR0913
        self,
        stack: str,
        spec: GitSourceSpec | None = None,
        secrets: GitSecrets | None = None,
        *,
        action: Literal["check", "deploy", "pause", "resume", "stop"] = "check",
        approve: str = "",
        allow_build: bool | None = None,
        take_over: bool = False,
        unset_variables: Sequence[str] = (),
    ) -> FollowStackResponse:
        """Let a stack follow a repository, change that, or poll now. It waits for no rollout.

        `spec` replaces the stored one, except for its unset optional fields. `secrets` adds to the
        stored ones. With `take_over`, commits get the caller's permissions. "check" and "resume"
        deploy the newest commit unless that was done, and "deploy" does so in any case. `approve`
        is the id of the newest commit, which is then deployed despite its risks. The last of the
        response's `source.commits` says whether it is held or waiting; otherwise pass the
        response's `deployment` to `wait`.

        Raises:
            InvalidInput, PermissionDenied: a setting or the commit was rejected, as by `deploy`.
            WrongState: the repository cannot be read.
            NotFound: the stack follows nothing, and there is no `spec`.
            StateConflict: `approve` is not the newest commit.
        """
        name = f"FOLLOW_ACTION_{'deploy' if approve else action}".upper()
        if name not in FollowAction.keys():  # noqa: SIM118  not a dict
            raise InvalidInput(f"invalid action {action!r}")
        request = FollowStackRequest(
            stack=stack,
            action=FollowAction.Value(name),
            spec=spec,
            secrets=secrets,
            approve=approve,
            allow_build=allow_build,
            take_over=take_over,
            unset_variables=unset_variables,
        )
        return await self._connection.write(lambda c: c.FollowStack, request, extra_s=_FETCH_S)

    async def git_sources(self, stack: str = "") -> list[GitSource]:
        """List what one stack or all stacks follow, with their latest commits and no secrets."""
        request = ListGitSourcesRequest(stack=stack)
        return list((await self._connection.read(lambda c: c.ListGitSources, request)).sources)
