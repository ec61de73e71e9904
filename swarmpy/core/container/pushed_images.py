"""Decisions about pushed images: what a name refers to, which nodes keep copies, what expires.

An image is identified by its content id, the digest of its config. The config lists the digests of
the uncompressed layers, so the id covers all content and is the same with both image stores.

Source: https://github.com/opencontainers/image-spec/blob/main/config.md
"""

import hashlib
import json
import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from swarmpy.core.container.cleanup import Workloads, image_key, task_specs
from swarmpy.core.container.images import canonical_repository, images_of, is_tagged_name
from swarmpy.core.container.platforms import can_run, has_engine, platform_name, unable_warnings
from swarmpy.core.model.node import is_drained, is_ready
from swarmpy.core.model.pod import PAUSE_IMAGE
from swarmpy.core.validation.errors import NAME
from swarmpy.errors import CannotBePlaced, InvalidInput, WrongState
from swarmpy.pb.images_pb2 import ImageOffer, ImageSummary, PushedImage, ResolvedPushedImage
from swarmpy.pb.objects_pb2 import Node, StackRevision
from swarmpy.pb.types_pb2 import Platform

FORMAT = 1
"""The format of PushedImage rows."""
COPIES = 2
CONFIG_MAX_BYTES = 900 << 10
LAYERS_MAX = 256
LAYER_MAX_BYTES = 256 << 30
NAME_MAX = 384
CHUNK_BYTES = 256 << 10
GRACE_S = 3600.0
"""A replaced or built image is kept this long after its push, so that a deployment can follow."""
KEPT_TAGS = 3
"""The number of a service's builds that keep their tags on the engine that built them."""
ENGINE_HOST = "swarmpy.invalid"
"""The registry in the engine's tags for pushed images. RFC 2606 reserves it, so no public or
private image has such a name.
"""
UPLOAD_TAG = re.compile(rf"{re.escape(ENGINE_HOST)}/upload:[0-9a-f]{{32}}")
_SHA256 = re.compile(r"sha256:[0-9a-f]{64}")
_PLATFORM_PART = re.compile(r"[a-z0-9_]{1,32}")


@dataclass(frozen=True, slots=True)
class ImageConfig:
    """The parts of an image's config that identify it."""

    content_id: str
    platform: Platform
    layers: tuple[str, ...]


def parse_config(data: bytes) -> ImageConfig:
    """Parse an image's config. Raises InvalidInput."""
    if len(data) > CONFIG_MAX_BYTES:
        raise InvalidInput(
            f"the image's config has {len(data)} bytes; the limit is {CONFIG_MAX_BYTES}",
            remedy="shorten its labels and environment, or use a registry",
        )
    try:
        config = _fields(json.loads(data.decode(), object_pairs_hook=tuple))
        layers = tuple(_fields(config["rootfs"]).get("diff_ids") or ())
        parts = config["os"], config["architecture"]
        is_valid = all(map(_SHA256.fullmatch, layers)) and all(map(_PLATFORM_PART.fullmatch, parts))
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise _invalid_config() from error
    if not is_valid:
        raise _invalid_config()
    if len(layers) > LAYERS_MAX:
        raise InvalidInput(
            f"the image has {len(layers)} layers; the limit is {LAYERS_MAX}",
            remedy="combine steps of its Dockerfile",
        )
    platform = Platform(os=parts[0], architecture=parts[1])
    return ImageConfig(f"sha256:{hashlib.sha256(data).hexdigest()}", platform, layers)


def _invalid_config() -> InvalidInput:
    return InvalidInput(
        "invalid image config: expected JSON with os, architecture and rootfs.diff_ids",
        remedy="rebuild the image",
    )


def _fields(pairs: Any) -> dict[str, Any]:
    """Return a JSON object as the engine reads it: Go ignores the case of keys.

    Repeated keys are refused. Otherwise the engine could see other layers than the verified ones.
    """
    fields = {key.casefold(): value for key, value in pairs}
    if not isinstance(pairs, tuple) or len(fields) != len(pairs):
        raise ValueError("expected an object without repeated keys")
    return fields


def summary_of(offer: ImageOffer) -> ImageSummary:
    """Describe an offered image, whether or not it was exported. Raises InvalidInput."""
    if offer.HasField("summary"):
        _validate_summary(offer.summary)
        return offer.summary
    config, sizes = parse_config(offer.config), offer.layer_sizes
    if len(sizes) != len(config.layers) or not all(0 <= size < 1 << 40 for size in sizes):
        raise InvalidInput("invalid image offer: expected the size of each layer")
    return ImageSummary(
        content_id=config.content_id,
        platform=config.platform,
        layers=config.layers,
        size_bytes=sum(dict(zip(config.layers, sizes, strict=True)).values()),
    )


def _validate_summary(summary: ImageSummary) -> None:
    platform = summary.platform
    has_digests = all(map(_SHA256.fullmatch, (summary.content_id, *summary.layers)))
    has_platform = all(map(_PLATFORM_PART.fullmatch, (platform.os, platform.architecture)))
    is_within_limits = len(summary.layers) <= LAYERS_MAX and 0 <= summary.size_bytes < 1 << 48
    if not (has_digests and has_platform and is_within_limits):
        raise InvalidInput(
            "invalid image offer: expected SHA-256 digests, a platform, a size and at most "
            f"{LAYERS_MAX} layers"
        )


def validate_name(namespace: str, name: str) -> None:
    """Raise InvalidInput unless an image can be pushed to the namespace under this name."""
    if not NAME.fullmatch(namespace):
        raise InvalidInput(
            f"invalid namespace {namespace[:NAME_MAX]!r}", remedy="give the name of a stack"
        )
    if len(name) > NAME_MAX or not is_tagged_name(name) or name.startswith("sha256:"):
        raise InvalidInput(
            f"invalid image name {name[:NAME_MAX]!r}",
            remedy="write [REGISTRY/]REPOSITORY[:TAG]; name an image with `docker tag`",
        )
    if is_engine_name(name) or image_key(name) == image_key(PAUSE_IMAGE):
        raise InvalidInput(f"the image name {name!r} is reserved", remedy="choose another name")


# --- names


def content_name(repository: str, content_id: str) -> str:
    """Return the name of a built image, which changes only with its content."""
    return f"{repository}:{content_id.removeprefix('sha256:')[:12]}"


def subject_of(image: PushedImage) -> str:
    """Return "NAMESPACE/CONTENT_ID", which identifies an image on nodes and in transfers."""
    return f"{image.namespace}/{image.content_id}"


def split_subject(subject: str) -> tuple[str, str]:
    """Return the namespace and the content id, which are safe in paths. Raises InvalidInput."""
    namespace, _, content_id = subject.partition("/")
    if not NAME.fullmatch(namespace) or not _SHA256.fullmatch(content_id):
        raise InvalidInput(f"invalid image reference {subject[:NAME_MAX]!r}")
    return namespace, content_id


def engine_reference(subject: str) -> str:
    """Return the tag of a pushed image on an engine. It never moves, as it names the content."""
    namespace, content_id = split_subject(subject)
    readable = re.sub("[^a-z0-9]+", "-", namespace.lower()).strip("-")
    unique = hashlib.sha256(namespace.encode()).hexdigest()[:12]
    return f"{ENGINE_HOST}/{readable}-{unique}:{content_id.removeprefix('sha256:')}"


def is_engine_name(name: str) -> bool:
    """Return whether an image name is one that only SwarmPy may use on an engine."""
    return name.lower().startswith(f"{ENGINE_HOST}/")


def find_pushed(
    images: Iterable[PushedImage], name: str, digests: Mapping[str, str]
) -> PushedImage | None:
    """Return the image of one namespace that a container's image name refers to.

    A name with a digest, in itself or in `digests`, refers only to that content.
    """
    key = image_key(name)
    content_id = name.partition("@")[2] or digests.get(name, "")
    if not content_id:
        current = (image for image in images if not image.superseded)
        return next((image for image in current if image_key(image.name) == key), None)
    same = (image for image in images if image.content_id == content_id)
    return max(same, key=lambda image: image_key(image.name) == key, default=None)


def engine_names_of(revision: StackRevision, images: Sequence[PushedImage]) -> dict[str, str]:
    """Return the `engine_reference` of each pushed image that a revision runs, by its name."""
    stack = revision.spec
    tasks = [one.task for one in stack.services] + [one.job.task for one in stack.cron_jobs]
    names = sorted({name for task in tasks for name in images_of(task)})
    found = {name: find_pushed(images, name, revision.image_digests) for name in names}
    return {name: engine_reference(subject_of(image)) for name, image in found.items() if image}


def used_ids(images: Sequence[PushedImage], workloads: Workloads) -> set[str]:
    """Return the ids of a namespace's images that its workloads run or can roll back to."""
    references = {
        (name, digests.get(name, ""))
        for spec, digests in task_specs(workloads)
        for name in images_of(spec)
    }
    found = (find_pushed(images, name, {name: digest}) for name, digest in references)
    return {image.id for image in found if image is not None}


# --- nodes


def check_nodes(all_nodes: Iterable[Node], image: PushedImage) -> list[str]:
    """Raise unless the swarm can run the image. Return warnings about the nodes that cannot."""
    nodes = list(filter(has_engine, all_nodes))
    if not nodes:
        raise WrongState(
            "cannot push an image: no node has a container engine",
            remedy="add a node that runs Docker",
        )
    unable = [node for node in nodes if not can_run(node.description.platform, image.platform)]
    built_for = f"image {image.name} is for {platform_name(image.platform)}"
    platforms = sorted({platform_name(node.description.platform) for node in unable})
    if len(unable) == len(nodes):
        raise CannotBePlaced(
            f"{built_for}, but the swarm's nodes are {', '.join(platforms)}",
            remedy=f"build it with --platform {platforms[0]}; in a Compose file, "
            f"set build.platforms: [{platforms[0]}]",
        )
    return unable_warnings(image.name, [image.platform], nodes)


def can_stay_in_engine(nodes: Collection[Node]) -> bool:
    """Return whether an image on a node's engine can be pushed without an export.

    With a second engine in the swarm, the second copy would need that export at once.
    """
    return sum(map(has_engine, nodes)) == 1


def resolved_image(nodes: Iterable[Node], image: PushedImage) -> ResolvedPushedImage:
    """Return an image's content id, and the platforms to restrict its tasks to."""
    platforms = [node.description.platform for node in nodes if has_engine(node)]
    able = {platform_name(one): one for one in platforms if can_run(one, image.platform)}
    is_mixed = any(platform_name(one) not in able for one in platforms)
    return ResolvedPushedImage(
        content_id=image.content_id,
        platforms=[able[name] for name in sorted(able)] if is_mixed else (),
    )


def copy_candidates(
    image: PushedImage, nodes: Iterable[Node], images: Iterable[PushedImage], preferred_id: str = ""
) -> list[Node]:
    """Return the ready nodes that can store an image, best first.

    Nodes that have many of its layers come early, so that little has to be sent.
    """
    held, layers = Counter[str](), dict[str, set[str]]()
    for other in images:
        held.update(other.node_ids)
        if other.namespace == image.namespace:
            for node_id in other.node_ids:
                layers.setdefault(node_id, set()).update(other.layers)

    def rank(node: Node) -> tuple[bool, bool, int, bool, bool, int, str]:
        return (
            is_drained(node),
            bool(node.status.disk_pressure),
            len(set(image.layers) - layers.get(node.id, set())),
            not can_run(node.description.platform, image.platform),
            node.id != preferred_id,
            held[node.id],
            node.id,
        )

    return sorted((node for node in nodes if is_ready(node) and has_engine(node)), key=rank)


def missing_copies(image: PushedImage, nodes: Collection[Node]) -> int:
    """Return how many more copies can and should be made. One on a drained node does not count."""
    ready = [node for node in nodes if is_ready(node) and has_engine(node)]
    if not any(node.id in image.node_ids for node in ready):
        return 0
    keepers = [node for node in ready if not is_drained(node)]
    return max(0, min(COPIES, len(keepers)) - sum(node.id in image.node_ids for node in keepers))


# --- expiry


def expirable_images(
    images: Sequence[PushedImage], now_ms: int, max_age_s: float, *, pruning: bool
) -> list[PushedImage]:
    """Return the images of a namespace that may be removed unless they are used.

    The newest image that a user pushed to a repository never expires. With `pruning`, replaced
    images have no grace period.
    """
    newest: dict[str, int] = {}
    for image in images:
        repository = canonical_repository(image.name)
        newest[repository] = max(newest.get(repository, 0), image.pushed_at_ms)

    def is_expired(image: PushedImage) -> bool:
        age_s = (now_ms - image.pushed_at_ms) / 1000
        has_newer = image.pushed_at_ms < newest[canonical_repository(image.name)]
        if image.superseded or (image.built and has_newer):
            return pruning or age_s >= GRACE_S
        return age_s >= GRACE_S if image.built else has_newer and age_s >= max_age_s

    return list(filter(is_expired, images))


def removable_tags(
    pushed: Mapping[str, str],
    stored: Iterable[PushedImage],
    nodes: Iterable[Node],
    needed_names: Iterable[str],
) -> list[str]:
    """Return the tags of a service's earlier builds that the building engine need not keep.

    `pushed` maps each tag to its content id, oldest first. `stored` are the namespace's images in
    the swarm; one that is no longer among them has expired because nothing referred to it. A node
    that shares the engine holds its copy under a tag of its own, the `engine_reference`.
    """
    ready_ids = {node.id for node in nodes if is_ready(node)}
    without_copy = {image.content_id for image in stored if ready_ids.isdisjoint(image.node_ids)}
    needed = set(map(image_key, needed_names))
    older = list(pushed)[:-KEPT_TAGS]
    unneeded = (tag for tag in older if image_key(tag) not in needed)
    return [tag for tag in unneeded if pushed[tag] not in without_copy]
