"""Chooses the commit that a rebuild builds again.

A rebuild stays in `GitSource.rebuild` until it is deployed, so it delays no commit and replaces
none. Each of its attempts takes the commit that is live at that time.
"""

from swarmpy.core.container.images import images_of
from swarmpy.core.model.service import is_restored
from swarmpy.core.stack.git_source import live_commit, live_revision, title
from swarmpy.errors import Conflict, InvalidInput, StateConflict
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.git.rollbacks import runs_version
from swarmpy.pb.git_pb2 import GitCommit, GitSource
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_IN_PROGRESS,
    Service,
    StackRevision,
)
from swarmpy.store.view import View


def rebuild_target(view: View, source: GitSource) -> GitCommit:
    """Return the last of `source.commits` that has the running release. They need their outcomes.

    Raises:
        Conflict: a deployment or a rollback has not ended.
        StateConflict: the stack runs no commit, so a rebuild would change more than base images.
        InvalidInput: it consists of Kubernetes manifests.
    """
    name = source.name
    revisions = releases_of(view, source.stack_id)
    if any(
        x.outcome == REVISION_OUTCOME_IN_PROGRESS or x.rollback.is_running for x in revisions[-1:]
    ):
        raise Conflict(
            f"a deployment of {name} is in progress",
            remedy=f"wait until it has ended: swarmpy stack history {name}",
        )
    remedy = f"first deploy a commit or roll back to one; see swarmpy stack follow {name}"
    live = live_commit(source, revisions)
    if live is None:
        raise StateConflict(f"{name} runs none of its latest commits", remedy=remedy)
    if not live.revision:
        raise InvalidInput(
            f"{name} has Kubernetes manifests, which build no image",
            remedy="commit a new image tag instead",
        )
    good = live_revision(revisions)
    assert good is not None
    services = {row.spec.name: row for row in view.services.by("stack_id", source.stack_id)}
    for service in sorted(good.spec_versions):
        if not _runs_revision(view, services.get(service), good):
            raise StateConflict(f"{service} no longer runs {title(live)}", remedy=remedy)
    return next((one for one in reversed(source.commits) if _is_same_release(one, live)), live)


def _runs_revision(view: View, service: Service | None, revision: StackRevision) -> bool:
    if service is None:
        return False
    version = revision.spec_versions[service.spec.name]
    history = view.revisions.by("service_id", service.id)
    is_recorded = any(row.verdict.spec_version == version for row in history)
    if is_recorded or not is_restored(service):
        return runs_version(view, service, version)
    # After many failed releases and their rollbacks, the service's history lacks that version.
    images = set(images_of(service.spec.task))
    declared = (one for one in revision.spec.services if one.name == service.spec.name)
    return any(set(images_of(one.task)) == images for one in declared)


def _is_same_release(commit: GitCommit, live: GitCommit) -> bool:
    """An earlier rebuild counts too, even if it has failed or was rolled back."""
    if not (commit.deployed_at_ms and commit.input_hash):
        return False
    return commit.input_hash == live.input_hash and commit.images == live.images


def rebuild_of(commit: GitCommit, requested_at_ms: int) -> GitCommit:
    return GitCommit(
        id=commit.id,
        ref=commit.ref,
        subject=commit.subject,
        seen_at_ms=requested_at_ms,
        is_rebuild=True,
        rebuilt_at_ms=requested_at_ms,
    )
