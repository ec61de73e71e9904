"""Applies a stack's stored variables to `env_file: .env`, and finds those that nothing uses."""

from collections import UserDict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.core.findings.catalogue.manifest import UNUSED_VARIABLE
from swarmpy.core.findings.catalogue.origin import (
    LOCAL_VALUE_IGNORED,
    VARIABLE_NOT_STORED,
    VARIABLE_OVERRIDDEN,
)
from swarmpy.manifest.interpolate import referenced_names
from swarmpy.manifest.reader import EXTENSION
from swarmpy.manifest.tree import MappingNode, Scalar, Value, child, child_text
from swarmpy.pb.findings_pb2 import Finding


class RecordedLookups(UserDict[str, str]):
    """Records the names that it was asked for. As the first layer, it sees every lookup."""

    def __init__(self, values: Mapping[str, str]) -> None:
        super().__init__(values)
        self.names: set[str] = set()

    def __contains__(self, name: object) -> bool:
        self.names.add(str(name))
        return name in self.data


@dataclass(frozen=True, slots=True)
class StoredVariables:
    """The stored variables during the loading of one project."""

    names: Collection[str] = ()
    supplied: Mapping[str, str] = field(default_factory=dict)
    """What takes precedence over `.env`: the caller's variables, then the readable stored ones."""
    env_file: Path = Path(".env")
    """The project's `.env`, which need not exist."""
    not_overridden: set[str] = field(default_factory=set)
    """The names for which `overrides` had no value."""

    def overrides(self, names: Collection[str]) -> dict[str, str]:
        """Return the values for those of these keys of `.env` that are stored."""
        stored = (name for name in names if name in self.names)
        values = {name: self.supplied[name] for name in stored if name in self.supplied}
        self.not_overridden.update(name for name in names if name not in values)
        return values


def readable(stored: Mapping[str, str | None]) -> dict[str, str]:
    return {name: value for name, value in stored.items() if value is not None}


def unused_variables(stack: str, stored: Collection[str], used: Collection[str]) -> list[Finding]:
    return [UNUSED_VARIABLE(name, stack=stack) for name in sorted(stored) if name not in used]


def local_variables(
    stack: str, stored: Mapping[str, str], shell: RecordedLookups, from_dotenv: Collection[str]
) -> list[Finding]:
    """Report the values that come from this machine, although the stack stores its variables."""
    findings = []
    used = shell.names.intersection(stored, shell.data)
    if overridden := sorted(name for name in used if shell[name] != stored[name]):
        findings.append(VARIABLE_OVERRIDDEN(*overridden, stack=stack))
    if stored and from_dotenv:
        findings.append(VARIABLE_NOT_STORED(*sorted(from_dotenv), stack=stack))
    return findings


def ignored_values(
    stack: str, stored: Mapping[str, str], shell: Collection[str], own: Mapping[str, str]
) -> list[Finding]:
    """Report the values of `.env` that lose against a different stored value.

    `own` has the variables of the shell and of `.env`.
    """
    in_both = set(own).intersection(stored).difference(shell)
    ignored = sorted(name for name in in_both if own[name] != stored[name])
    return [LOCAL_VALUE_IGNORED(*ignored, stack=stack)] if ignored else []


def secret_variables(written: Value, interpolated: Value) -> Iterator[str]:
    """Yield the variables from which the secrets of a Compose document get their content."""
    for source in _secret_sources(interpolated):
        if name := child_text(source, "environment"):
            yield name
    for source in _secret_sources(written):
        content = source.text if isinstance(source, Scalar) else child_text(source, "content")
        yield from referenced_names(content)


def _secret_sources(document: Value) -> Iterator[Value]:
    """Yield each secret, and each entry of its `x-swarmpy.keys`."""
    for secret in _values(child(document, "secrets")):
        yield secret
        if extension := child(secret, EXTENSION):
            yield from _values(child(extension, "keys"))


def _values(node: Value | None) -> list[Value]:
    return [entry.value for entry in node.entries.values()] if isinstance(node, MappingNode) else []
