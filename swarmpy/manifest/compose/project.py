"""Combines the files of a project into one tree: `include`, then `extends`, then overrides.

Source: https://github.com/compose-spec/compose-spec/blob/main/14-include.md
"""

from collections.abc import Sequence
from pathlib import Path

from swarmpy.core.findings.catalogue.manifest import DEFINED_TWICE
from swarmpy.manifest.compose.extends import resolve_extends
from swarmpy.manifest.compose.local_inputs.uses import Purpose
from swarmpy.manifest.compose.merge import content_of, merge, remove_merge_tags
from swarmpy.manifest.compose.sources import NO_FILES, NO_FILES_REMEDY, Scope, Sources, is_file
from swarmpy.manifest.reader import Reader, as_text
from swarmpy.manifest.text_file import name_of, system_path
from swarmpy.manifest.tree import MappingNode, Value, child, variables_in

SECTIONS = ("services", "networks", "volumes", "configs", "secrets", "jobs")
"""The top-level keys that are taken from an included file."""
INCLUDE_DEPTH_MAX = 64


def read_project(
    paths: Sequence[Path], scope: Scope, sources: Sources, including: tuple[Path, ...] = ()
) -> Value:
    """Return the merged tree of `paths`. `including` is the chain of files that include them.

    Each YAML document of a file counts as one more override file.
    """
    tree: Value | None = None
    for path in paths:
        for document in sources.load(path, scope):
            layer = document
            if isinstance(layer, MappingNode):
                own = path if sources.is_text_only else path.resolve()
                layer = _resolve_includes(layer, scope, sources, (*including, own))
                layer = resolve_extends(layer, scope, sources)
            tree = remove_merge_tags(layer if tree is None else merge(tree, layer))
    assert tree is not None, "there is at least one path"
    return tree


def _resolve_includes(
    tree: MappingNode, scope: Scope, sources: Sources, including: tuple[Path, ...]
) -> MappingNode:
    """Merge the tree into what it includes. Among included files, the earlier one wins."""
    if "include" not in tree.entries:
        return tree
    own = {key: entry for key, entry in tree.entries.items() if key != "include"}
    result: Value = MappingNode(tree.place, own)
    for path, item in Reader(tree, "", sources.problems).items("include"):
        included = _read_include(item, path, scope, sources, including)
        if isinstance(included, MappingNode):
            sections = {key: entry for key, entry in included.entries.items() if key in SECTIONS}
            _warn_about_overlap(result, included, sources)
            result = merge(MappingNode(included.place, sections), result)
    assert isinstance(result, MappingNode), "two mappings merge into a mapping"
    return result


def _read_include(
    item: Value, path: str, scope: Scope, sources: Sources, including: tuple[Path, ...]
) -> Value | None:
    """Return the project that one `include` item names. It has its own variables and directory."""
    problems, project_directory = sources.problems, ""
    if sources.is_text_only:
        problems.add(item.place, path, NO_FILES, remedy=NO_FILES_REMEDY)
        return None
    env_names: list[str] = []
    if isinstance(item, MappingNode):
        section = Reader(item, path, problems)
        names, env_names = section.string_or_list("path"), section.string_or_list("env_file")
        project_directory = section.text("project_directory")
        section.done()
    else:
        name = as_text(item, path, problems)
        names = [name] if name else []
    paths = [scope.directory / system_path(name) for name in names]
    env_files = [scope.directory / system_path(name) for name in env_names]
    for file in (*paths, *env_files):
        if not is_file(file):
            problems.add(item.place, path, f"{name_of(file)}: No such file")
            return None
        if file.resolve() in including:
            chain = " -> ".join(link.name for link in (*including, file))
            problems.add(item.place, path, f"circular include: {chain}", remedy="remove one")
            return None
    if len(including) > INCLUDE_DEPTH_MAX:
        problems.add(
            item.place, path, f"includes are nested deeper than {INCLUDE_DEPTH_MAX} levels"
        )
        return None
    if not paths:
        return None
    directory = paths[0].parent
    if project_directory:
        directory = scope.directory / system_path(project_directory)
    included = _included_scope(item, paths, env_files, directory, scope, sources)
    return read_project(paths, included, sources, including)


def _included_scope(
    item: Value,
    paths: Sequence[Path],
    env_files: Sequence[Path],
    directory: Path,
    scope: Scope,
    sources: Sources,
) -> Scope:
    """Record the files of an `include` item as local inputs, and read its variables."""
    place = item.place.depending_on(variables_in(child(item, "path")))
    for file in paths:
        sources.local_uses.add_file(file, place, Purpose.COMPOSE_FILE)
    place = place.depending_on(variables_in(child(item, "project_directory")))
    env_place = item.place.depending_on(variables_in(child(item, "env_file")))
    for file in env_files:
        sources.local_uses.add_file(file, env_place, Purpose.INTERPOLATION)
    if env_files:
        variables = sources.with_env_files(env_files, scope.variables)
    else:
        sources.local_uses.add_file(directory / ".env", place, Purpose.INTERPOLATION)
        variables = sources.with_default_env_file(directory, scope.variables)
    return Scope(directory, variables, variables_in(item))


def _warn_about_overlap(tree: Value, included: MappingNode, sources: Sources) -> None:
    """Warn about each name that both trees define differently: it may be an accident."""
    for key in SECTIONS:
        own, added = child(tree, key), child(included, key)
        if not isinstance(own, MappingNode) or not isinstance(added, MappingNode):
            continue
        for name, other in added.entries.items():
            entry = own.entries.get(name)
            if entry and content_of(entry.value) != content_of(other.value):
                what = f"is merged with the included definition at {other.key_position}"
                sources.problems.warn(entry.key_position, f"{key}.{name}", what, DEFINED_TWICE)
