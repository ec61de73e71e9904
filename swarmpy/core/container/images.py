"""Image references, image builds, and the digests that a service's images are pinned to.

A digest comes from a registry lookup at deployment, from the service's previous version, or else
from the first node that pulled the image.

Source for the reference syntax: https://pkg.go.dev/github.com/distribution/reference
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.core.model.pod import PAUSE_IMAGE, all_containers
from swarmpy.core.model.task import is_live, occupies_slot
from swarmpy.errors import InvalidInput
from swarmpy.pb.images_pb2 import ResolvedPushedImage
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_ROLLING_BACK, CronJob, ImagePins, Service, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, CronJobSpec, ServiceSpec, StackSpec, TaskSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS, PULL_POLICY_NEVER


@dataclass(frozen=True, slots=True)
class ImageBuild:
    """The `docker build` arguments for one image."""

    image: str
    """The image name that container specs use."""
    is_named: bool
    """The user chose the name. Otherwise the tag is derived from the content, so that a change
    triggers a rolling update.
    """
    context: str
    """A directory, or a URL."""
    options: Mapping[str, tuple[str, ...]]
    """Values by option name, without dashes; () for a flag."""
    dockerfile: str = ""
    """An inline Dockerfile, used instead of a file."""
    secrets: Mapping[str, bytes | Path] = field(default_factory=dict)
    """The content or the file of each build secret, by id. They are not stored in the image."""
    service: str = ""
    """The name of the service in the Compose file."""
    tags: tuple[str, ...] = ()
    """Further names on the local engine."""
    platform: str = ""
    """The service's `platform`."""
    platforms: tuple[str, ...] = ()
    """The service's `build.platforms`."""
    bases: Mapping[str, ImageBuild] = field(default_factory=dict)
    """Context name -> the build of the service whose image it is."""
    shared_image: str = field(default="", compare=False)
    """The service's `image`, if that names another build. It is used if this one is not built."""
    keys: frozenset[str] = field(default=frozenset(), compare=False)
    """The keys of its `build` section."""


def stack_tasks(spec: StackSpec) -> list[TaskSpec]:
    """Return the task specs of a stack's services and cron jobs."""
    return [item.task for item in spec.services] + [item.job.task for item in spec.cron_jobs]


def used_builds(builds: Iterable[ImageBuild], spec: StackSpec) -> list[ImageBuild]:
    """Return the builds whose images the stack uses, without duplicates."""
    images = {image for task in stack_tasks(spec) for image in images_of(task)}
    return list({item.image: item for item in builds if item.image in images}.values())


def replace_image(spec: StackSpec, image: str, reference: str) -> None:
    """Replace `image` with `reference` in every container of the stack."""
    for task in stack_tasks(spec):
        for container in all_containers(task):
            if container.image == image:
                container.image = reference


DOCKER_HUB = "docker.io"
_HUB_NAMES = frozenset({"index.docker.io", "registry-1.docker.io", DOCKER_HUB})
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128}")
_TAGGED = re.compile(r"[\w\[][\w.:\[\]-]*(/\w[\w.-]*)*(:\w[\w.-]*)?", re.ASCII)


def is_digest(text: str) -> bool:
    """Return whether `text` is a content digest such as "sha256:..."."""
    return _DIGEST.fullmatch(text) is not None


def is_tagged_name(image: str) -> bool:
    """Return whether `image` has the form [REGISTRY/]REPOSITORY[:TAG]."""
    return _TAGGED.fullmatch(image) is not None


def has_registry(image: str) -> bool:
    """Return whether an image name starts with a registry host."""
    first, slash, _ = image.partition("/")
    return bool(slash) and ("." in first or ":" in first or first == "localhost")


def registry_of(image: str) -> str:
    """Return the host or host:port of an image's registry."""
    return registry_name(image.partition("/")[0]) if has_registry(image) else DOCKER_HUB


def registry_name(text: str) -> str:
    """Normalize a registry name by removing any scheme and path."""
    host = text.strip().removeprefix("https://").removeprefix("http://").partition("/")[0].lower()
    return DOCKER_HUB if host in _HUB_NAMES else host


def repository_of(image: str) -> str:
    """Return an image's name without its tag and its digest."""
    name = image.partition("@")[0]
    path, colon, tag = name.rpartition(":")
    return path if colon and "/" not in tag else name


def canonical_repository(image: str) -> str:
    """Return an image's repository in one spelling: "nginx:1" gives "docker.io/library/nginx"."""
    name, registry = repository_of(image), registry_of(image)
    path = name.partition("/")[2] if has_registry(name) else name
    is_official = registry == DOCKER_HUB and "/" not in path
    return f"{registry}/library/{path}" if is_official else f"{registry}/{path}"


def pinned_reference(image: str, digests: Mapping[str, str]) -> str:
    """Return `image` pinned to its digest, or unchanged if `digests` has none for it."""
    digest = digests.get(image, "")
    return f"{repository_of(image)}@{digest}" if digest and "@" not in image else image


def images_of(task: TaskSpec) -> Iterator[str]:
    """Yield the images of a task's containers."""
    for container in all_containers(task):
        yield container.image


RESOLVE_MODES = ("always", "changed", "never")
"""The values of `--resolve-image` and of a stack's `x-swarmpy.resolve_image`."""
NO_DIGESTS: Mapping[str, str] = {}


def digests_for(service: Service) -> Mapping[str, str]:
    """Return the digests that a new task of the service must run, by image."""
    pins = service.image_pins
    is_current = pins.spec_version == service.spec_version and not service.spec.no_resolve_image
    return pins.digests if is_current else {}


def new_images(
    service: Service, old_spec: ServiceSpec, old_digests: Mapping[str, str]
) -> list[str]:
    """Return the images that an earlier version lacked. Without a digest, the name decides."""
    digests = digests_for(service)

    def is_same(image: str, old: str) -> bool:
        if image in digests and old in old_digests:
            return digests[image] == old_digests[old]
        if image == old:
            return True
        return pinned_reference(image, digests) == pinned_reference(old, old_digests)

    def is_new(image: str) -> bool:
        return not any(is_same(image, old) for old in images_of(old_spec.task))

    return list(filter(is_new, images_of(service.spec.task)))


def pins_after(service: Service, task: Task) -> ImagePins | None:
    """Return the service's pins plus the digests that a current task reports.

    Returns None if that adds nothing. Existing pins are kept, so the first node to report wins.
    """
    if service.spec.no_resolve_image or task.spec_version != service.spec_version:
        return None
    known = digests_for(service)
    reported = task.status.image_digests
    added = {
        image: reported[image]
        for image in images_of(service.spec.task)
        if image in reported and image not in known and "@" not in image
    }
    if not added:
        return None
    resolved = [image for image in service.image_pins.resolved if image in known]
    return ImagePins(
        spec_version=service.spec_version, digests={**known, **added}, resolved=resolved
    )


def resolvable_images(spec: ServiceSpec) -> list[str]:
    """Return the images of a service whose tags are looked up at a registry."""
    if spec.no_resolve_image:
        return []
    pulled = (
        container
        for container in all_containers(spec.task)
        if container.pull_policy != PULL_POLICY_NEVER
    )
    return sorted(
        {container.image for container in pulled if is_tagged_name(container.image)} - {PAUSE_IMAGE}
    )


def resolvable_cron_images(spec: CronJobSpec) -> set[str]:
    """Like `resolvable_images`. With the pull policy `always`, each run follows the tag instead."""
    return set(resolvable_images(spec.job)) - always_pulled(spec.job)


def always_pulled(spec: ServiceSpec) -> set[str]:
    """Return those of `resolvable_images` that have the pull policy `always`."""
    images = {x.image for x in all_containers(spec.task) if x.pull_policy == PULL_POLICY_ALWAYS}
    return images.intersection(resolvable_images(spec))


def cron_digests(
    cron_job: CronJob, spec: CronJobSpec, resolved: Mapping[str, str]
) -> dict[str, str]:
    """Return a cron job's digests with `spec`. An image that was not looked up keeps its digest."""
    known = {**cron_job.image_digests, **resolved}
    return {image: known[image] for image in sorted(resolvable_cron_images(spec) & known.keys())}


def validate_digests(digests: Mapping[str, str]) -> None:
    """Raise InvalidInput unless every value is a content digest."""
    for image, digest in sorted(digests.items()):
        if not is_digest(digest):
            raise InvalidInput(
                f"image_digests[{image}]: invalid digest {digest!r}",
                remedy="pass sha256: followed by 64 hexadecimal digits, as ResolveImages returns",
            )


def next_pins(
    service: Service, spec: ServiceSpec, resolved: Mapping[str, str], *, has_data: bool = False
) -> ImagePins:
    """Return the pins for an update of `service` to `spec`, without their version.

    `resolved` holds the results of registry lookups. Any other image keeps its digest, because a
    node's local tag may be older. The exceptions apply when tasks are replaced anyway: a forced
    update follows the tag again if it is always pulled, and a digest that only a node reported is
    dropped by the pull policies `always` and `never`, and by a forced update without `has_data`.
    """
    if spec.no_resolve_image:
        return ImagePins()
    current, digests = digests_for(service), {}
    was_resolved = set(service.image_pins.resolved) & current.keys()
    is_forced = spec.task.force_update > service.spec.task.force_update
    for container in all_containers(spec.task):
        image, policy = container.image, container.pull_policy
        if image in was_resolved and policy != PULL_POLICY_NEVER:
            is_dropped = is_forced and policy == PULL_POLICY_ALWAYS
        else:
            is_dropped = (is_forced and not has_data) or policy in {
                PULL_POLICY_ALWAYS,
                PULL_POLICY_NEVER,
            }
        if image in current and not (is_dropped and spec.task != service.spec.task):
            digests[image] = current[image]
    looked_up = {image: resolved[image] for image in resolvable_images(spec) if image in resolved}
    return ImagePins(
        digests={**digests, **looked_up},
        resolved=sorted((was_resolved & digests.keys()) | looked_up.keys()),
    )


def changed_digests(
    service: Service, spec: ServiceSpec, resolved: Mapping[str, str], tasks: Iterable[Task]
) -> dict[str, tuple[str, str]]:
    """Return image -> (old digest or "", new digest) for the lookups that change what runs.

    Tasks that started before a digest was pinned may run another one, so `tasks` count too.
    """
    images = [image for image in resolvable_images(spec) if image in resolved]
    if not images:
        return {}
    current, changed = digests_for(service), {}
    live = [
        task
        for task in tasks
        if task.spec_version == service.spec_version and is_live(task) and occupies_slot(task)
    ]
    for image in images:
        new = resolved[image]
        running = (task.status.image_digests.get(image, new) for task in live)
        old = next((digest for digest in (current.get(image, ""), *running) if digest != new), new)
        if old != new:
            changed[image] = (old, new)
    return changed


def runs_pinned_digests(service: Service, task: Task) -> bool:
    """Return whether a task with the service's task spec also runs its digests."""
    digests = digests_for(service)
    if service.rollout.state == ROLLOUT_STATE_ROLLING_BACK and not service.spec.no_resolve_image:
        # The version to return to may have run an image that has no digest.
        has_extra_pin = not task.image_digests.keys() <= digests.keys()
        if has_extra_pin:
            return False
    return all(
        (task.status.image_digests.get(image) or task.image_digests.get(image)) == digest
        for image, digest in digests.items()
    )


def restored_pins(service: Service, spec: ServiceSpec, digests: Mapping[str, str]) -> ImagePins:
    """Return the pins for a rollback to `spec`, which ran `digests`, without their version."""
    if spec.no_resolve_image:
        return ImagePins()
    current, was_resolved = digests_for(service), service.image_pins.resolved
    reported = {image: current[image] for image in current if image not in was_resolved}
    known = {**reported, **digests} if spec.task == service.spec.task else digests
    kept = {image: known[image] for image in images_of(spec.task) if image in known}
    return ImagePins(digests=kept, resolved=sorted(kept) if was_resolved else ())


def set_pins(service: Service, pins: ImagePins) -> None:
    """Make `pins` the pins of the service's current spec version."""
    service.ClearField("image_pins")
    if pins.digests:
        service.image_pins.CopyFrom(pins)
        service.image_pins.spec_version = service.spec_version


def common_digests(services: Iterable[Service]) -> dict[str, str]:
    """Return image -> pinned digest, without the images on which the services disagree."""
    found: dict[str, set[str]] = {}
    for service in services:
        digests = digests_for(service)
        for image in images_of(service.spec.task):
            found.setdefault(image, set()).add(digests.get(image, ""))
    single = {image: min(digests) for image, digests in found.items() if len(digests) == 1}
    return {image: digest for image, digest in single.items() if digest}


def unpinned_images(spec: StackSpec) -> set[str]:
    """Return the images that `bind_pushed_images` pins: those of cron jobs or never pulled."""
    return {container.image for container in _unpinned_containers(spec)}


def _unpinned_containers(spec: StackSpec) -> list[ContainerSpec]:
    found = [one for cron in spec.cron_jobs for one in all_containers(cron.job.task)]
    for service in spec.services:
        if not service.no_resolve_image:
            containers = all_containers(service.task)
            found += (one for one in containers if one.pull_policy == PULL_POLICY_NEVER)
    return [container for container in found if is_tagged_name(container.image)]


def bind_pushed_images(spec: StackSpec, pushed: Mapping[str, ResolvedPushedImage]) -> None:
    """Restrict a stack's tasks to the platforms of their images, and pin `unpinned_images`."""
    for task in stack_tasks(spec):
        for name in images_of(task):
            if name in pushed and pushed[name].platforms and not task.placement.platforms:
                task.placement.platforms.extend(pushed[name].platforms)
    for container in _unpinned_containers(spec):
        if container.image in pushed:
            container.image += f"@{pushed[container.image].content_id}"


def is_latest(image: str) -> bool:
    """Return whether an image has the tag `latest`, explicitly or by having no tag or digest."""
    return image in {repository_of(image), f"{repository_of(image)}:latest"}
