"""Tells the user what an update does before it replaces tasks."""

from swarmpy.core.container.images import new_images
from swarmpy.core.model.canary import describe_canary, has_active_canary
from swarmpy.core.model.service import is_pulling
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_UPDATING
from swarmpy.pb.specs_pb2 import ServiceSpec


def describe_phase(replicas: Replicas) -> str:
    """Return the state of a canary, or of the wait for a node or a new image. Otherwise "".

    Only a node knows whether it has to pull, so only a task's own status says so.
    """
    service = replicas.service
    if has_active_canary(service):
        return describe_canary(service.rollout.canary)
    if service.rollout.state == ROLLOUT_STATE_UPDATING and service.rollout.unplaceable:
        return f"the new version has no node yet: {service.rollout.unplaceable}"
    if is_pulling(service) and _has_new_image(replicas):
        return "waiting until its nodes have the new image"
    return ""


def _has_new_image(replicas: Replicas) -> bool:
    return any(
        new_images(replicas.service, ServiceSpec(task=task.spec), task.image_digests)
        for task in replicas.tasks
    )
