"""Converts a service's `build` section to options of `docker build`.

Source: https://github.com/compose-spec/compose-spec/blob/main/build.md
"""

import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from swarmpy.core.container.images import ImageBuild, used_builds
from swarmpy.core.container.platforms import SYSTEMS, parse_platform
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import DeclaredFile
from swarmpy.manifest.compose.service.host import read_extra_hosts, read_ulimits
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.tree import MappingNode, SourcePosition
from swarmpy.pb.specs_pb2 import StackSpec

STRING_OPTIONS = {
    "target": "target",
    "network": "network",
    "shm_size": "shm-size",
    "isolation": "isolation",
}
BOOLEAN_OPTIONS = {"no_cache": "no-cache", "pull": "pull"}
LIST_OPTIONS = {
    "cache_from": "cache-from",
    "cache_to": "cache-to",
    "entitlements": "allow",
    "no_cache_filter": "no-cache-filter",
}
MAPPING_OPTIONS = {"args": "build-arg", "labels": "label"}
INSECURE = "security.insecure"
SERVICE_PREFIX = "service:"
REMOTE_PREFIXES = ("git@", "github.com/")
SECRET_VARIABLE_MAX_BYTES = 8 << 10
"""A larger or binary secret is passed as its file, and any other in an environment variable."""


def read_build(
    name: str, service: Reader, declared: Mapping[str, DeclaredFile], context: Context
) -> str:
    """Add the service's build to the context, and return the name of the image.

    `declared` holds the top-level secrets.
    """
    explicit_image = service.text("image")
    image = explicit_image or f"{context.stack}-{name}".lower()
    if context.is_text_only:
        service.value("build")
        remedy = "name an existing image, or use swarmpy stack deploy"
        service.error("build", "images cannot be built here", remedy=remedy)
        return image
    context.build_sections[name, image] = service.entries()["build"].value
    found = ImageBuild(
        image, bool(explicit_image), "", {}, service=name, platform=_platform(service)
    )
    if isinstance(section := service.value("build"), MappingNode):
        found = replace(found, keys=frozenset(section.entries))
        found = _with_section(found, service, declared, context)
    else:
        place = service.position_of("build")
        found = replace(found, context=_location(service.text("build"), place, context))
    context.builds.append(found)
    return image


def _platform(service: Reader) -> str:
    text = service.text("platform")
    platform = parse_platform(text)
    return text if platform.os in SYSTEMS and platform.architecture else ""


def _with_section(
    found: ImageBuild, service: Reader, declared: Mapping[str, DeclaredFile], context: Context
) -> ImageBuild:
    build = service.section("build")
    assert build is not None, "it is a mapping"
    options, secrets = _options(build, context), _secrets(build, declared)
    place = build.position_of("context") if build.has("context") else service.place
    location = _location(build.text("context", "."), place, context)
    if "file" in options and not _is_remote(location):
        options["file"] = (os.path.normpath(Path(location, options["file"][0])),)
    platforms = tuple(one for text in build.texts("platforms") for one in text.split(","))
    if (
        found.platform
        and platforms
        and parse_platform(found.platform) not in map(parse_platform, platforms)
    ):
        what = f"does not include the service's platform {found.platform}"
        build.error("platforms", what, remedy="add it, or remove one of the keys")
    if services := _read_contexts(build, options, context):
        context.build_bases[len(context.builds)] = (build, services)
    found = replace(
        found,
        context=location,
        options=options,
        dockerfile=build.text("dockerfile_inline"),
        secrets=secrets,
        tags=tuple(build.string_or_list("tags")),
        platforms=platforms,
    )
    build.done()
    return found


def _is_remote(text: str) -> bool:
    return "://" in text or text.startswith(REMOTE_PREFIXES)


def _location(text: str, place: SourcePosition, context: Context) -> str:
    return text if _is_remote(text) else str(context.resolve(text, place))


def _read_contexts(
    build: Reader, options: dict[str, tuple[str, ...]], context: Context
) -> dict[str, str]:
    """Add `additional_contexts` to the options, and return name -> service for the others."""
    services = {}
    for name, text in build.pairs("additional_contexts").items():
        if text and text.startswith(SERVICE_PREFIX):
            services[name] = text.removeprefix(SERVICE_PREFIX)
        else:
            location = text and _location(text, build.position_of("additional_contexts"), context)
            options["build-context"] = (
                *options.get("build-context", ()),
                f"{name}={location or ''}",
            )
    if services and options.pop("pull", None) is not None:
        build.warn_ignored({"pull": "it would look for the image of another service in a registry"})
    return services


def link_bases(spec: StackSpec, context: Context) -> None:
    """Give each of a stack's builds the builds that its `service:NAME` contexts refer to."""
    indexes = {build.service: index for index, build in enumerate(context.builds)}

    def link(index: int, dependents: tuple[int, ...]) -> ImageBuild:
        section, services = context.build_bases.pop(index, (None, {}))
        bases = {}
        for name, service in services.items():
            assert section is not None, "it lists the services"
            if service not in indexes:
                what, remedy = f"there is no service {service!r} with a build", "name one that has"
                section.error("additional_contexts", what, remedy=remedy)
            elif indexes[service] in dependents:
                what = f"the build of {service!r} depends on itself"
                section.error("additional_contexts", what, remedy="remove one of the references")
            else:
                bases[name] = link(indexes[service], (*dependents, indexes[service]))
        if bases:
            context.builds[index] = replace(context.builds[index], bases=bases)
        return context.builds[index]

    used = {build.image for build in used_builds(context.builds, spec)}
    for index in list(context.build_bases):
        if context.builds[index].image in used:
            link(index, (index,))


def _options(build: Reader, context: Context) -> dict[str, tuple[str, ...]]:
    options: dict[str, list[str]] = {}
    for key, option in STRING_OPTIONS.items():
        options[option] = [build.text(key)] if build.has(key) else []
    for key, option in LIST_OPTIONS.items():
        options[option] = build.string_or_list(key)
    for key, option in MAPPING_OPTIONS.items():
        pairs = build.pairs(key)
        if key == "args":  # one without a value is inherited, or left to the Dockerfile's default
            variables = context.variables(build.position_of(key))
            pairs = {
                name: variables[name] if value is None else value
                for name, value in pairs.items()
                if value is not None or name in variables
            }
        options[option] = [f"{name}={value or ''}" for name, value in pairs.items()]
    positions = build.pair_positions("ssh")
    options["ssh"] = [
        f"{name}={_key_paths(value, positions[name], context)}" if value else name
        for name, value in build.pairs("ssh").items()
    ]
    options["file"] = [build.text("dockerfile")] if build.has("dockerfile") else []
    options["add-host"] = read_extra_hosts(build)
    options["ulimit"] = [f"{item.name}={item.soft}:{item.hard}" for item in read_ulimits(build)]
    if build.boolean("privileged") and INSECURE not in options["allow"]:
        options["allow"].append(INSECURE)
    for key in ("provenance", "sbom"):
        options[key] = [build.text(key)] if build.has(key) else []
    found = {option: tuple(values) for option, values in options.items() if values}
    return found | {option: () for key, option in BOOLEAN_OPTIONS.items() if build.boolean(key)}


def _key_paths(text: str, place: SourcePosition, context: Context) -> str:
    return ",".join(str(context.path(one, place)) for one in text.split(","))


def _secrets(build: Reader, declared: Mapping[str, DeclaredFile]) -> dict[str, bytes | Path]:
    """Return the build's secrets as id -> content or file."""
    found: dict[str, bytes | Path] = {}
    for path, item in build.items("secrets"):
        if isinstance(item, MappingNode):
            section = Reader(item, path, build.problems)
            source, name = section.text("source"), section.text("target")
            section.warn_ignored(
                dict.fromkeys(("uid", "gid", "mode"), "set it in the Dockerfile's RUN --mount")
            )
            section.done()
        else:
            source, name = as_text(item, path, build.problems) or "", ""
        data = declared[source].data if source in declared else None
        if data is None:
            what = f"secret {source!r} has no content in this file"
            build.problems.add(item.place, path, what, remedy="add it to the top-level secrets")
        elif (file := declared[source].source_path) and not _fits_variable(data):
            found[name or source] = file
        elif b"\0" in data:
            what = f"secret {source!r} contains a NUL character"
            build.problems.add(item.place, path, what, remedy="put it in a file")
        else:
            found[name or source] = data
    return found


def _fits_variable(data: bytes) -> bool:
    return len(data) <= SECRET_VARIABLE_MAX_BYTES and data.isascii() and b"\0" not in data
