"""Finds the pushed images of tasks and namespaces, and the workloads that use them."""

from collections.abc import Sequence
from functools import partial

from swarmpy.core.container.cleanup import MAX_AGE_S, Workloads
from swarmpy.core.container.images import images_of
from swarmpy.core.container.pushed_images import (
    expirable_images,
    find_pushed,
    resolved_image,
    subject_of,
    used_ids,
)
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.service import NO_STACK, is_pulling
from swarmpy.core.model.volumes import is_before_switch
from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.core.storage.volumes.hold import writers
from swarmpy.pb.images_pb2 import PushedImage, ResolvedPushedImage
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from swarmpy.store.view import View

SOURCES_MAX = 8
"""The number of holders that a node is told about."""


def namespace_of_service(view: View, service: Service) -> str:
    """Return a service's namespace; "" if its stack is gone."""
    if not service.stack_id:
        return NO_STACK
    stack = view.stacks.find(service.stack_id)
    return "" if stack is None else stack.name


def stack_id_of(view: View, namespace: str) -> str:
    """Return the id of the stack that a namespace's images are removed with, or ""."""
    stacks = () if namespace == NO_STACK else view.stacks.by("name", namespace)
    return next((stack.id for stack in stacks if not stack.removing), "")


def resolve_pushed(view: View, namespace: str, name: str) -> ResolvedPushedImage | None:
    """Return what a name refers to among a namespace's pushed images."""
    image = find_pushed(view.pushed_images.by("namespace", namespace), name, {})
    return None if image is None else resolved_image(view.nodes, image)


def images_of_task(view: View, task: Task) -> dict[str, PushedImage]:
    """Return the pushed images that a task runs, by their names in its spec."""
    service = view.services.find(task.service_id)
    if service is None or task.status.state > TASK_STATE_RUNNING:
        return {}
    images = view.pushed_images.by("namespace", namespace_of_service(view, service))
    names = images_of(task.spec) if images else ()
    found = {name: find_pushed(images, name, task.image_digests) for name in names}
    return {name: image for name, image in found.items() if image is not None}


def with_pushed_images(task: Task, view: View) -> Task:
    """Return a task as its node gets it: with its pushed images and where to fetch them."""
    if not len(view.pushed_images) or not (images := images_of_task(view, task)):
        return task
    assigned = Task()
    assigned.CopyFrom(task)
    for name, image in images.items():
        assigned.pushed_images[name].CopyFrom(as_source(view, image))
    return assigned


def as_source(view: View, image: PushedImage) -> PushedImage:
    """Return what a node needs to fetch an image. Ready holders are preferred."""
    nodes = filter(None, map(view.nodes.find, image.node_ids))
    ready = [node.id for node in nodes if is_ready(node)]
    return PushedImage(
        namespace=image.namespace,
        content_id=image.content_id,
        platform=image.platform,
        node_ids=(ready or image.node_ids)[:SOURCES_MAX],
    )


def may_fetch(view: View, caller_id: str, _serving_id: str, subject: str) -> bool:
    """A node may fetch an image that one of its tasks runs, that a task runs which is moving there
    with its volume or would fail over to it, that an update has it pull, or that it is to keep a
    copy of.
    """
    images = view.pushed_images.by("subject", subject)
    volumes = [
        volume
        for volume in view.volumes.by("copy_node_id", caller_id)
        if is_before_switch(volume.move) and volume.move.target_node_id == caller_id
    ]
    volumes += (
        volume
        for volume in view.volumes.by("standby_holder_id", caller_id)
        if caller_id in {volume.standby.node_id, volume.standby.next_node_id}
    )
    on_node = partial(view.tasks.by, "node_id")
    moving = (task for volume in volumes for task in writers(volume, on_node))
    updated = (
        new_task(service, node_id=caller_id)
        for service in view.services.by("rollout", "pulling")
        if is_pulling(service) and caller_id in service.rollout.image_pull.node_ids
    )
    return any(caller_id in image.pending_node_ids for image in images) or any(
        subject_of(image) == subject
        for task in (*view.tasks.by("node_id", caller_id), *moving, *updated)
        for image in images_of_task(view, task).values()
    )


def used_in(view: View, images: Sequence[PushedImage]) -> set[str]:
    """Return the ids of the used images among all images of one namespace."""
    if not images:
        return set()
    namespace = images[0].namespace
    stack_ids = [stack.id for stack in view.stacks.by("name", namespace)]
    stack_ids += [""] if namespace == NO_STACK else []
    services = [row for key in stack_ids for row in view.services.by("stack_id", key)]
    workloads = Workloads(
        services,
        (task for service in services for task in view.tasks.by("service_id", service.id)),
        (row for key in stack_ids for row in view.cron_jobs.by("stack_id", key)),
        (row for service in services for row in view.revisions.by("service_id", service.id)),
        (row for key in stack_ids for row in view.stack_revisions.by("stack_id", key)),
    )
    return used_ids(images, workloads)


def expired_ids(view: View, now_ms: int, *, pruning: bool) -> list[str]:
    """Return the ids of the unused images that clean-up, or else a prune, removes."""
    policy, expired = view.cluster.spec.image_cleanup, list[str]()
    if policy.disabled and not pruning:
        return []
    for namespace in sorted({image.namespace for image in view.pushed_images}):
        images = view.pushed_images.by("namespace", namespace)
        old = expirable_images(images, now_ms, policy.max_age_s or MAX_AGE_S, pruning=pruning)
        used = used_in(view, images) if old else set()
        expired += (image.id for image in old if image.id not in used)
    return expired
