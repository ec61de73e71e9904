"""The fast checks of the manual's examples. tests/e2e/manual runs their commands."""

import pytest

from tests.e2e.manual import pages
from tests.tidy.test_tree import ROOT


def test_the_index_links_to_every_page():
    index = (ROOT / "docs/README.md").read_text()
    names = (str(page.relative_to(ROOT / "docs")) for page in (ROOT / "docs").rglob("*.md"))
    assert [name for name in names if f"]({name})" not in index] == ["README.md"]


@pytest.mark.parametrize("paths", [[ROOT / "README.md"], pages.getting_started()])
def test_the_shown_files_and_edits_fit_the_example(paths):
    files = {path.name: path.read_text() for path in ROOT.glob("compose-examples/shop/*.*")}
    for kind, text in pages.BLOCK.findall("".join(path.read_text() for path in paths)):
        name, _, content = text.removeprefix("# ").partition("\n")
        if kind == "yaml":
            assert files[name] == content
        elif kind == "diff":
            files[name] = pages.patched(files[name], content)


@pytest.mark.parametrize(
    ("shown", "output", "result"),
    [
        ("884f3e72  2m  0B\n", "df771823 8s 1.5MB\n", "884f3e72  2m  0B\n"),
        ("sha256:30319fa1c\n", "sha256:ab8d4ff95\n", "sha256:30319fa1c\n"),
        ("Orders: 1\n", "Orders: 2\n", "Orders: 2\n"),
        ("done\n", "warning: new\ndone\n", "warning: new\ndone\n"),
        ("...\ndone\n", "a\nb\ndone\n", "...\ndone\n"),
        ("...\ndone\nold\n", "a\ndone\nnew\n", "...\ndone\nnew\n"),
        ("...\ndone\n", "a\nfailed\n", "a\nfailed\n"),
    ],
)
def test_only_variable_values_and_omitted_lines_may_differ(shown, output, result):
    assert pages.rewritten(shown, output) == result
