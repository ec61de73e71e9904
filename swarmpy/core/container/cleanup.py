"""Decides which images and containers a node removes."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from swarmpy.core.container.images import canonical_repository, digests_for, images_of, is_latest
from swarmpy.core.model.task import is_live
from swarmpy.core.validation.errors import ErrorList
from swarmpy.pb.objects_pb2 import CronJob, Revision, Service, StackRevision, Task
from swarmpy.pb.specs_pb2 import ImageCleanupPolicy, TaskSpec
from swarmpy.pb.storage_pb2 import NodeStorage, StoredContainer, StoredImage

PRESSURE_BYTES = 1 << 30

DAY_S = 86400.0
MAX_AGE_S = 7 * DAY_S
DISK_THRESHOLD_PERCENT = 80
"""Clean-up starts before disk pressure stops new tasks."""
DISK_MARGIN_PERCENT = 10
"""Clean-up frees this much below the threshold, so that it does not run after every pull."""
MIN_AGE_S = 120.0
"""A full disk does not remove an image that was used more recently than this."""


def check_cleanup_policy(policy: ImageCleanupPolicy, errors: ErrorList) -> None:
    """Validate a policy. Unset fields have defaults."""
    if policy.max_age_s:
        errors.check_number("max_age_s", policy.max_age_s, 1, 3650 * DAY_S)
    errors.check_number("disk_threshold_percent", policy.disk_threshold_percent, 0, 100)


@dataclass(frozen=True, slots=True)
class Workloads:
    """The stored objects that can start containers."""

    services: Iterable[Service] = ()
    tasks: Iterable[Task] = ()
    cron_jobs: Iterable[CronJob] = ()
    revisions: Iterable[Revision] = ()
    stack_revisions: Iterable[StackRevision] = ()


def protected_images(workloads: Workloads) -> frozenset[str]:
    """Return the `image_key` of every image that the swarm runs, will run or can roll back to.

    No node removes these, wherever their tasks run now.
    """
    names: set[str] = set()
    for spec, digests in task_specs(workloads):
        for image in images_of(spec):
            names.update((image, digests.get(image, image)))
    return frozenset(map(image_key, names))


def task_specs(workloads: Workloads) -> Iterator[tuple[TaskSpec, Mapping[str, str]]]:
    """Yield each task spec with the digests that its images are pinned to."""
    for service in workloads.services:
        yield service.spec.task, digests_for(service)
        yield service.previous_spec.task, service.previous_image_digests
    for task in filter(is_live, workloads.tasks):
        yield task.spec, {**task.image_digests, **task.status.image_digests}
    for cron_job in workloads.cron_jobs:
        yield cron_job.spec.job.task, cron_job.image_digests
    for revision in workloads.revisions:
        yield revision.spec.task, revision.image_digests
    for deployed in workloads.stack_revisions:
        yield from ((spec.task, deployed.image_digests) for spec in deployed.spec.services)
        yield from ((spec.job.task, deployed.image_digests) for spec in deployed.spec.cron_jobs)


def image_key(name: str) -> str:
    """Return the digest of a name that has one, or else "REGISTRY/REPOSITORY:TAG"."""
    if "@" in name or name.startswith("sha256:"):
        return name.rpartition("@")[2]
    tag = "latest" if is_latest(name) else name.rpartition(":")[2]
    return f"{canonical_repository(name)}:{tag}"


def unused_images(
    storage: NodeStorage, protected: Collection[str], removed: Iterable[StoredContainer] = ()
) -> list[StoredImage]:
    """Return the images that a node may remove once the `removed` containers are gone.

    The longest unused comes first.
    """
    released = Counter(container.image_id for container in removed)
    found = [
        image
        for image in storage.images
        if image.pulled
        and image.containers <= released[image.id]
        and not any(image_key(name) in protected for name in (image.id, *image.names))
    ]
    return sorted(found, key=lambda image: (-image.unused_s, image.id))


def expired_images(
    storage: NodeStorage, protected: Collection[str], policy: ImageCleanupPolicy
) -> list[StoredImage]:
    """Return the unused images that are too old, or that must make room on a full disk."""
    if policy.disabled:
        return []
    max_age_s = policy.max_age_s or MAX_AGE_S
    excess_bytes = _excess_bytes(storage, policy.disk_threshold_percent or DISK_THRESHOLD_PERCENT)
    expired = []
    for image in unused_images(storage, protected):
        if image.unused_s >= max_age_s or (excess_bytes > 0 and image.unused_s >= MIN_AGE_S):
            expired.append(image)
            excess_bytes -= image.size_bytes
    return expired


def _excess_bytes(storage: NodeStorage, threshold_percent: int) -> float:
    """Return how much to free on the file system of the images; 0 below the threshold."""
    if not storage.file_systems or threshold_percent == 100:
        return 0
    total, free = storage.file_systems[0].total_bytes, storage.file_systems[0].free_bytes
    wanted_free = max(total * (100 - threshold_percent) / 100, PRESSURE_BYTES)
    return 0 if free > wanted_free else wanted_free + total * DISK_MARGIN_PERCENT / 100 - free


def prunable_containers(
    storage: NodeStorage, terminated_ids: Collection[str]
) -> list[StoredContainer]:
    """Return the containers of terminated tasks, except tasks whose removal deletes a volume."""
    kept = {item.task_id for item in storage.containers if item.running or item.has_own_volumes}
    return [
        item
        for item in storage.containers
        if item.task_id in terminated_ids and item.task_id not in kept
    ]
