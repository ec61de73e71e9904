"""Records what a build reads from the deploying machine. The docker CLI opens those files."""

import csv
import os
import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path

from swarmpy.core.container.images import ImageBuild
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.local_inputs.uses import LocalUses, Purpose
from swarmpy.manifest.dockerignore import context_files
from swarmpy.manifest.interpolate import Expander, InterpolationError, TracedText, traced_variables
from swarmpy.manifest.limits import ExpansionBudget
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.text_file import read_text
from swarmpy.manifest.tree import MappingNode, SourcePosition, child, scalars_in

_ON_NETWORK = re.compile(r"(https?|git|ssh|docker-image)://|git@|github\.com/")
_REGISTRY_CACHES = frozenset({"registry", "inline"})


def add_build_inputs(build: ImageBuild, context: Context) -> None:
    """Record the inputs of a build and of the builds that it is based on."""
    uses, value = context.local_uses, context.build_sections[build.service, build.image]
    for base in build.bases.values():
        add_build_inputs(base, context)
    keys = value if isinstance(value, MappingNode) else MappingNode(value.place, {})
    section = Reader(keys, "", Problems())
    place = section.position_of("context")
    dockerfile = Path(build.options.get("file", [f"{build.context}/Dockerfile"])[0])
    if not build.dockerfile:
        file_place = section.position_of("dockerfile").depending_on(place.variables)
        uses.add_file(dockerfile, file_place, Purpose.BUILD_CONTEXT)
    ignore_file = None if build.dockerfile else Path(f"{dockerfile}.dockerignore")
    _add_context(uses, build.context, place, ignore_file, Purpose.BUILD_CONTEXT)
    contexts = {build.context: ignore_file}
    positions = section.pair_positions("additional_contexts")
    for name, _, location in (x.partition("=") for x in build.options.get("build-context", ())):
        _add_context(uses, location, positions[name], None, Purpose.CONTENT)
        contexts[location] = None
    for source, chosen_at in _chosen_sources(build, dockerfile, section, context):
        for location, own_ignore_file in contexts.items():
            files = partial(_sent_files, Path(location), own_ignore_file, source)
            uses.add_files(Path(location, source), chosen_at, Purpose.CONTENT, files)
    _add_options(uses, section)


def _add_context(
    uses: LocalUses,
    location: str,
    place: SourcePosition,
    ignore_file: Path | None,
    purpose: Purpose,
) -> None:
    if Path(location).is_absolute():
        files = partial(_sent_files, Path(location), ignore_file)
        uses.add_files(Path(location), place, purpose, files)
    elif location and (not _ON_NETWORK.match(location) or ".." in re.split(r"[/\\]", location)):
        uses.add_build_option(location, place, f"{location}, which may be on this machine")


def _sent_files(directory: Path, ignore_file: Path | None, source: str = "") -> Iterator[Path]:
    """Yield the files of a context that are at or below the pattern `source`. Links stay links."""
    root = Path(os.path.realpath(directory))
    if not root.is_dir():
        if root.exists():  # it may be an archive
            yield root
        return
    if re.search(r"[\\^]", source):  # the builder's patterns differ from fnmatch's in these
        source = ""
    pattern = [part for part in posixpath.normpath(f"/{source}").split("/") if part]
    rules = [_text(root / ".dockerignore")]
    if ignore_file is not None and os.path.isfile(ignore_file):  # noqa: PTH113
        rules.append(_text(ignore_file))  # only BuildKit reads this one instead
    for text in rules:
        for path in context_files(root, text):
            is_file = path.is_symlink() or not path.is_dir()
            if is_file and all(
                map(fnmatchcase, path.relative_to(root).parts, pattern, strict=False)
            ):
                yield path


def _text(path: Path) -> str:
    with suppress(InvalidManifest):
        if os.path.isfile(path):  # noqa: PTH113  it never raises
            return read_text(path, strict=False)
    return ""


def _add_options(uses: LocalUses, section: Reader) -> None:
    """Record the options with which the builder reaches more than its contexts."""
    keys = section.pairs("ssh")
    for name, place in section.pair_positions("ssh").items():
        if not keys[name]:
            uses.add_build_option(name, place, "your SSH agent")
    for key in ("cache_from", "cache_to"):
        for cache in scalars_in(section.value(key)):
            kind = _cache_type(cache.text)
            adds_fields = any("=" in value for value in uses.stored_values(cache.place))
            # The other types send credentials from the shell to an address that a field can set.
            if kind == "local" or (kind not in _REGISTRY_CACHES and adds_fields):
                access = f"a build cache of type {kind}, which uses this machine's files or logins"
                uses.add_build_option(f"{key}={cache.text}", cache.place, access)
    for _, secret in section.items("secrets"):
        for target in scalars_in(child(secret, "target")):
            if "," in target.text:  # as in id=NAME,src=FILE
                uses.add_build_option(target.text, target.place, "the source of a build secret")


def _cache_type(text: str) -> str:
    """Return the type of a cache option, which buildx reads as CSV. A bare name is an image."""
    try:
        fields = [field.partition("=") for row in csv.reader(text.splitlines()) for field in row]
    except csv.Error:
        return "local"
    types = [value.strip() for key, _, value in fields if key.strip().lower() == "type"]
    return types[-1] if types else "registry"


def _chosen_sources(
    build: ImageBuild, dockerfile: Path, section: Reader, context: Context
) -> Iterator[tuple[str, SourcePosition]]:
    """Yield each path in a context that the Dockerfile reads because of a stored value."""
    inline_place = section.position_of("dockerfile_inline")
    inserted = context.local_uses.stored_values(inline_place) if build.dockerfile else []
    if any("\n" in value for value in inserted):  # it can add any instruction
        yield "", inline_place
    arguments = _arguments(section, context)
    variables = dict(arguments)
    for keyword, words in _instructions(build.dockerfile or _text(dockerfile)):
        if keyword in {"ARG", "ENV"}:
            for name, text in _assignments(keyword, words):
                if keyword == "ENV" or name not in arguments:
                    value = _expanded(text, variables)
                    names = traced_variables(value) | traced_variables(variables.get(name))
                    if _contains_any(text, inserted):
                        names |= inline_place.variables
                    variables[name] = TracedText(value, names)
        for word, text in _sources(keyword, words):
            source = _expanded(text, variables)
            if _contains_any(word, inserted):
                yield source, inline_place
            if names := traced_variables(source):
                yield source, section.position_of("args").depending_on(names)


def _arguments(section: Reader, context: Context) -> dict[str, str]:
    """Return the build's arguments, each with the stored variables on which it depends."""
    arguments: dict[str, str] = {}
    values = section.pairs("args")
    for name, place in section.pair_positions("args").items():
        value = values[name]
        if value is None:
            value = context.variable(name, place, Purpose.BUILD_ARGUMENT)
        if value is not None:
            arguments[name] = TracedText(value, place.variables | traced_variables(value))
    return arguments


def _contains_any(text: str, values: list[str]) -> bool:
    """Return whether a word of a Dockerfile has a word of one of these values."""
    return any(word in text for value in values for word in re.findall(r"[^\s'\",]+", value))


def _instructions(dockerfile: str) -> Iterator[tuple[str, list[str]]]:
    """Yield the keyword and the words of each instruction, without quotes and JSON brackets."""
    lines = (line for line in dockerfile.splitlines() if not line.lstrip().startswith("#"))
    for line in re.sub(r"\\[ \t]*\n", "", "\n".join(lines)).splitlines():
        if json_form := re.fullmatch(r'(.*?\s)\[(\s*".*")\s*\]\s*', line):
            words = [*json_form[1].split(), *re.findall(r'"([^"]*)"', json_form[2])]
        else:
            words = re.sub("[\"']", "", line).split()
        if words:
            yield words[0].upper(), words[1:]


def _assignments(keyword: str, words: list[str]) -> Iterator[tuple[str, str]]:
    if keyword == "ENV" and words and "=" not in words[0]:
        yield words[0], " ".join(words[1:])
        return
    for name, equals, text in (word.partition("=") for word in words):
        if equals:
            yield name, text


def _sources(keyword: str, words: list[str]) -> Iterator[tuple[str, str]]:
    """Yield each word of an instruction that may read from a context, with the path in it."""
    if keyword in {"COPY", "ADD"}:
        paths = [word for word in words if not word.startswith("--")]
        yield from ((word, word) for word in paths[:-1])
    elif keyword == "RUN":
        for word in (word for word in words if word.startswith("--mount=")):
            pairs = (field.partition("=") for field in word.removeprefix("--mount=").split(","))
            fields = {key: value for key, _, value in pairs}
            if fields.get("type", "bind") == "bind":
                yield word, fields.get("source") or fields.get("src") or ""


def _expanded(text: str, variables: Mapping[str, str]) -> str:
    """Substitute a Dockerfile's variables. A syntax that Compose lacks may give any path."""
    expander = Expander(variables, Problems(), ExpansionBudget())
    try:
        return expander.expand(text, SourcePosition("Dockerfile", 1, 1), "")
    except InterpolationError:
        used = (traced_variables(value) for name, value in variables.items() if name in text)
        return TracedText("", frozenset[str]().union(*used))
