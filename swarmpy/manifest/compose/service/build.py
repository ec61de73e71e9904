"""`build`: how a service's image is made, in the words of `docker build`.

Source: https://github.com/compose-spec/compose-spec/blob/main/build.md
"""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.core.container.images import ImageBuild
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import Declared
from swarmpy.manifest.compose.service.host import read_extra_hosts
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.tree import Fields

TEXTS = {"target": "target", "network": "network", "shm_size": "shm-size", "isolation": "isolation"}
SWITCHES = {"no_cache": "no-cache", "pull": "pull"}
LISTS = {
    "cache_from": "cache-from",
    "cache_to": "cache-to",
    "entitlements": "allow",
    "no_cache_filter": "no-cache-filter",
    "tags": "tag",
}
PAIRS = {"args": "build-arg", "labels": "label", "additional_contexts": "build-context"}
REFUSED = {
    "privileged": "say entitlements: [security.insecure]",
    "ulimits": "set them for the engine's builder",
}


def read_build(
    name: str, service: Reader, declared: Mapping[str, Declared], context: Context
) -> str:
    """Note what is to be built for a service; return what its image is called then. What is
    `declared` are the file's secrets.
    """
    given = service.text("image")
    image = given or f"{context.stack}-{name}".lower()
    options: dict[str, tuple[str, ...]] = {}
    secrets: dict[str, bytes] = {}
    dockerfile, place = "", service.place_of("build")
    if not isinstance(service.value("build"), Fields):
        where = service.text("build")
    else:
        build = service.section("build")
        assert build is not None, "it is a mapping"
        options, secrets = _options(build, context), _secrets(build, declared)
        dockerfile = build.text("dockerfile_inline")
        where, place = build.text("context", "."), build.place_of("context")
        place = place if build.has("context") else service.place
        build.done(REFUSED)
    if "://" not in where and not where.startswith("git@"):
        path = context.path(where, place)
        if "file" in options:
            options["file"] = (str(path / options["file"][0]),)
        where = str(path)
    context.builds.append(ImageBuild(image, bool(given), where, options, dockerfile, secrets))
    return image


def _options(build: Reader, context: Context) -> dict[str, tuple[str, ...]]:
    options: dict[str, list[str]] = {}
    for key, option in TEXTS.items():
        options[option] = [build.text(key)] if build.has(key) else []
    for key, option in LISTS.items():
        options[option] = build.one_or_more(key)
    for key, option in PAIRS.items():
        pairs = build.pairs(key)
        if key == "args":  # one without a value is inherited, or left to the Dockerfile's default
            variables = context.variables(build.place_of(key))
            pairs = {
                name: variables[name] if value is None else value
                for name, value in pairs.items()
                if value is not None or name in variables
            }
        options[option] = [f"{name}={one or ''}" for name, one in pairs.items()]
    options["ssh"] = [f"{name}={one}" if one else name for name, one in build.pairs("ssh").items()]
    options["platform"] = [",".join(build.texts("platforms"))] if build.has("platforms") else []
    options["file"] = [build.text("dockerfile")] if build.has("dockerfile") else []
    options["add-host"] = read_extra_hosts(build)
    for key in ("provenance", "sbom"):
        options[key] = [build.text(key)] if build.has(key) else []
    found = {option: tuple(values) for option, values in options.items() if values}
    return found | {option: () for key, option in SWITCHES.items() if build.boolean(key)}


def _secrets(build: Reader, declared: Mapping[str, Declared]) -> dict[str, bytes]:
    """Return what steps of the build may read: id -> content."""
    found = {}
    for path, item in build.items("secrets"):
        if isinstance(item, Fields):
            section = Reader(item, path, build.problems)
            source, name = section.text("source"), section.text("target")
            section.pass_over(dict.fromkeys(("uid", "gid", "mode"), "a step of the build has it"))
            section.done()
        else:
            source, name = as_text(item, path, build.problems) or "", ""
        data = declared[source].data if source in declared else None
        if data is None:
            what = f"nothing here says what {source!r} holds"
            build.problems.add(item.place, path, what, remedy="add it under the file's secrets")
        else:
            found[name or source] = data
    return found
