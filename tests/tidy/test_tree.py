"""Project conventions that can be checked automatically."""

import ast
import functools
import graphlib
import re
import subprocess
from pathlib import Path

import grimp
import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = sorted(path.parent for path in (ROOT / "swarmpy").glob("*/__init__.py"))
SOURCES = sorted(
    path for path in (ROOT / "swarmpy").rglob("*.py") if path.parent != ROOT / "swarmpy" / "pb"
)
PAGES = [
    *ROOT.glob("*.md"),
    *(
        page
        for top in ("bench", "compose-examples", "docs", "proto", "swarmpy", "tests")
        for page in (ROOT / top).rglob("*.md")
    ),
]
DOCSTRING = re.compile(r'(#.*\n)*r?"""\s*[^\s"]')
OWN_IMPORT = re.compile(
    r"^ *(?:lazy )?(import swarmpy.*|from swarmpy\S* import (?:\([^)]*\)|.*))", re.MULTILINE
)
"""Parsing whole modules would take seconds."""
DOCS_PAGE = re.compile(r"(?<![/\w])docs/[\w/-]+\.md")
BANNED = re.compile(r"pickle\.\w|import pickle|yaml\.load\(|shell=True|(?<![.\w])eval\(|os\.system")


def named(path: Path) -> str:
    return str(path.relative_to(ROOT))


@functools.cache
def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub generates for the headings of a Markdown page."""
    headings = re.findall(r"^#+ (.*)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_every_package_has_a_readme() -> None:
    assert [named(path) for path in PACKAGES if not (path / "README.md").exists()] == ["swarmpy/pb"]


def test_every_module_has_a_docstring() -> None:
    assert [named(path) for path in SOURCES if not DOCSTRING.match(path.read_text())] == []


def test_no_module_deserializes_or_runs_untrusted_code() -> None:
    assert [named(path) for path in SOURCES if BANNED.search(path.read_text())] == []


def test_no_pattern_has_a_possessive_group() -> None:
    """Before Python 3.11.5, and so on Debian 12, it keeps a partial match. Use (?>(?:...)*)."""
    possessive = re.compile(r"(?<!\()\)[*+?]\+")
    assert [named(path) for path in SOURCES if possessive.search(path.read_text())] == []


def private_imports(source: str, package: str) -> list[str]:
    """Return the names with a leading underscore that a module imports from our other packages."""
    imported = []
    for node in ast.parse("\n".join(OWN_IMPORT.findall(source))).body:
        if isinstance(node, ast.Import):
            imported += (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            imported += (f"{node.module}.{alias.name}" for alias in node.names)
    foreign = (name for name in imported if re.match(rf"swarmpy\.(?!{package}\.)", name))
    return [name for name in foreign if re.search(r"\._(?!_)", name)]


def test_no_package_imports_a_private_name_of_another() -> None:
    sample = "import swarmpy.a._b, swarmpy.cli._c\nfrom swarmpy.d import _e, __f__, g_h"
    assert private_imports(sample, "cli") == ["swarmpy.a._b", "swarmpy.d._e"]
    found = [
        f"{named(path)}: {name}"
        for path in SOURCES
        for name in private_imports(path.read_text(), path.relative_to(ROOT).parts[1])
    ]
    assert found == []


def test_no_modules_import_each_other() -> None:
    """This includes imports inside functions and for type checking."""
    graph = grimp.build_graph("swarmpy", "tests", cache_dir=None)
    modules = [name for name in graph.modules if name.startswith(("swarmpy", "tests.support"))]
    imports = {name: graph.find_modules_directly_imported_by(name) - {name} for name in modules}
    assert len(list(graphlib.TopologicalSorter(imports).static_order())) > 1000


def test_links_in_the_docs_resolve() -> None:
    broken = []
    for page in PAGES:
        for path, anchor in re.findall(r"\]\(([^)#:\s]*)(?:#([^)]*))?\)", page.read_text()):
            target = page.parent / path if path else page
            if not target.exists() or (anchor and anchor not in anchors(target.resolve())):
                broken.append(f"{named(page)}: {path}#{anchor}")
    assert broken == []


def test_pages_that_the_source_mentions_exist() -> None:
    mentioned = {page for path in SOURCES for page in DOCS_PAGE.findall(path.read_text())}
    assert mentioned
    assert [page for page in mentioned if not (ROOT / page).exists()] == []


def test_scripts_are_executable_and_start_with_a_description() -> None:
    for script in sorted((ROOT / "scripts").iterdir()):
        if script.is_file():
            lines = script.read_text().splitlines()
            assert lines[0].startswith("#!"), script
            assert lines[1].startswith(("#", '"""')), script
            assert script.stat().st_mode & 0o111, script


def test_scripts_are_valid_shell() -> None:
    for script in sorted((ROOT / "scripts").iterdir()):
        if script.read_text().startswith("#!/usr/bin/env bash"):
            subprocess.run(["bash", "-n", str(script)], check=True)


def test_tests_named_in_the_readme_exist() -> None:
    tests = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    defined = set(re.findall(r"def (test_\w+)\(", tests))
    named = re.findall(r"`(test_\w+)`", (ROOT / "tests" / "README.md").read_text())
    assert len(named) > 40
    assert [name for name in named if name not in defined] == []


# A function, the fields that it replaces, and the modules that derive or write those fields.
RAW_FIELDS = {
    "phase": (
        r'HasField\("retirement"\)|\.(?<!forecast\.)(?<!diagnostics\.)stopped\b(?!")',
        "core/auth/audit.py",  # its `stopped` is a request's
        "core/model/service.py",
        "core/stack/forecast.py",  # its `stopped` are tasks
        "core/stack/retirement.py",
        "manager/deploy/deferred_removal.py",
        "manager/api/workloads/stop.py",
        "manager/deploy/rollback/removed_services.py",  # it writes a new retirement
    ),
    "rules_of": (
        r'HasField\("(pod|docker)"\)',
        "core/model/service.py",
        "kubernetes/encode/pods/pod.py",  # `Task.pod` is another field
    ),
    "data_kind": (
        r'HasField\("(host_path|anonymous)"\)|\.spec\.scope (==|!=|in|not) ',
        "core/model/volumes.py",
    ),
}


@pytest.mark.parametrize("function", RAW_FIELDS)
def test_raw_fields_are_read_through_one_function(function: str) -> None:
    pattern, *owners = RAW_FIELDS[function]
    readers = {named(path) for path in SOURCES if re.search(pattern, path.read_text())}
    assert readers - {"swarmpy/store/tables.py"} == {f"swarmpy/{path}" for path in owners}
