"""Decides which images of a stack follow their tags, and finds the moved tags that affect data."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from swarmpy.core.container.images import (
    always_pulled,
    common_digests,
    digests_for,
    resolvable_images,
)
from swarmpy.core.findings.catalogue.client import TAG_MOVED
from swarmpy.pb.control_pb2 import ResolveImagesResponse
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec


class MovedTag(NamedTuple):
    image: str
    services: list[str]
    """Those that have data, and would get another digest."""
    running_digest: str
    """Empty if it is unknown, or if the stack's services differ."""

    def finding(self) -> Finding:
        return TAG_MOVED(*self.services, image=self.image)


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


def moved_tags(
    spec: StackSpec, digests: Mapping[str, str], services: Sequence[Service], tasks: Iterable[Task]
) -> list[MovedTag]:
    """Return the tags whose `digests` would replace the image of a deployed service with data."""
    planned = {one.name: one for one in spec.services}
    tasks_by_service = defaultdict(list)
    for task in tasks:
        tasks_by_service[task.service_id].append(task)
    affected = defaultdict(list)
    for service in services:
        new = planned.get(service.spec.name, ServiceSpec())
        own_tasks = tasks_by_service[service.id]
        unchanged = set(resolvable_images(service.spec)).intersection(resolvable_images(new))
        for image in unchanged.intersection(digests):
            if digests_for(service).get(image) != digests[image] and _has_data(new, own_tasks):
                affected[image].append(new.name)
    running = common_digests(services)
    return [
        MovedTag(image, sorted(names), running.get(image, ""))
        for image, names in sorted(affected.items())
    ]


def _has_data(spec: ServiceSpec, tasks: Iterable[Task]) -> bool:
    """Only its tasks show the volumes that an image declares."""
    from swarmpy.core.storage.model import writes_data  # noqa: PLC0415  slow to import

    return any(map(writes_data, (Task(spec=spec.task), *tasks)))
