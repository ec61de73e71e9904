"""Selects some services of a stack, for commands that leave the others as they are."""

from collections.abc import Collection, Iterable
from copy import deepcopy

from swarmpy.core.model.file_versions import config_references, secret_references
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.core.routes.host_redirect import services_of
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.errors import NotFound
from swarmpy.pb.specs_pb2 import StackSpec

_TABLES = ("services", "cron_jobs", "networks", "volumes", "configs", "secrets", "routes")


def full_names(stack: str, names: Iterable[str], known: Collection[str]) -> list[str]:
    """Return the members of `known` that names with or without the stack's prefix mean."""
    prefix = f"{stack}_"
    found = {prefix + name if prefix + name in known else name: None for name in names}
    for name in (name for name in found if name not in known):
        short = sorted(one.removeprefix(prefix) for one in known)
        raise NotFound(
            f"stack {stack!r} has no service {name!r}",
            remedy=f"it has: {', '.join(short) or 'none'}",
        )
    return list(found)


def selected(spec: StackSpec, names: Iterable[str]) -> StackSpec:
    """Return the part of a spec with these workloads, their routes, and what those refer to."""
    workloads = workloads_of(spec)
    chosen = full_names(spec.name, names, workloads)
    specs = [workloads[name] for name in chosen]
    routes = [
        route for route in spec.routes if services_of(route) and services_of(route).issubset(chosen)
    ]
    wanted: dict[str, Collection[str]] = {
        "networks": networks_of(specs),
        "volumes": {name for one in specs for name in mounted_volumes(one.task)},
        "configs": {file.name for one in specs for file in config_references(one.task)},
        "secrets": {file.name for one in specs for file in secret_references(one.task)}
        | {route.tls.secret for route in routes},
        "routes": {route.name for route in routes},
    }
    part = StackSpec(name=spec.name, source=spec.source, labels=spec.labels, silence=spec.silence)
    _copy_settings(spec, part)
    part.fail_on.extend(spec.fail_on)
    part.accept.extend(spec.accept)
    part.resolve_image = spec.resolve_image
    part.pausing.extend(spec.pausing)
    part.built_images.extend(spec.built_images)
    for table in _TABLES:
        by_name = {item.name: item for item in getattr(spec, table)}
        kept = wanted.get(table, chosen)
        getattr(part, table).extend(item for name, item in by_name.items() if name in kept)
    return part


def _copy_settings(source: StackSpec, target: StackSpec) -> None:
    target.inactive_names[:] = source.inactive_names
    target.entry_points.clear()
    target.entry_points.update(source.entry_points)
    target.share_paths_with[:], target.colocate = source.share_paths_with, source.colocate
    if not source.HasField("colocate"):
        target.ClearField("colocate")


def merged(base: StackSpec, part: StackSpec) -> StackSpec:
    """Return `base` with the objects of a part, which replace those of the same name."""
    spec = deepcopy(base)
    spec.fail_on[:] = part.fail_on
    spec.ClearField("accept")
    spec.accept.extend(part.accept)
    spec.resolve_image = part.resolve_image
    spec.pausing[:] = part.pausing
    spec.built_images[:] = sorted({*base.built_images, *part.built_images})
    spec.name, spec.source, spec.silence[:] = part.name, part.source, part.silence
    _copy_settings(part, spec)
    for table in _TABLES:
        by_name = {item.name: item for one in (base, part) for item in getattr(one, table)}
        del getattr(spec, table)[:]
        getattr(spec, table).extend(by_name.values())
    return spec
