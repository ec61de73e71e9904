"""Plans the builds of a stack: their platforms, which are shared, and which wait for others."""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from swarmpy.core.container.cleanup import image_key
from swarmpy.core.container.images import (
    ImageBuild,
    bind_pushed_images,
    common_digests,
    has_registry,
    images_of,
    repository_of,
    resolvable_cron_images,
    resolvable_images,
    stack_tasks,
    unpinned_images,
)
from swarmpy.core.container.platforms import (
    can_run,
    has_engine,
    node_platforms,
    parse_platform,
    platform_name,
    unable_warnings,
)
from swarmpy.core.container.pushed_images import resolved_image
from swarmpy.core.model.node import is_down, is_drained
from swarmpy.core.scheduler.constraint import matches
from swarmpy.errors import CannotBePlaced, ImageMissing
from swarmpy.pb.control_pb2 import ResolveImagesRequest, ResolveImagesResponse
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.objects_pb2 import CronJob, Node, Service
from swarmpy.pb.specs_pb2 import StackSpec, TaskSpec
from swarmpy.pb.types_pb2 import Platform

LOCAL_DRIVER = "docker"
"""The only buildx driver that reads and writes the engine's images."""
_RUN = re.compile(r"^[ \t]*RUN\s", re.IGNORECASE | re.MULTILINE)
_VARIABLE_IMAGE = re.compile(
    r"^[ \t]*FROM\s+(--\S+\s+)*(?!-)[^\s:]*\$", re.IGNORECASE | re.MULTILINE
)
_IMAGE_LINE = re.compile(r"^[ \t]*(?:FROM|ARG)\s.*|\bfrom=\S+", re.IGNORECASE | re.MULTILINE)
_OWN_PLATFORM = re.compile(r"^[ \t]*FROM\s+--platform", re.IGNORECASE | re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Builder:
    """What `docker build` runs on. All but `native` are empty without buildx."""

    native: str = ""
    """The platform of a build that names none, as OS/ARCHITECTURE."""
    platforms: frozenset[str] = frozenset()
    """Those whose programs it can run, natively or emulated."""
    driver: str = ""
    name: str = ""
    """Set only for the engine's own builder."""


@dataclass(slots=True)
class BuildJob:
    """One run of `docker build`."""

    builds: list[ImageBuild]
    """They differ only in their names."""
    platforms: tuple[str, ...]
    """Empty: the builder's own."""
    bases: Mapping[str, str]
    """Context name -> the image of an earlier job."""
    after: set[int]
    """The indexes of the earlier jobs whose images it needs."""


def plan_builds(
    builds: Sequence[ImageBuild],
    spec: StackSpec,
    nodes: Sequence[Node],
    builder: Builder,
    dockerfiles: Mapping[str, str | None],
) -> list[BuildJob]:
    """Return the jobs in an order in which they can run.

    `dockerfiles` has the text for each image, including bases, or None if it is remote.

    Raises:
        CannotBePlaced: an image is to be pushed to the swarm, but no node has its platform.
        ImageMissing: the builder cannot produce an image.
    """
    nodes = [node for node in nodes if has_engine(node)]
    chosen = {
        build.image: _platforms(build, spec, nodes, builder, dockerfiles[build.image])
        for build in builds
    }
    jobs: list[BuildJob] = []

    def add(build: ImageBuild, platforms: tuple[str, ...], text: str | None) -> int:
        if build.bases and builder.driver not in {"", LOCAL_DRIVER}:
            raise ImageMissing(
                f"cannot build image {build.image}: a builder with the driver {builder.driver} "
                "cannot read the image of another service",
                remedy="use the engine's own builder: unset BUILDX_BUILDER",
            )
        bases = {
            name: base if chosen.get(base.image) == platforms else _as_base(base, platforms)
            for name, base in build.bases.items()
        }
        after = {
            add(bases[name], platforms, dockerfiles[base.image])
            for name, base in build.bases.items()
        }
        for index, job in enumerate(jobs):
            if job.platforms == platforms and _unnamed(job.builds[0]) == _unnamed(build):
                job.builds += [] if build in job.builds else [build]
                return index
        after.update(index for index, job in enumerate(jobs) if _may_use(build, text, job.builds))
        jobs.append(BuildJob([build], platforms, {k: v.image for k, v in bases.items()}, after))
        return len(jobs) - 1

    for build in _bases_first(builds, dockerfiles):
        add(build, chosen[build.image], dockerfiles[build.image])
    return jobs


def registry_platforms(jobs: Sequence[BuildJob], builder: Builder) -> dict[str, list[Platform]]:
    """Return the platforms of the images that go to a registry, as far as they are known."""
    return {
        build.image: [parse_platform(text) for text in job.platforms or (builder.native,)]
        for job in jobs
        for build in job.builds
        if build.is_named and has_registry(build.image) and (job.platforms or builder.native)
    }


def platform_warnings(
    platforms: Mapping[str, Sequence[Platform]], spec: StackSpec, nodes: Sequence[Node]
) -> list[str]:
    """Warn of the nodes that are meant to run an image, but cannot."""
    return [
        warning
        for image, built_for in platforms.items()
        for warning in unable_warnings(image, built_for, _candidate_nodes(image, spec, nodes))
    ]


def restrict_placement(
    platforms: Mapping[str, Sequence[Platform]], spec: StackSpec, nodes: Sequence[Node]
) -> None:
    """Keep tasks off the nodes that cannot run their image. This changes nothing if all can."""
    for image, built_for in platforms.items():
        able = node_platforms(map(platform_name, built_for))
        if unable_warnings(image, built_for, _candidate_nodes(image, spec, nodes)):
            for task in stack_tasks(spec):
                if image in images_of(task) and not task.placement.platforms:
                    task.placement.platforms.extend(map(parse_platform, able))


def _unnamed(build: ImageBuild) -> ImageBuild:
    return replace(build, image="", is_named=False, service="", tags=(), platform="", platforms=())


def _as_base(build: ImageBuild, platforms: Sequence[str]) -> ImageBuild:
    """Return a build that only other builds use, with a name that replaces no deployed image."""
    suffix = re.sub(r"[^a-z0-9]+", "-", "-".join(("base", *platforms)).lower())
    return replace(build, image=f"{repository_of(build.image)}-{suffix}", is_named=False, tags=())


def _bases_first(
    builds: Sequence[ImageBuild], dockerfiles: Mapping[str, str | None]
) -> list[ImageBuild]:
    """Order each build after those whose image it names as a base, except in a cycle."""
    ordered: list[ImageBuild] = []
    visited: set[int] = set()

    def visit(index: int) -> None:
        if index not in visited:
            visited.add(index)
            lines = "\n".join(_IMAGE_LINE.findall(dockerfiles[builds[index].image] or ""))
            for other in (i for i, one in enumerate(builds) if _names(builds[index], lines, [one])):
                visit(other)
            ordered.append(builds[index])

    for index in range(len(builds)):
        visit(index)
    return ordered


def named_bases(
    build: ImageBuild, dockerfile: str, others: Sequence[ImageBuild]
) -> dict[str, ImageBuild]:
    """Return the builds that a Dockerfile uses as in `FROM shop-base`, as named contexts."""
    lines = _IMAGE_LINE.findall(dockerfile) + list(build.options.get("build-arg", ()))
    lead = r"FROM\s+(?:--\S+\s+)*|" + ("=" if _VARIABLE_IMAGE.search(dockerfile) else "from=")
    names = set(re.findall(rf"""(?i)(?:{lead})["']?([\w./:-]+)""", "\n".join(lines)))
    names -= set(re.findall(r"(?im)\sAS\s+(\S+)\s*$", "\n".join(lines)))
    images = {image_key(one.image): one for one in others}
    found = (name for name in sorted(names) if image_key(name) in images)
    return {re.sub(r"^docker.io/(library/)?|:latest$", "", x): images[image_key(x)] for x in found}


def _may_use(build: ImageBuild, dockerfile: str | None, earlier: Sequence[ImageBuild]) -> bool:
    """Return whether a build may name the image of an earlier one, as in `FROM shop-base`."""
    if dockerfile is None or _VARIABLE_IMAGE.search(dockerfile):
        return True
    return _names(build, dockerfile, earlier)


def _names(build: ImageBuild, dockerfile: str, others: Sequence[ImageBuild]) -> bool:
    options = (build.options.get(key, ()) for key in ("build-arg", "build-context", "cache-from"))
    text = "\n".join((dockerfile, *(value for values in options for value in values)))
    images = (image for one in others for image in (one.image, *one.tags))
    names = (repository_of(image).rpartition("/")[2] for image in images)
    found = (re.escape(name) for name in names if name in text)  # compiling a pattern is slow
    return any(re.search(rf"(?<![\w.]){name}(?![\w-])", text) for name in found)


def _platforms(
    build: ImageBuild,
    spec: StackSpec,
    nodes: Sequence[Node],
    builder: Builder,
    dockerfile: str | None,
) -> tuple[str, ...]:
    """A registry gets all platforms that the file lists. Otherwise one is chosen."""
    declared = build.platforms or ((build.platform,) if build.platform else ())
    if not nodes or (declared and has_registry(build.image)):
        return declared
    if build.platform:
        declared = (build.platform,)
    wanted = _by_preference(_candidate_nodes(build.image, spec, nodes), builder.native)
    if declared:
        return (_best_declared(build, declared, [*wanted, *_by_preference(nodes, builder.native)]),)
    # Emulation is needed only to run the target's programs, which a cross-compilation does not.
    runs = dockerfile is None or (_RUN.search(dockerfile) and not _OWN_PLATFORM.search(dockerfile))
    for name in wanted:
        if name == builder.native:
            return ()
        if name in builder.platforms or not (builder.platforms and runs):
            return (name,)
    raise ImageMissing(
        f"cannot build image {build.image}: its nodes are {', '.join(wanted)}, but the builder "
        f"supports only {', '.join(sorted(builder.platforms))}",
        remedy=emulation_remedy(wanted[0]),
    )


def emulation_remedy(platform: str) -> str:
    """Return what to do about a builder that cannot run the programs of a platform."""
    architecture = parse_platform(platform).architecture
    return (
        f"install an emulator (docker run --privileged --rm tonistiigi/binfmt --install "
        f"{architecture}), or build on a {platform} engine: DOCKER_HOST=ssh://USER@HOST"
    )


def _best_declared(build: ImageBuild, declared: Sequence[str], wanted: Sequence[str]) -> str:
    for node in map(parse_platform, wanted):
        if able := [text for text in declared if can_run(node, parse_platform(text))]:
            return min(able, key=lambda text: parse_platform(text) != node)
    raise CannotBePlaced(
        f"image {build.image} is for {', '.join(declared)}, but the swarm's nodes are "
        f"{', '.join(sorted(set(wanted)))}",
        remedy=f"remove platform and build.platforms from service {build.service}, or set them "
        f"to {wanted[0]}",
    )


def _candidate_nodes(image: str, spec: StackSpec, nodes: Sequence[Node]) -> list[Node]:
    """Return the nodes that are meant to run an image. A condition that none meets is skipped.

    That happens when the nodes join later, and for an account that cannot see their labels.
    """
    tasks = [task for task in stack_tasks(spec) if image in images_of(task)]
    found = [node for node in nodes if has_engine(node)]
    for condition in (_has_platform, lambda task, node: matches(task.placement.constraints, node)):
        suits = {node.id: [condition(task, node) for task in tasks] for node in found}
        for_all = [node for node in found if all(suits[node.id])]
        found = for_all or [node for node in found if any(suits[node.id])] or found
    return [node for node in found if not (is_down(node) or is_drained(node))] or found


def _has_platform(task: TaskSpec, node: Node) -> bool:
    return not task.placement.platforms or node.description.platform in task.placement.platforms


def _by_preference(nodes: Sequence[Node], native: str) -> list[str]:
    """Return the nodes' platforms: the builder's, which needs no emulation, then by frequency."""
    counts = Counter(platform_name(node.description.platform) for node in nodes)
    return sorted(counts, key=lambda name: (name != native, -counts[name], name))


@dataclass(frozen=True, slots=True)
class BuiltImages:
    """The result of building and pushing a stack's images, by the names that its spec uses."""

    nodes: Sequence[Node] = ()
    registry_digests: Mapping[str, str] = field(default_factory=dict)
    platforms: Mapping[str, list[Platform]] = field(default_factory=dict)
    """As from `registry_platforms`."""
    pushed: Mapping[str, PushedImage] = field(default_factory=dict)
    """Those that were pushed to the swarm."""
    private: Collection[str] = ()
    """The names that no registry knows."""


def disable_pinning(spec: StackSpec) -> None:
    """Let each node resolve the tags of the stack's services and cron jobs."""
    for service in (*spec.services, *(cron_job.job for cron_job in spec.cron_jobs)):
        service.no_resolve_image = True


def lookup_request(
    spec: StackSpec,
    skip: Collection[str],
    deployed: Sequence[Service],
    cron_jobs: Sequence[CronJob],
) -> tuple[ResolveImagesRequest, dict[str, str]]:
    """Return the lookup for a stack's images, and the digests that these workloads keep."""
    images = {image for service in spec.services for image in resolvable_images(service)}
    images.update(*map(resolvable_cron_images, spec.cron_jobs))
    known = {image for service in deployed for image in resolvable_images(service.spec)}
    known.update(*(resolvable_cron_images(one.spec) for one in cron_jobs))
    request = ResolveImagesRequest(
        images=sorted(images.difference(known, skip)),
        namespace=spec.name,
        pushed_only=sorted(unpinned_images(spec).difference(skip)) + sorted(images & known),
    )
    kept = {name: pin for one in cron_jobs for name, pin in one.image_digests.items()}
    kept |= common_digests(deployed)
    return request, {image: kept[image] for image in images & known & kept.keys()}


def apply_lookups(
    spec: StackSpec, found: ResolveImagesResponse, built: BuiltImages, *, mode: str, dry_run: bool
) -> None:
    """Add the built images to `found`, and bind `spec` to them. `mode` is --resolve-image."""
    for name, digest in built.registry_digests.items():
        # The push gives the digest. If a failed lookup counted, the old build would keep running.
        if mode == "always":
            found.digests[name] = digest
        if mode == "always" or dry_run:  # in a plan, the tag may not exist yet
            found.errors.pop(name, None)
    for name, image in built.pushed.items():
        found.pushed[name].CopyFrom(resolved_image(built.nodes, image))
        found.digests[name] = image.content_id
    if mode != "never":
        bind_pushed_images(spec, found.pushed)
        unknown = {
            name: one for name, one in built.platforms.items() if name not in found.with_platforms
        }
        restrict_placement(unknown, spec, built.nodes)
