"""Finds the moved tags among the images that a commit pulls with `pull_policy: always`."""

from collections.abc import Collection, Mapping
from typing import Final

from swarmpy.core.container.images import DOCKER_HUB, common_digests, registry_of
from swarmpy.core.stack.git_source import last_deployed
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.git.owner import OwnerCalls
from swarmpy.manager.git.status import withdrawal
from swarmpy.pb.control_pb2 import ResolveImagesRequest, ResolveImagesResponse
from swarmpy.pb.git_pb2 import COMMIT_STATE_FAILED, GitCommit, GitSource
from swarmpy.store.view import View

CHECK_INTERVAL_S: Final = 30.0
DOCKER_HUB_INTERVAL_S: Final = 300.0
"""For all tags together. Behind a proxy, a check counts toward the 100 pulls in 6 hours."""
FAILED_DIGESTS_KEPT: Final = 50


async def look_up(
    ctx: ManagerContext, source: GitSource, images: Collection[str]
) -> ResolveImagesResponse:
    if not images:
        return ResolveImagesResponse()
    request = ResolveImagesRequest(images=images, namespace=source.name)
    found: ResolveImagesResponse = await OwnerCalls(ctx, source).call("ResolveImages", request)
    return found


def running_digests(view: View, source: GitSource) -> dict[str, str]:
    return common_digests(view.services.by("stack_id", source.stack_id))


def failed_digests(source: GitSource) -> list[str]:
    """Return the digests that were the only change of a failed release."""
    last = last_deployed(source)
    new = (
        [last.new_digest] if last and last.new_digest and last.state == COMMIT_STATE_FAILED else []
    )
    return [*source.failed_digests, *new][-FAILED_DIGESTS_KEPT:]


def moved_tags(view: View, source: GitSource, digests: Mapping[str, str]) -> list[str]:
    """Return the images whose current digest is a reason to deploy the last commit again.

    After a manual rollback, only a successor of an image that was rolled back is one.
    """
    running, last = running_digests(view, source), last_deployed(source) or GitCommit()
    deployed = running | {image: digest for image, digest in last.images.items() if digest}
    return [
        image
        for image, digest in sorted(digests.items())
        if digest not in {deployed.get(image), *failed_digests(source)}
        and (deployed.get(image) != running.get(image) or not withdrawal(view, source))
    ]


class TagWatch:
    """Checks the tags of one source, at a limited rate."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._checks: dict[str, tuple[float, str]] = {}
        """Image -> the time of its next check, and the error of its last one."""

    async def has_moved(self, source: GitSource) -> bool:
        """Return whether the newest commit needs an attempt. A failed check sets `source.error`."""
        commit, now_s = source.commits[-1], self._ctx.clock.monotonic()
        if not (source.spec.watch_images and commit.deployed_at_ms):
            return False
        self._checks = {x: self._checks.get(x, (now_s, "")) for x in sorted(commit.images)}
        due = [image for image, (due_s, _) in self._checks.items() if due_s <= now_s]
        found = await look_up(self._ctx, source, due)
        for image in due:
            self._checks[image] = now_s + self._interval_s(image), found.errors.get(image, "")
        for image, (_, error) in self._checks.items():
            if error:
                source.error = f"cannot check image {image}: {error}"
                source.remedy = "check the registry and its login: swarmpy registry ls"
        # 0.4 stored neither a commit's hash nor its images.
        return not commit.content_hash or any(
            moved_tags(self._ctx.store.view, source, found.digests)
        )

    def _interval_s(self, image: str) -> float:
        if registry_of(image) != DOCKER_HUB:
            return CHECK_INTERVAL_S
        sources = (row for row in self._ctx.store.view.git_sources if row.spec.watch_images)
        images = (name for row in sources for commit in row.commits[-1:] for name in commit.images)
        return DOCKER_HUB_INTERVAL_S * sum(registry_of(name) == DOCKER_HUB for name in images)
