"""A container's environment variables and labels, from the Compose file and from env files."""

from __future__ import annotations

import os
from collections.abc import Mapping

from swarmpy.core.container.template import is_foreign_template
from swarmpy.core.findings.catalogue.manifest import POSSIBLE_TYPO
from swarmpy.core.model.template_text import escape_template
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.characters import describe_characters
from swarmpy.manifest.checkout import CHECKOUT, is_refused
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.dotenv import layered, load_dotenv, read_raw
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.sops import read_env_text
from swarmpy.manifest.text_file import is_unicode
from swarmpy.manifest.tree import MappingNode, Scalar, SequenceNode, Value, child_text


def read_environment(service: Reader, context: Context) -> dict[str, str]:
    """Return the variables of `env_file`, overridden by those of `environment`.

    A name without a value is inherited from the project's variables, or left unset. Braces that are
    not a template of the swarm stay literal, as in Compose.
    """
    variables = context.variables(service.position_of("environment"))
    declared = {
        name: variables.get(name) if value is None else value
        for name, value in service.pairs("environment").items()
    }
    place, path = service.position_of("environment"), service.path_of("environment")
    for name, value in declared.items():
        if describe_characters(name):
            service.problems.warn(place, path, f"the name {name!r} may be mistyped", POSSIBLE_TYPO)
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
    if value is None or context.refuses_files(value.place, service.path_of(key)):
        return {}
    items = (
        service.items(key) if isinstance(value, SequenceNode) else [(service.path_of(key), value)]
    )
    values: dict[str, str] = {}
    by_file = {context.path(_file_name(item), item.place): (path, item) for path, item in items}
    for path, item in by_file.values():
        try:
            _read_file(item, path, values, dict(values) if outer is None else outer, context)
        except InvalidManifest as error:
            context.budget.charge(item.place)  # stops loading if this is what was exceeded
            service.problems.add(item.place, path, error.message, remedy=error.remedy)
    return values


def _file_name(item: Value) -> str:
    return item.text if isinstance(item, Scalar) else child_text(item, "path")


def _read_file(
    item: Value, path: str, values: dict[str, str], outer: Mapping[str, str], context: Context
) -> None:
    """Add the variables of one file to `values`. Raises InvalidManifest."""
    is_required, is_raw = True, False
    if isinstance(item, MappingNode):
        section = Reader(item, path, context.problems)
        name, is_required = section.text("path"), section.boolean("required", default=True)
        is_raw = section.choice("format", {"raw": True, "": False}, default=False)
        section.done()
    else:
        name = as_text(item, path, context.problems) or ""
    file = context.path(name, item.place)
    if not name or not (is_required or is_refused(file) or os.path.exists(file)):  # noqa: PTH110  # it never raises
        return
    if file not in context.env_texts:
        context.env_texts[file] = read_env_text(file, name)
    text = context.env_texts[file]
    context.budget.charge(item.place, characters=len(text))
    if not is_raw:
        load_dotenv(text, name, values, outer, problems=context.problems, budget=context.budget)
        return
    context.budget.charge(item.place, values=2 * text.count("\n"))
    for variable, value in read_raw(text, name).items():
        if value is not None or variable in outer:
            values[variable] = outer[variable] if value is None else value
