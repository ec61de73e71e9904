"""Resolves `extends`: a service is merged into another service of the same or another file.

Source: https://github.com/compose-spec/compose-spec/blob/main/05-services.md#extends
"""

import os
from dataclasses import dataclass, replace
from functools import reduce
from pathlib import Path

from swarmpy.manifest.compose.local_inputs.uses import Purpose
from swarmpy.manifest.compose.merge import merge, remove_merge_tags
from swarmpy.manifest.compose.sources import NO_FILES, NO_FILES_REMEDY, Scope, Sources, is_file
from swarmpy.manifest.reader import Reader, is_null_node
from swarmpy.manifest.text_file import name_of, system_path
from swarmpy.manifest.tree import MappingNode, Scalar, Value, child, chosen_by, variables_in

KEY = "extends"
SECTIONS = ("services", "jobs")


def resolve_extends(tree: MappingNode, scope: Scope, sources: Sources) -> MappingNode:
    """Return the tree with every service and job merged into the one that it extends."""
    entries = dict(tree.entries)
    for section in SECTIONS:
        services = child(tree, section)
        if not isinstance(services, MappingNode):
            continue
        resolver, file = _Resolver(section, sources), _File(services, scope)
        resolved = {
            name: replace(entry, value=resolver.resolve(file, name))
            if child(entry.value, KEY)
            else entry
            for name, entry in services.entries.items()
        }
        entries[section] = replace(entries[section], value=MappingNode(services.place, resolved))
    return MappingNode(tree.place, entries)


@dataclass(frozen=True, slots=True, eq=False)
class _File:
    services: MappingNode
    scope: Scope


class _Resolver:
    """Resolves the services, or the jobs, of one file. Each one is resolved only once."""

    def __init__(self, section: str, sources: Sources) -> None:
        self._section = section
        self._sources = sources
        self._files: dict[Path, _File] = {}
        self._resolved: dict[tuple[_File, str], Value] = {}

    def resolve(self, file: _File, name: str) -> Value:
        """Return a service with everything that it inherits."""
        chain: dict[tuple[_File, str], Value] = {}
        link: tuple[_File, str] | None = (file, name)
        choosing: frozenset[str] = frozenset()
        while link is not None and link not in self._resolved:
            service = chain[link] = link[0].services.entries[link[1]].value
            path = f"{self._section}.{link[1]}.{KEY}"
            reference = child(service, KEY)
            choosing |= variables_in(reference)
            if reference is None or is_null_node(reference):
                link = None
            elif (link := self._find_base(reference, link[0], path, choosing)) and link in chain:
                names = " -> ".join(name for _, name in (*chain, link))
                what = f"circular reference: {names}"
                self._sources.problems.add(reference.place, path, what, remedy="remove one of them")
                link = None
        base = self._resolved[link] if link else None
        for link, service in reversed(chain.items()):
            own = _without_extends(service)
            if base is not None:
                self._sources.charge(own.place, base)
                base = chosen_by(variables_in(child(service, KEY)), base)
                own = merge(remove_merge_tags(base), own)
            base = self._resolved[link] = own
        return self._resolved[file, name]

    def _find_base(
        self, reference: Value, file: _File, path: str, choosing: frozenset[str]
    ) -> tuple[_File, str] | None:
        """Return the service that an `extends` value names, or record why there is none.

        `choosing` are the traced variables that have led to this value.
        """
        problems = self._sources.problems
        if isinstance(reference, Scalar):
            name, file_name = reference.text, ""
        else:
            section = Reader(reference, path, problems)
            name, file_name = section.text("service"), section.text("file")
            section.done()
        if file_name and self._sources.is_text_only:
            problems.add(reference.place, path, NO_FILES, remedy=NO_FILES_REMEDY)
            return None
        if file_name:
            other = Path(os.path.normpath(file.scope.directory / system_path(file_name)))
            if not is_file(other):
                problems.add(reference.place, path, f"{name_of(other)}: No such file")
                return None
            place = reference.place.depending_on(choosing)
            self._sources.local_uses.add_file(other, place, Purpose.COMPOSE_FILE)
            file = self._load(other, Scope(other.parent, file.scope.variables))
        if name not in file.services.entries:
            what = f"{name!r} is not defined in {file.services.place.file}"
            problems.add(reference.place, path, what)
            return None
        return file, name

    def _load(self, path: Path, scope: Scope) -> _File:
        if path not in self._files:
            tree = reduce(merge, self._sources.load(path, scope))
            services = child(tree, self._section)
            if not isinstance(services, MappingNode):
                services = MappingNode(tree.place, {})
            self._files[path] = _File(services, scope)
        return self._files[path]


def _without_extends(service: Value) -> Value:
    if not isinstance(service, MappingNode):
        return service
    return MappingNode(service.place, {key: e for key, e in service.entries.items() if key != KEY})
