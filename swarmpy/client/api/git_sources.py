"""Client methods for stacks that follow a Git repository."""

from collections.abc import Sequence
from copy import deepcopy
from typing import Any, Literal, cast

from swarmpy.client.api.services import ServiceCalls
from swarmpy.client.api.stacks import StackCalls
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.pb.control_pb2 import FollowAction, FollowStackRequest, FollowStackResponse
from swarmpy.pb.git_pb2 import GitSecrets, GitSource, GitSourceSpec, ListGitSourcesRequest

_FETCH_S = 480.0
"""How much longer a call may take that waits for a running poll, and then for its own."""


class GitSourceCalls(ServiceCalls, StackCalls):
    async def follow_stack(  # noqa: PLR0913
        self,
        stack: str,
        spec: str | GitSourceSpec | None = None,
        secrets: GitSecrets | None = None,
        *,
        branch: str | None = None,
        tag: str | None = None,
        paths: Sequence[str] | None = None,
        profiles: Sequence[str] | None = None,
        interval_s: int | None = None,
        skip_pre_releases: bool | None = None,
        watch_images: bool | None = None,
        build: bool | None = None,
        action: Literal["check", "deploy", "pause", "resume", "stop", "rebuild"] = "check",
        approve: str = "",
        allow_build: bool | None = None,
        take_over: bool = False,
        unset_variables: Sequence[str] = (),
    ) -> FollowStackResponse:
        """Let a stack follow a repository, change that, or poll now. It waits for no rollout.

        `spec` is the repository's URL. Each argument changes only its own setting, and an empty
        value removes it. A `GitSourceSpec` changes only the settings that it sets.
        `secrets` adds to the stored ones. With `take_over`, commits get the caller's permissions.

        "check" and "resume" deploy the newest commit unless that was done, and "deploy" does so in
        any case. `approve` is the id of the newest commit, which is then deployed despite its
        risks. "rebuild" builds the live commit on fresh base images and deploys it; it is in
        `source.rebuild` until then. Pass the response to `wait_outcome`.

        Raises:
            InvalidInput, PermissionDenied: a setting or the commit was rejected, as by `deploy`.
            WrongState: the repository cannot be read.
            NotFound: the stack follows nothing, and there is no `spec`.
            StateConflict: `approve` is not the newest commit, or no commit is live for "rebuild".
        """
        if approve and action != "rebuild":
            action = "deploy"
        name = f"FOLLOW_ACTION_{action}".upper()
        if name not in FollowAction.keys():  # noqa: SIM118  not a dict
            raise InvalidInput(f"invalid action {action!r}")
        if isinstance(paths, str) or isinstance(profiles, str):
            raise InvalidInput("paths and profiles must be lists", remedy='paths=["compose.yaml"]')
        if branch or tag:
            branch, tag = branch or "", tag or ""
        given: dict[str, Any] = {"branch": branch, "tag": tag, "paths": paths, "profiles": profiles}
        given |= {"interval_s": interval_s, "skip_pre_releases": skip_pre_releases}
        given |= {"watch_images": watch_images, "build": build}
        named = [x.name for x, _ in spec.ListFields()] if isinstance(spec, GitSourceSpec) else []
        if isinstance(spec, str):
            given["url"], spec = spec, None
        if changed := [field for field, value in given.items() if value is not None]:
            spec = deepcopy(spec) if spec else GitSourceSpec()
            for field in changed:
                spec.ClearField(cast("Any", field))
            spec.MergeFrom(GitSourceSpec(**given))
        request = FollowStackRequest(
            stack=stack,
            action=FollowAction.Value(name),
            spec=spec,
            spec_fields=changed and named + changed,
            secrets=secrets,
            approve=approve,
            allow_build=allow_build,
            take_over=take_over,
            unset_variables=unset_variables,
        )
        return await self.connection.write(lambda c: c.FollowStack, request, extra_s=_FETCH_S)

    async def git_sources(self, stack: str = "") -> list[GitSource]:
        """List what one stack or all stacks follow, with their latest commits and no secrets.

        With `stack`, a commit that is being built has the end of its output in `build_log`.
        """
        request = ListGitSourcesRequest(stack=stack)
        return list((await self.connection.read(lambda c: c.ListGitSources, request)).sources)


async def followed_source(client: GitSourceCalls, stack: str) -> GitSource:
    """Return what a stack follows. Raises NotFound."""
    for source in await client.git_sources(stack):
        return source
    remedy = f"swarmpy stack follow {stack} URL"
    raise NotFound(f"stack {stack!r} does not follow a repository", remedy=remedy)
