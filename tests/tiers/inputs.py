"""Finds the files of the checkout on which a test depends.

Every test depends on every file, except on those that match `SEPARABLE`. It depends on one of
those if it imports or names it, directly or through other such files. Names are found in the text,
so they include the programs that a test writes or starts.
"""

import fnmatch
import functools
import hashlib
import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

SEPARABLE = ("tests/*", "bench/*", "docs/*", ".github/*", "*.md")
SHARED = (
    "tests/tiers/runner.py",
    "tests/tiers/stage.py",
    "tests/*requirements.txt",
    "tests/oidc_provider/package*.json",
)
"""Every test depends on these too, because they decide how it runs and what is installed."""
UNUSED = (".git", "durations.json")
"""No result depends on these. The table of durations only orders the tests."""
READ_EVERYTHING = ("tests/tidy/test_", "tests/tiers/test_")
ALL_TESTS = "tests/*"
"""A test that names this whole folder reads or copies it, and not what the other tests read."""

_IMPORT = re.compile(r"(?:from|import) ((?:tests|bench)\b[\w.]*)(?: import (\([^)]*\)|.*))?")
_PROGRAM = re.compile(r"(?<!from )(?<!import )\b(?:tests|bench)(?:\.\w+)+")
_SCRIPT = re.compile(r'(?:scripts|SCRIPTS)(?: / "|/)([\w-]+)"')
_PATH = re.compile(r'(?:(?<!"")"|\}/)((?:tests|bench|docs|\.github)(?:/[\w./-]*|(?=")))')
_PAGE = re.compile(r'(?:"|\}/)([\w./*-]+\.md)"')
_OWN_FOLDER = re.compile(r"\(__file__\)(?:\.resolve\(\))?(?:\.parents\[(\d)\]|((?:\.parent\b)+))?")


@dataclass(frozen=True)
class References:
    """What the text of a program refers to."""

    programs: frozenset[str] = frozenset()
    """The modules, conftests and scripts that it loads, if they exist."""
    patterns: frozenset[str] = frozenset()
    """For the files that it names."""
    beside: frozenset[str] = frozenset()
    """Patterns for the folders that it finds through `__file__`."""


class Checkout:
    """The files that .gitignore does not name, as they were when this object was created."""

    def __init__(self, root: Path) -> None:
        self._contents: dict[str, bytes] = {}
        self._digests: dict[str, str] = {}
        for name in _walk(root):
            path = root / name
            try:
                content, mode = path.read_bytes(), path.stat().st_mode
            except OSError:  # a dangling link, or an editor's file that is already gone
                continue
            self._contents[name] = content
            self._digests[name] = f"{name} {mode:o} {hashlib.sha256(content).hexdigest()}"
        self._matches: dict[str, list[str]] = {}
        self._edges: dict[str, set[str]] = {}
        shared = (self._digests.keys() - self._matching(SEPARABLE)) | self._matching(SHARED)
        self._shared_digest = self._digest(shared)

    def fingerprint(self, patterns: Sequence[str]) -> str:
        """Return a hash of these `inputs`, and of the files on which every test depends."""
        return self._shared_digest + self._digest(self.inputs(patterns))

    def inputs(self, patterns: Sequence[str]) -> set[str]:
        """Return the matching files. For a file's exact name, add all that it uses when it runs."""
        programs = self._contents.keys() & patterns
        if any(name.startswith(READ_EVERYTHING) for name in programs):
            return set(self._contents)
        found = _closure(programs, self._used_by)
        if any(ALL_TESTS in one.patterns | one.beside for one in map(self._references, found)):
            found |= self._matching([ALL_TESTS])
        return found | self._matching(patterns)

    def with_markers(self, files: Iterable[str], markers: Iterable[str]) -> tuple[str, ...]:
        """Return the test files in which a test may have one of these markers."""
        mention = re.compile(rf"mark\.(?:{'|'.join(markers)})\b".encode())
        modules = self._matching(["tests/*.py"])
        marking = {name for name in modules if mention.search(self._contents[name])}
        return tuple(file for file in files if _closure({file}, self._loaded_by) & marking)

    def _loaded_by(self, name: str) -> set[str]:
        return self._contents.keys() & self._references(name).programs

    def _used_by(self, name: str) -> set[str]:
        if name not in self._edges:
            references = self._references(name)
            used = self._loaded_by(name)
            used |= self._matching(references.patterns - {ALL_TESTS})
            used.update(filter(_is_data, self._matching(references.beside - {ALL_TESTS})))
            self._edges[name] = used
        return self._edges[name]

    def _references(self, name: str) -> References:
        return _find_references(name, self._contents[name])

    def _matching(self, patterns: Iterable[str]) -> set[str]:
        found: set[str] = set()
        for pattern in patterns:
            if pattern in self._contents:
                found.add(pattern)
                continue
            if pattern not in self._matches:
                self._matches[pattern] = fnmatch.filter(self._contents, pattern)
            found.update(self._matches[pattern])
        return found

    def _digest(self, names: Iterable[str]) -> str:
        lines = "\n".join(self._digests[name] for name in sorted(names))
        return hashlib.sha256(os.fsencode(lines)).hexdigest()


def _closure(files: set[str], neighbors: Callable[[str], set[str]]) -> set[str]:
    found, pending = set(files), list(files)
    while pending:
        added = neighbors(pending.pop()) - found
        found |= added
        pending += added
    return found


def _walk(root: Path) -> Iterator[str]:
    """Yield the names of the files. A rule of .gitignore counts only if it has no directory."""
    rules = [line.rstrip("/") for line in (root / ".gitignore").read_text().splitlines()]
    ignored = re.compile("|".join(map(fnmatch.translate, (*rules, *UNUSED))))
    for directory, folders, files in root.walk():
        folders[:] = [name for name in folders if not ignored.match(name)]
        prefix = "".join(f"{part}/" for part in directory.relative_to(root).parts)
        yield from (prefix + name for name in files if not ignored.match(name))


def _is_data(name: str) -> bool:
    file = name.rpartition("/")[2]
    return file != "README.md" and not fnmatch.fnmatch(file, "test_*.py")


@functools.cache
def _find_references(name: str, content: bytes) -> References:
    is_module = name.startswith(("tests/", "bench/")) and name.endswith(".py")
    if not is_module and not name.startswith("scripts/"):
        return References()
    text = content.decode(errors="replace").replace('" / "', "/")
    parents = PurePosixPath(name).parents

    files = {str(one / file) for one in parents for file in ("__init__.py", "conftest.py")}
    modules = {f"{program}.__main__" for program in _PROGRAM.findall(text)}
    for package, members in _IMPORT.findall(text):
        modules.add(package)
        modules.update(f"{package}.{member}" for member in re.findall(r"\w+", members))
    for module in modules:
        path = ""
        for part in module.split("."):
            files |= {f"{path}{part}.py", f"{path}{part}/__init__.py"}
            path += f"{part}/"
    files.update(f"scripts/{script}" for script in _SCRIPT.findall(text))

    patterns = set(_PAGE.findall(text))
    for path in _PATH.findall(text):
        if path.startswith("docs"):
            patterns.add("docs/*")  # tests follow the links between the manual's pages
        elif path.rstrip("/") == "tests":
            patterns.add(ALL_TESTS)
        else:
            patterns.add(f"{path}*")

    folders = set()
    for index, chain in _OWN_FOLDER.findall(text):
        level = int(index) if index else max(chain.count(".parent") - 1, 0)
        if level < len(parents) - 1:  # paths from the checkout's root are in `patterns`
            folders.add(f"{parents[level]}/*")
    return References(frozenset(files), frozenset(patterns), frozenset(folders))
