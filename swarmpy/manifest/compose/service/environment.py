"""A container's environment variables and labels, from the Compose file and from env files."""

import os
from collections import ChainMap
from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.container.templates.template import is_foreign_template
from swarmpy.core.findings.catalogue.manifest import POSSIBLE_TYPO
from swarmpy.core.model.template_text import escape_template
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.characters import describe_characters
from swarmpy.manifest.checkout import CHECKOUT, is_refused
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.local_inputs.uses import Purpose
from swarmpy.manifest.dotenv import layered, load_dotenv, read_raw
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.sops import read_env_text
from swarmpy.manifest.text_file import is_unicode
from swarmpy.manifest.tree import (
    MappingNode,
    Scalar,
    SequenceNode,
    SourcePosition,
    Value,
    child,
    child_text,
    variables_in,
)


def read_environment(service: Reader, context: Context) -> dict[str, str]:
    """Return the variables of `env_file`, overridden by those of `environment`.

    A name without a value is inherited from the project's variables, or left unset. Braces that are
    not a template of the swarm stay literal, as in Compose.
    """
    positions = service.pair_positions("environment")
    written = service.pairs("environment")
    declared = {
        name: context.variable(name, positions[name], Purpose.ENVIRONMENT)
        if value is None
        else value
        for name, value in written.items()
    }
    place, path = service.position_of("environment"), service.path_of("environment")
    for name, value in declared.items():
        if describe_characters(name):
            service.problems.warn(place, path, f"the name {name!r} may be mistyped", POSSIBLE_TYPO)
        if not value and written[name] is None:
            service.problems.empty_variables.add((name, path))
        if value is None and context.is_text_only:  # the user's shell is not available
            remedy = f"set {name} under Variables, give it a value, or remove it"
            service.error("environment", f"variable {name} is not set", remedy=remedy)
        elif value is None and CHECKOUT.get():
            service.problems.unset_variable(place, path, name)
    defined = {name: value for name, value in declared.items() if value is not None}
    outer = layered(context.variables(service.position_of("env_file")), defined)
    from_files = _read_files(service, "env_file", outer, context)
    inherited = {name: value for name, value in from_files.items() if name not in declared}
    found = _only_unicode(inherited, service, "env_file") | _only_unicode(
        defined, service, "environment"
    )
    return {
        name: escape_template(value) if is_foreign_template(value) else value
        for name, value in found.items()
    }


def read_labels(service: Reader, context: Context) -> dict[str, str]:
    """Return the labels of `label_file`, overridden by those of `labels`."""
    from_files = _read_files(service, "label_file", None, context)
    return _only_unicode(from_files, service, "label_file") | service.string_map("labels")


def _only_unicode(values: dict[str, str], service: Reader, key: str) -> dict[str, str]:
    for name in [name for name, value in values.items() if not is_unicode(name + value)]:
        service.error(key, f"{name!r} is not UTF-8 text", remedy="save its file as UTF-8")
        del values[name]
    return values


def _read_files(
    service: Reader, key: str, outer: Mapping[str, str] | None, context: Context
) -> dict[str, str]:
    """Read the files under `key`. References are looked up first in `outer` or, if that is None,
    in the files before the current one.
    """
    value = service.value(key)
    if value is None:
        return {}
    items = (
        service.items(key) if isinstance(value, SequenceNode) else [(service.path_of(key), value)]
    )
    by_file = {_file_path(item, context): (path, item) for path, item in items}
    overridden = context.stored.env_file if key == "env_file" else None
    needs_files = not context.stored.names or by_file.keys() != {overridden}
    if needs_files and context.refuses_files(value.place, service.path_of(key)):
        return {}
    values: dict[str, str] = {}
    for file, (path, item) in by_file.items():
        entry = _read_entry(item, path, context)
        place = item.place.depending_on(variables_in(child(item, "path")))
        purpose = Purpose.ENV_FILE if key == "env_file" else Purpose.CONTENT
        context.local_uses.add_file(file, place, purpose)
        read = _read_default_env_file if file == overridden else _read_file
        listed: dict[str, str] = {}
        try:
            read(entry, ChainMap(listed, values), dict(values) if outer is None else outer, context)
        except InvalidManifest as error:
            context.budget.charge(item.place)  # stops loading if this is what was exceeded
            service.problems.add(item.place, path, error.message, remedy=error.remedy)
        values.update(listed)
        if key == "env_file":
            _, known = context.env_file_values.setdefault(entry.name, (file, {}))
            known.update(listed)
    return values


@dataclass(frozen=True, slots=True)
class _FileEntry:
    """An item of `env_file` or `label_file`."""

    name: str
    file: Path
    place: SourcePosition
    is_required: bool
    is_raw: bool


def _file_path(item: Value, context: Context) -> Path:
    name = item.text if isinstance(item, Scalar) else child_text(item, "path")
    return Path(name) if context.is_text_only else context.resolve(name, item.place)


def _read_entry(item: Value, path: str, context: Context) -> _FileEntry:
    is_required, is_raw = True, False
    if isinstance(item, MappingNode):
        section = Reader(item, path, context.problems)
        name, is_required = section.text("path"), section.boolean("required", default=True)
        is_raw = section.choice("format", {"raw": True, "": False}, default=False)
        section.done()
    else:
        name = as_text(item, path, context.problems) or ""
    return _FileEntry(name, _file_path(item, context), item.place, is_required, is_raw)


def _exists(file: Path) -> bool:
    """A path that a checkout refuses counts, so that reading it gives the reason."""
    return is_refused(file) or os.path.exists(file)  # noqa: PTH110  it never raises


def _read_default_env_file(
    entry: _FileEntry, values: ChainMap[str, str], outer: Mapping[str, str], context: Context
) -> None:
    """Stored variables override the keys of the project's `.env`, or stand in for a missing one."""
    stored = context.stored
    if stored.names and (context.is_text_only or not _exists(entry.file)):
        overrides = stored.overrides(set(stored.names).difference(context.secret_variables))
    else:
        _read_file(entry, values, outer, context)
        overrides = stored.overrides(values.maps[0])
    context.budget.charge(entry.place, len(overrides), sum(map(len, overrides.values())))
    values.update({name: str(value) for name, value in overrides.items()})  # not derived ones


def _read_file(
    entry: _FileEntry, values: MutableMapping[str, str], outer: Mapping[str, str], context: Context
) -> None:
    """Add the variables of one file to `values`. Raises InvalidManifest."""
    name, file = entry.name, entry.file
    if not name or not (entry.is_required or _exists(file)):
        return
    if file not in context.env_texts:
        context.env_texts[file] = read_env_text(file, name)
    text = context.env_texts[file]
    context.budget.charge(entry.place, characters=len(text))
    if not entry.is_raw:
        load_dotenv(text, name, values, outer, problems=context.problems, budget=context.budget)
        return
    context.budget.charge(entry.place, values=2 * text.count("\n"))
    for variable, value in read_raw(text, name).items():
        if value is not None or variable in outer:
            values[variable] = outer[variable] if value is None else value
