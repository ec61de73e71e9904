"""Gives each build an image of its own, where different builds of a file have the same name.

The name stays with the last build of an active service, as it does on the engine under Compose.
"""

from collections.abc import Hashable, Sequence
from dataclasses import replace
from pathlib import Path

from swarmpy.core.container.images import repository_of
from swarmpy.core.findings.catalogue.manifest import SHARED_IMAGE_TAG
from swarmpy.core.model.pod import all_containers
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.service.volumes_from import Workload
from swarmpy.manifest.problems import located

CACHE_OPTIONS = frozenset({"cache-from", "cache-to", "no-cache", "no-cache-filter", "pull"})


def separate_builds(workloads: Sequence[Workload], context: Context) -> None:
    """Rename such builds in the context, and their images in the workloads."""
    builds = list(context.builds)
    by_activity = sorted(workloads, key=lambda one: one.is_active)
    keepers = {
        builds[index].image: index
        for workload in by_activity
        for index in context.workload_builds[workload.name]
    }
    # A job with several schedules has a workload for each.
    for workload in {one.name: one for one in workloads}.values():
        for index in context.workload_builds[workload.name]:
            keeper = keepers[builds[index].image]
            if _inputs(index, context) != _inputs(keeper, context):
                _rename(index, workload, builds[keeper].service, context)
    for workload in workloads:
        indexes = context.workload_builds[workload.name]
        for container in all_containers(workload.spec.task):
            fitting = [index for index in indexes if builds[index].image == container.image]
            own = [index for index in fitting if builds[index].service == container.name]
            # A container without a build, such as a `pre_start` hook, follows the first that fits.
            if candidates := own or fitting:
                container.image = context.builds[candidates[0]].image


def _inputs(index: int, context: Context) -> tuple[Hashable, ...]:
    """Return what decides the content of a build's image."""
    build = context.builds[index]
    options = {"file": (str(Path(build.context, "Dockerfile")),), **build.options}
    _, bases = context.build_bases.get(index, (None, {}))
    return (
        build.context,
        build.dockerfile,
        frozenset((key, frozenset(options[key])) for key in options.keys() - CACHE_OPTIONS),
        frozenset(build.secrets.items()),
        frozenset(build.platforms or (build.platform,)),
        frozenset(bases.items()),
    )


def _rename(index: int, workload: Workload, keeper: str, context: Context) -> None:
    build = context.builds[index]
    parts = dict.fromkeys((workload.name, build.service))
    image = "-".join((context.stack, *parts)).lower()
    while any(repository_of(one.image) == image for one in context.builds):
        image += "-build"
    shared_image = build.image if build.is_named else ""
    context.builds[index] = replace(build, image=image, is_named=False, shared_image=shared_image)
    section = context.build_sections[build.service, build.image]
    context.build_sections[build.service, image] = section
    if build.is_named and workload.is_active:
        finding = SHARED_IMAGE_TAG(build.service, image=build.image, service=keeper)
        context.problems.findings.append(located(finding, section.place))
