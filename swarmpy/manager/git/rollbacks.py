"""Finds what a user has rolled back since a commit, and what a later commit would bring back.

Both commits are loaded with the current settings, so a new variable is no difference between them.
"""

from collections.abc import Collection
from typing import NamedTuple

from swarmpy.core.container.images import digests_for, images_of
from swarmpy.core.release.history import has_same_manifest
from swarmpy.core.release.verdict import is_same_version
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.git.interface import LoadedCommit
from swarmpy.pb.git_pb2 import COMMIT_STATE_FAILED, GitCommit, GitSource
from swarmpy.pb.objects_pb2 import Revision, Service, StackRevision
from swarmpy.store.view import View


class UserRollback(NamedTuple):
    services: list[str]
    """Those that no longer have the commit's version, including the ones that were removed."""
    has_other_file: bool
    """The stack was rolled back to another file, which may differ only in a route or a cron job."""


def rollback_since(
    view: View, source: GitSource, commit: GitCommit, moved_tags: Collection[str]
) -> UserRollback | None:
    """Return what a user has rolled back of a deployed commit, except services with a new image."""
    revisions = releases_of(view, source.stack_id)
    own = next((row for row in revisions if row.number == commit.revision), StackRevision())
    rows = view.services.by("stack_id", source.stack_id)
    current = {row.spec.name: row for row in rows if not row.removing}
    renewed = {
        one.name for one in own.spec.services if any(x in moved_tags for x in images_of(one.task))
    }
    names = []
    for name, version in sorted((own.spec_versions or commit.spec_versions).items()):
        service = current.get(name, Service())
        if name in renewed or runs_version(view, service, version):
            continue
        if own.rolled_back or _was_restored_by_user(view, service, version, commit):
            names.append(name)
    has_other_file = own.rolled_back and not has_same_manifest(own, revisions[-1])
    return UserRollback(names, has_other_file) if names or has_other_file else None


def unchanged_services(
    names: Collection[str], old: LoadedCommit | None, new: LoadedCommit
) -> list[str]:
    """Return the services that are the same in both commits, or may be if `old` is unknown."""
    hashes = {name: found for name in names if (found := new.service_hash(name))}
    return [name for name in hashes if old is None or old.service_hash(name) == hashes[name]]


def _was_restored_by_user(view: View, service: Service, version: int, commit: GitCommit) -> bool:
    if service.restored_version <= version:
        return False
    if commit.state != COMMIT_STATE_FAILED:
        return True
    rows = sorted(view.revisions.by("service_id", service.id), key=lambda row: row.number)
    restored = (row for row in rows if row.verdict.spec_version == service.restored_version)
    return bool(next(restored, Revision()).deployed_by)  # an automatic rollback has no author


def runs_version(view: View, service: Service, version: int) -> bool:
    """A version has a new number after a restart, and after a user has undone a rollback."""
    for row in view.revisions.by("service_id", service.id):
        if row.verdict.spec_version == version:
            running = Revision(spec=service.spec, image_digests=digests_for(service))
            return is_same_version(row, running)
    return service.spec_version == version
