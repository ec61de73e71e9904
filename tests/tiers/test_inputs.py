"""An edit voids the pass of each test that it could affect, and of few others."""

import pytest

from tests.tiers.inputs import Checkout

TEST = "tests/a/test_it.py"
FILES = {
    ".gitignore": "build/\n*.pyc\n",
    "tests/b/helper.py": "from tests.c import indirect",
    "tests/b/reader.py": 'DATA = Path(__file__).with_name("data.json")',
    "scripts/sim": "python -m tests.c",
}
SEPARATE = (
    *("CHANGELOG.md", "docs/guide.md", "bench/load.py", ".github/workflows/test.yml"),
    *("swarmpy/raft/README.md", "tests/a/test_other.py", "tests/b/helper.py"),
    *("tests/b/conftest.py", "tests/b/data.json", "tests/tiers/table.py"),
)


@pytest.fixture
def is_voided(tmp_path):
    def write(name, text):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    def check(source, edited, test=TEST):
        for name, text in {edited: "", **FILES, test: source}.items():
            write(name, text)
        before = Checkout(tmp_path).fingerprint([test])
        write(edited, (tmp_path / edited).read_text() + "\n")
        return Checkout(tmp_path).fingerprint([test]) != before

    return check


@pytest.mark.parametrize(
    "edited",
    [
        *(TEST, "tests/conftest.py", "tests/a/conftest.py", "tests/a/__init__.py"),
        *("swarmpy/any.py", "scripts/any", "pyproject.toml", "unknown/file"),
        *("tests/tiers/stage.py", "tests/release/requirements.txt"),
    ],
)
def test_every_test_depends_on(is_voided, edited):
    assert is_voided("", edited)


@pytest.mark.parametrize(
    "edited", [*SEPARATE, "build/log", "swarmpy/any.pyc", "tests/tiers/durations.json"]
)
def test_a_test_does_not_depend_on_what_it_does_not_use(is_voided, edited):
    source = '"""See docs/guide.md and tests/b."""\nROOT = Path(__file__).parents[2]'
    assert not is_voided(source, edited)


@pytest.mark.parametrize(
    ("source", "edited"),
    [
        ("import tests.b.helper", "tests/b/helper.py"),
        ("from tests.b.helper import name", "tests/b/__init__.py"),
        ("from tests.b import (\n    other,\n    helper as alias,\n)", "tests/c/indirect.py"),
        ("def test():\n    from bench.load import run", "bench/load.py"),
        ('run("python", "-m", "tests.b.helper")', "tests/c/indirect.py"),
        ('run(ROOT / "tests/b/helper.py")', "tests/c/indirect.py"),
        ('run(SCRIPTS / "sim")', "tests/c/__main__.py"),
        ("from tests.b.reader import DATA", "tests/b/data.json"),
        ('Path(__file__).parent / "cases"', "tests/a/cases/deep/one.yaml"),
        ('Path(__file__).parents[1] / "b"', "tests/b/data.json"),
        ('Path(__file__).resolve().parent.parent / "b"', "tests/b/data.json"),
        ('ROOT / "tests" / "b" / name', "tests/b/data.json"),
        ('copytree(ROOT / "tests", copy)', "tests/b/test_other.py"),
        ('ROOT / "docs/index.md"', "docs/linked.md"),
        ('f"{ROOT}/docs/{name}"', "docs/guide.md"),
        ('ROOT / "CHANGELOG.md"', "CHANGELOG.md"),
        ('ROOT.glob("*.md")', "CHANGELOG.md"),
    ],
)
def test_a_test_depends_on_what_it_imports_or_names(is_voided, source, edited):
    assert is_voided(source, edited)


@pytest.mark.parametrize("edited", SEPARATE)
def test_the_tests_of_conventions_depend_on_everything(is_voided, edited):
    assert is_voided("", edited, test="tests/tidy/test_it.py")


def test_a_new_file_or_mode_is_a_change(tmp_path):
    (tmp_path / ".gitignore").touch()
    before = Checkout(tmp_path).fingerprint([])
    (tmp_path / "new").touch()
    added = Checkout(tmp_path).fingerprint([])
    (tmp_path / "new").chmod(0o755)
    assert len({before, added, Checkout(tmp_path).fingerprint([])}) == 3


def test_a_marker_can_come_from_a_helper_or_a_conftest(tmp_path):
    marker = "pytest.mark" + ".hosts"  # in two parts, so that this file does not count as marked
    files = {
        "a/test_own.py": marker,
        "a/test_imported.py": "from tests.a.helper import CASES",
        "b/test_below.py": "",
        "a/test_plain.py": "",
        "a/helper.py": marker,
        "b/conftest.py": marker,
    }
    (tmp_path / ".gitignore").touch()
    for name, text in files.items():
        (tmp_path / "tests" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "tests" / name).write_text(text)
    tests = tuple(f"tests/{name}" for name in files if "test_" in name)
    assert Checkout(tmp_path).with_markers(tests, ["engine", "hosts"]) == tests[:3]
