"""Converts a service's `build` section to options of `docker build`.

Source: https://github.com/compose-spec/compose-spec/blob/main/build.md
"""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.core.container.images import ImageBuild
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import DeclaredFile
from swarmpy.manifest.compose.service.host import read_extra_hosts, read_ulimits
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.tree import MappingNode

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
    "tags": "tag",
}
MAPPING_OPTIONS = {"args": "build-arg", "labels": "label", "additional_contexts": "build-context"}
INSECURE = "security.insecure"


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
    options: dict[str, tuple[str, ...]] = {}
    secrets: dict[str, bytes] = {}
    dockerfile, place = "", service.position_of("build")
    if not isinstance(service.value("build"), MappingNode):
        build_context = service.text("build")
    else:
        build = service.section("build")
        assert build is not None, "it is a mapping"
        options, secrets = _options(build, context), _secrets(build, declared)
        dockerfile = build.text("dockerfile_inline")
        build_context, place = build.text("context", "."), build.position_of("context")
        place = place if build.has("context") else service.place
        build.done()
    if "://" not in build_context and not build_context.startswith("git@"):
        path = context.path(build_context, place)
        if "file" in options:
            options["file"] = (str(path / options["file"][0]),)
        build_context = str(path)
    context.builds.append(
        ImageBuild(image, bool(explicit_image), build_context, options, dockerfile, secrets)
    )
    return image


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
    options["ssh"] = [
        f"{name}={value}" if value else name for name, value in build.pairs("ssh").items()
    ]
    options["platform"] = [",".join(build.texts("platforms"))] if build.has("platforms") else []
    options["file"] = [build.text("dockerfile")] if build.has("dockerfile") else []
    options["add-host"] = read_extra_hosts(build)
    options["ulimit"] = [f"{item.name}={item.soft}:{item.hard}" for item in read_ulimits(build)]
    if build.boolean("privileged") and INSECURE not in options["allow"]:
        options["allow"].append(INSECURE)
    for key in ("provenance", "sbom"):
        options[key] = [build.text(key)] if build.has(key) else []
    found = {option: tuple(values) for option, values in options.items() if values}
    return found | {option: () for key, option in BOOLEAN_OPTIONS.items() if build.boolean(key)}


def _secrets(build: Reader, declared: Mapping[str, DeclaredFile]) -> dict[str, bytes]:
    """Return the build's secrets as id -> content."""
    found = {}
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
        else:
            found[name or source] = data
    return found
