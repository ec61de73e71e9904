"""Decides which images of a stack follow their tags, and which stay with their data."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from swarmpy.core.container.databases import is_database_image
from swarmpy.core.container.images import (
    always_pulled,
    changed_digests,
    common_digests,
    digests_for,
    images_of,
    repository_of,
    resolvable_images,
)
from swarmpy.core.findings.catalogue.images import DIGEST_KEPT, TAG_MOVED
from swarmpy.core.findings.finding import Kind
from swarmpy.pb.control_pb2 import DeployStackRequest, ResolveImagesResponse
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec


def followed_images(spec: StackSpec, built: Iterable[str]) -> set[str]:
    """Return the images of which the file wants the newest: those it builds or always pulls."""
    workloads = [*spec.services, *(one.job for one in spec.cron_jobs)]
    images = {image for one in workloads for image in resolvable_images(one)}
    return images.intersection(built).union(*map(always_pulled, spec.services))


def keepable_images(found: ResolveImagesResponse, followed: Iterable[str]) -> list[str]:
    """Return `DeployStackRequest.keepable_images`. Pushing an image to the swarm asks to run it."""
    return sorted(set(found.digests).difference(followed, found.pushed))


def with_digests(digests: Mapping[str, str], replacements: Mapping[str, str]) -> dict[str, str]:
    """An empty replacement pins nothing: a service keeps its digest, or runs its node's image."""
    return {image: digest for image, digest in {**digests, **replacements}.items() if digest}


def keeps_digest(request: DeployStackRequest, image: str) -> bool:
    """Return whether existing data stays with its image, although the tag has moved."""
    is_asked = image in request.kept_images or request.spec.resolve_image == "changed"
    return is_asked or is_database_image(image)


def settle_moved_tags(
    request: DeployStackRequest, services: Sequence[Service], tasks: Iterable[Task]
) -> tuple[dict[str, str], list[Finding]]:
    """Decide about the tags that would give a deployed service's data an unrequested image.

    Returns the digests that stay, as `with_digests` takes them, and a finding for each tag.
    """
    digests = {x: y for x, y in request.image_digests.items() if x in request.keepable_images}
    planned = {one.name: one for one in request.spec.services}
    tasks_by_service = defaultdict(list)
    for task in tasks:
        tasks_by_service[task.service_id].append(task)
    affected = defaultdict(list)
    for service in services:
        new, own_tasks = planned.get(service.spec.name), tasks_by_service[service.id]
        if new is None:
            continue
        for image in changed_digests(service, new, digests, own_tasks):
            if image in resolvable_images(service.spec) and has_data(new, own_tasks):
                affected[image].append(new.name)
    running = common_digests(services)
    kept, findings = {}, []
    for image, names in sorted(affected.items()):
        if keeps_digest(request, image):
            kept[image] = running.get(image, "")
            findings.append(DIGEST_KEPT(*sorted(names), image=image))
        else:
            findings.append(tag_moved(TAG_MOVED, sorted(names), image, digests[image]))
    return kept, findings


def tag_moved(kind: Kind, services: Sequence[str], image: str, digest: str) -> Finding:
    """Return the risk of a moved tag. It names the digest, so accepting it covers no later move."""
    return kind(*services, image=image, digest=digest.partition(":")[2][:12])


def moved_tags_of_docker(
    service: Service, spec: ServiceSpec, resolved: Mapping[str, str], tasks: Iterable[Task]
) -> Iterator[tuple[str, str]]:
    """Yield each tag that gives a service's data another image in an update, with its digest.

    Docker's clients look up a tag themselves, and write NAME:TAG@DIGEST.
    """
    if not has_data(spec, tasks):
        return
    running = _digests_by_tag(service.spec, digests_for(service))
    for tag, digest in _digests_by_tag(spec, resolved).items():
        if running.get(tag, digest) != digest:
            yield tag, digest


def _digests_by_tag(spec: ServiceSpec, pins: Mapping[str, str]) -> dict[str, str]:
    """Return the known digests. An image that has only a digest has no tag that could move."""
    found = {}
    for image in images_of(spec.task):
        tag, _, digest = image.partition("@")
        if not digest and image in pins:
            found[tag] = pins[image]
        elif digest and tag != repository_of(image):
            found[tag] = digest
    return found


def has_data(spec: ServiceSpec, tasks: Iterable[Task]) -> bool:
    """Return whether a service writes data. Only its tasks show the volumes of its image."""
    from swarmpy.core.storage.model import writes_exclusive_data  # noqa: PLC0415  slow to import

    return any(map(writes_exclusive_data, (Task(spec=spec.task), *tasks)))
