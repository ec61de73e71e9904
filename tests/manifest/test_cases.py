"""Golden tests of the messages for invalid or suspicious manifests.

A case is a manifest and its expected output: `cases/compose/tab.yaml` and `cases/compose/tab.txt`.
READERS has the loader for each directory of `cases`. Files that cases refer to are in a
subdirectory, such as `cases/compose/files`.

    python -m tests.manifest.test_cases      records the outputs again; review the diff
"""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from swarmpy.errors import SwarmPyError
from swarmpy.manifest.load import load_stack

CASES = Path(__file__).parent / "cases"


def read_compose(path: Path) -> list[str]:
    return load_stack([path], name="shop", environment={}).warnings


READERS: dict[str, Callable[[Path], list[str]]] = {"compose": read_compose}


def messages(case: Path) -> str:
    """Return a manifest's errors or, if it has none, its warnings, without its directory."""
    here = Path.cwd()
    os.chdir(case.parent)
    try:
        warnings = READERS[case.parent.name](Path(case.name))
    except SwarmPyError as error:
        text = f"{error.message}\nhint: {error.remedy}\n" if error.remedy else f"{error.message}\n"
        return text.replace(f"{case.parent}/", "")
    finally:
        os.chdir(here)
    text = "".join(f"warning: {warning}\n" for warning in warnings) or "no messages\n"
    return text.replace(f"{case.parent}/", "")


def cases() -> list[Path]:
    found = sorted(CASES.glob("*/*.yaml"))
    assert found, f"no cases in {CASES}"
    return found


@pytest.mark.parametrize("case", cases(), ids=lambda case: f"{case.parent.name}-{case.stem}")
def test_messages_match_the_golden_file(case: Path) -> None:
    assert messages(case) == case.with_suffix(".txt").read_text()


def test_every_golden_file_has_a_case() -> None:
    assert {text.with_suffix(".yaml") for text in CASES.glob("*/*.txt")} == set(cases())


if __name__ == "__main__":
    for path in cases():
        path.with_suffix(".txt").write_text(messages(path))
