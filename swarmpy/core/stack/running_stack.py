"""What a swarm knows of a stack in place of its checkout, to apply its stored variables."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.container.images import images_of
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.pb.objects_pb2 import StackRevision
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec


@dataclass(frozen=True, slots=True)
class RunningStack:
    revision: StackRevision
    """The one that runs. It has a source and inputs."""
    latest_number: int
    workloads: Mapping[str, ServiceSpec]
    """The specs of its services and of its cron jobs' runs, by name."""
    stored: Mapping[str, str]
    labels: Sequence[dict[str, str]]
    """Those of the swarm's services, whose Traefik middlewares the stack may use."""

    def copy_image_settings(self, spec: StackSpec) -> None:
        """Give a spec what the last deployment has concluded from its builds and its flags."""
        spec.built_images[:] = self.revision.spec.built_images
        for name, workload in workloads_of(spec).items():
            if (running := self.workloads.get(name)) is None:
                continue
            workload.no_resolve_image = running.no_resolve_image
            platforms = running.task.placement.platforms
            has_same_images = set(images_of(workload.task)) == set(images_of(running.task))
            if platforms and has_same_images and not workload.task.placement.platforms:
                workload.task.placement.platforms.extend(platforms)
