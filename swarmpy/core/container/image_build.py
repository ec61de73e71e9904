"""What a manifest asks to build, and which containers then run it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.pod import all_containers
from swarmpy.pb.specs_pb2 import StackSpec


@dataclass(frozen=True, slots=True)
class ImageBuild:
    """One image, in the words of `docker build`."""

    image: str
    """What containers call it."""
    is_named: bool
    """People gave it that name. Else each content gets a tag of its own, so that tasks roll."""
    context: str
    """A directory, or a URL."""
    options: Mapping[str, tuple[str, ...]]
    """Option without its dashes -> its values; () for one that has none."""
    dockerfile: str = ""
    """Its text, instead of a file."""
    secrets: Mapping[str, bytes] = field(default_factory=dict)
    """Id -> content of what its steps may read, and the image does not keep."""


def wanted(builds: Iterable[ImageBuild], spec: StackSpec) -> list[ImageBuild]:
    """Return the builds whose images a container of the stack runs, each once."""
    tasks = [one.task for one in spec.services] + [one.job.task for one in spec.cron_jobs]
    images = {container.image for task in tasks for container in all_containers(task)}
    return list({one.image: one for one in builds if one.image in images}.values())


def use(spec: StackSpec, image: str, reference: str) -> None:
    """Let every container that runs `image` run `reference`."""
    for task in [one.task for one in spec.services] + [one.job.task for one in spec.cron_jobs]:
        for container in all_containers(task):
            if container.image == image:
                container.image = reference
