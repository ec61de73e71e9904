"""Finds the changes that start another major version of PostgreSQL on existing data."""

from collections.abc import Iterator

from swarmpy.core.container.databases import postgres_major
from swarmpy.core.container.images import images_of
from swarmpy.core.findings.catalogue.images import MAJOR_VERSION_CHANGED
from swarmpy.core.model.volumes import path_key
from swarmpy.core.storage.changes import DataChange, kept_data_paths
from swarmpy.core.storage.directories import is_database
from swarmpy.core.storage.model import data_of, written_keys
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, Service
from swarmpy.store.view import View


def major_version_findings(view: View, change: DataChange) -> Iterator[Finding]:
    """Yield a risk for each server whose data another version has written.

    A tag without a version, such as `latest`, counts as another one. If the earlier tag had none,
    the data's version is unknown, and nothing is reported.
    """
    for name, service in sorted(change.after.items()):
        running = set(images_of(change.before[name].spec.task)) if name in change.before else set()
        for image in sorted(set(images_of(service.spec.task)) - running):
            major = postgres_major(image)
            if major is None:
                continue
            earlier = set(filter(None, map(postgres_major, _earlier_images(view, change, name))))
            if earlier and major not in earlier:
                yield MAJOR_VERSION_CHANGED(name, image=image, previous=max(earlier))


def _earlier_images(view: View, change: DataChange, name: str) -> Iterator[str]:
    """Yield the images that have run on the database files of a workload."""
    task = change.after[name].spec.task
    if name in change.before:
        old = change.before[name]
        if any(is_database(old.spec.task, path) for path in kept_data_paths(change, name)):
            yield from _proven_images(view, old)
            return
    for data in data_of(task, change.find_after):
        if not (data.key and data.is_written and is_database(task, data.mount.target)):
            continue
        writers = [
            old
            for old in change.before.values()
            if data.key in written_keys(old.spec.task, change.find_before)
        ]
        for old in writers:  # the service is renamed, or mounts its data at another path
            yield from _proven_images(view, old)
        row = change.find_after(path_key(name, data.mount.source) if data.path else data.key)
        if not writers and row is not None and row.last_images:
            yield from max(row.last_images.values(), key=lambda one: one.created_at_ms).digests


def _proven_images(view: View, service: Service) -> list[str]:
    """Return the images of the last version that has worked. A later one may never have started."""
    revisions = view.revisions.by("service_id", service.id)
    worked = [row for row in revisions if row.verdict.outcome == REVISION_OUTCOME_SUCCEEDED]
    spec = max(worked, key=lambda row: row.number).spec if worked else service.spec
    return list(images_of(spec.task))
