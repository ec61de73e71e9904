"""Chooses the images of services whose data exists already.

After Docker Compose, the image that the data's node has under the tag has probably written that
data. Tasks pull by digest, so after `stack rm` the node's tag may be older, and the volume's own
record applies instead.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator

from swarmpy.core.container.images import images_of, resolvable_images
from swarmpy.core.findings.catalogue.images import DIGEST_KEPT, TAG_MOVED_SINCE_REMOVAL
from swarmpy.core.findings.catalogue.rollout import NODE_IMAGE_USED
from swarmpy.core.model.volumes import data_kind
from swarmpy.core.stack.image_choice import keeps_digest, settle_moved_tags, tag_moved
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.survey import Survey, copies_in
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.storage.last_images import last_digests
from swarmpy.manager.storage.preview import Preview
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.view import View


def kept_digests(view: View, request: DeployStackRequest) -> dict[str, str]:
    """Return the running digests that replace the request's, and report each moved tag."""
    stacks = view.stacks.by("name", request.spec.name)
    if not (stacks and request.keepable_images):
        return {}
    services = view.services.by("stack_id", stacks[0].id)
    tasks = (task for row in services for task in view.tasks.by("service_id", row.id))
    kept, findings = settle_moved_tags(request, services, tasks)
    for finding in findings:
        warn(finding)
    return kept


async def node_digests(
    view: View, broker: StorageBroker, request: DeployStackRequest, spec: StackSpec, survey: Survey
) -> dict[str, str]:
    """Return the replacements for the request's digests, as `with_digests` takes them.

    `spec` is the request's, with its bind mounts resolved.
    """
    images = set(request.keepable_images) - _deployed_images(view, spec.name)
    if not images:
        return {}
    replacements = {}
    for service, image, digest in _last_images(view, spec, survey):
        if image not in images or digest == request.image_digests.get(image):
            continue
        if keeps_digest(request, image):
            replacements[image] = digest
            warn(DIGEST_KEPT(service, image=image))
        else:
            newest = request.image_digests.get(image, "")
            warn(tag_moved(TAG_MOVED_SINCE_REMOVAL, [service], image, newest))
    if not any(map(copies_in, survey.facts.values())):
        return replacements
    holders = _nodes_by_image(view, spec, images, survey)
    node_ids = set[str]().union(*holders.values())
    reported = await broker.image_digests(node_ids, sorted(holders), spec.name)
    for image, own_ids in sorted(holders.items()):
        found = {reported[key][image] for key in own_ids if image in reported[key]}
        if found and found != {request.image_digests.get(image)}:
            replacements[image] = found.pop() if len(found) == 1 else ""
            warn(NODE_IMAGE_USED(image))
    return replacements


def _last_images(view: View, spec: StackSpec, survey: Survey) -> Iterator[tuple[str, str, str]]:
    """Yield the service, image and digest of what each returning service last ran on its data."""
    recorded = {row.id: row for row in view.volumes if row.last_images and not row.removing}
    if not recorded:
        return
    preview = Preview(view, spec, survey)
    for service in spec.services:
        if view.services.by("name", service.name):
            continue
        planned = filter(None, map(preview.find, written_keys(service.task, preview.find)))
        rows = [recorded[row.id] for row in planned if row.id in recorded]
        rows += (row for row in recorded.values() if row.anonymous.workload == service.name)
        digests = last_digests(service.name, rows)
        for image in sorted(digests.keys() & resolvable_images(service)):
            yield service.name, image, digests[image]


def _deployed_images(view: View, stack: str) -> set[str]:
    """A request has one digest for each image, so a new workload must not change these."""
    tasks = []
    for row in view.stacks.by("name", stack):
        tasks += [one.spec.task for one in view.services.by("stack_id", row.id)]
        tasks += [one.spec.job.task for one in view.cron_jobs.by("stack_id", row.id)]
    return {image for task in tasks for image in images_of(task)}


def _nodes_by_image(
    view: View, spec: StackSpec, images: Collection[str], survey: Survey
) -> dict[str, set[str]]:
    """Return the nodes that have data for each image, unless a task has used any of its data."""
    preview = Preview(view, spec, survey)
    holders: dict[str, set[str]] = defaultdict(set)
    used: set[str] = set()
    for workload in workloads_of(spec).values():
        own_images = set(resolvable_images(workload)).intersection(images)
        for key in written_keys(workload.task, preview.find):
            planned = preview.find(key) or Volume()
            if _was_used(view.volumes.find(planned.id)):
                used |= own_images
            for image in own_images:
                holders[image] |= _nodes_with_data(key, planned, survey)
    return {image: ids for image, ids in holders.items() if ids and image not in used}


def _was_used(stored: Volume | None) -> bool:
    """A host path has a row only since a workload has mounted it."""
    return stored is not None and bool(stored.node_ids or data_kind(stored).is_host_path)


def _nodes_with_data(key: str, planned: Volume, survey: Survey) -> set[str]:
    facts = survey.facts.get(key) or survey.facts.get(planned.host_path.path, {})
    node_ids = {node_id for copy in copies_in(facts) for node_id in copy}
    return node_ids.intersection(planned.node_ids or node_ids)
