"""Reads the files of a Compose project, each with its own variables and base directory."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.findings.catalogue.manifest import INVALID_ENV_FILE
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.checkout import is_refused
from swarmpy.manifest.compose.local_inputs.uses import LocalUses
from swarmpy.manifest.compose.stored_variables import secret_variables
from swarmpy.manifest.dotenv import layered, load_dotenv
from swarmpy.manifest.interpolate import interpolate
from swarmpy.manifest.limits import INPUT_MAX_BYTES, ExpansionBudget
from swarmpy.manifest.problems import Problems, printable
from swarmpy.manifest.reader import is_null_node
from swarmpy.manifest.sops import hides_names, read_env_text
from swarmpy.manifest.text_file import name_of, read_text
from swarmpy.manifest.tree import MappingNode, SourcePosition, TreeSizes, Value, chosen_by
from swarmpy.manifest.yaml_tree import read_documents

LOADS_MAX = 1000
"""Files loaded for one project. A file counts once for each `include` that names it."""

NO_FILES = "files on the server cannot be used here"
NO_FILES_REMEDY = "write the values in this file, or use swarmpy stack deploy"


@dataclass(frozen=True, slots=True)
class Scope:
    """The base directory for a file's relative paths, and the variables it can use."""

    directory: Path
    variables: Mapping[str, str]
    chosen_by: frozenset[str] = frozenset()
    """The traced variables that have decided that the file is included."""


class Sources:
    """Parses each file once, and enforces the limits that apply to the whole project."""

    def __init__(self, problems: Problems, only_text: str | None = None) -> None:
        """With `only_text`, the project is that text alone, and no file is opened."""
        self.problems = problems
        self._only_text = only_text
        self.budget = ExpansionBudget()
        self.texts: dict[str, str] = {}
        """File name -> its text, in the order of reading."""
        self.scopes: dict[str, Scope] = {}
        self.paths: set[Path] = set()
        """The Compose files and env files that were read."""
        self.env_texts: dict[Path, str] = {}
        """The env files that were read. A pipe can be read only once."""
        self.secret_variables: set[str] = set()
        """The variables from which secrets get their content."""
        self.local_uses = LocalUses()
        self._parsed: dict[str, list[Value]] = {}
        self._sizes = TreeSizes()
        self._input_size = 0
        self._loads = 0

    @property
    def is_text_only(self) -> bool:
        return self._only_text is not None

    def parse(self, path: Path) -> list[Value]:
        """Return the non-empty YAML documents of a file, or one empty mapping if it has none.

        Raises:
            InvalidManifest: the file cannot be read or parsed, or a limit is exceeded.
        """
        name = name_of(path)
        if name not in self._parsed:
            assert not (self.is_text_only and self._parsed), "callers refuse further files"
            text = read_text(path) if self._only_text is None else self._only_text
            self.texts[name] = text
            self._input_size += len(text)
            if self._input_size > INPUT_MAX_BYTES:
                what = f"the project's files together are larger than {INPUT_MAX_BYTES >> 20} MiB"
                raise InvalidManifest(f"{name}: {what}", remedy="split the stack")
            documents = read_documents(text, name, lenient=self.problems)
            filled = [document for document in documents if not is_null_node(document)]
            self._parsed[name] = filled or [MappingNode(SourcePosition(name, 1, 1), {})]
        return self._parsed[name]

    def load(self, path: Path, scope: Scope) -> list[Value]:
        """Return the documents of a file with variables substituted. Raises as `parse`."""
        name = name_of(path)
        self._loads += 1
        self.paths.add(path)
        if self._loads > LOADS_MAX:
            what = f"{name}: more than {LOADS_MAX} files are included or extended"
            raise InvalidManifest(what, remedy="split the stack")
        self.scopes[name] = scope
        substitutions = ExpansionBudget()
        documents = []
        for document in self.parse(path):
            tree = interpolate(document, scope.variables, self.problems, "", substitutions)
            self.charge(tree.place, tree)
            self.secret_variables.update(secret_variables(document, tree))
            documents.append(chosen_by(scope.chosen_by, tree))
        return documents

    def charge(self, place: SourcePosition, value: Value) -> None:
        """Count one more use of a tree against the project's budget."""
        self.budget.charge(place, *self._sizes.measure(value))

    def with_env_files(
        self,
        paths: Sequence[Path],
        outer: Mapping[str, str],
        defaults: Mapping[str, str] | None = None,
    ) -> Mapping[str, str]:
        """Return `outer`, with env files and then `defaults` as fallbacks. Later files win."""
        values = dict(defaults or {})
        for path in paths:
            self.paths.add(path)
            if path not in self.env_texts:
                self.env_texts[path] = read_env_text(path)
            text = self.env_texts[path]
            load_dotenv(
                text, name_of(path), values, outer, problems=self.problems, budget=self.budget
            )
        return layered(outer, values)

    def with_default_env_file(self, directory: Path, outer: Mapping[str, str]) -> Mapping[str, str]:
        """Return `outer`, with the directory's `.env` as a fallback if it has one.

        The file may belong to another tool, so an invalid one is an error only if it is needed.
        """
        path = directory / ".env"
        if not is_file(path):
            return outer
        spent = self.budget.values, self.budget.characters
        try:
            return self.with_env_files([path], outer)
        except InvalidManifest as error:
            self.budget.values, self.budget.characters = spent
            self.problems.findings.append(INVALID_ENV_FILE(".env", detail=printable(error.message)))
            return layered(outer, _InvalidEnvFile(path, error))


def is_file(path: Path) -> bool:
    """Like `Path.is_file`, but False for every error, such as a name that is too long.

    A path that a checkout refuses counts as a file, so that reading it gives the reason.
    """
    return is_refused(path) or os.path.isfile(path)  # noqa: PTH113


class _InvalidEnvFile(Mapping[str, str]):
    """An empty mapping that raises the file's error when a name that it may define is looked up."""

    def __init__(self, path: Path, error: InvalidManifest) -> None:
        self._error = error
        try:
            self._text: str | None = read_text(path, strict=False)
        except InvalidManifest:
            self._text = None
        if self._text and hides_names(self._text):
            self._text = None

    def __getitem__(self, name: str) -> str:
        if self._text is None:
            may_define = not name.startswith("COMPOSE_")  # these are looked up for every project
        else:
            may_define = bool(re.search(rf"{re.escape(name)}\s*[=:]", self._text))
        raise self._error if may_define else KeyError(name)

    def __iter__(self) -> Iterator[str]:
        return iter(())

    def __len__(self) -> int:
        return 0
