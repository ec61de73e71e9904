"""Every manifest in `cases` decodes to its recorded output."""

from pathlib import Path

import pytest

from tests.kubernetes.decode.recorded import CASES, outcome


@pytest.mark.parametrize("case", CASES, ids=lambda path: path.stem)
def test_a_manifest_matches_its_recorded_output(case: Path) -> None:
    assert outcome(case) == case.with_suffix(".txt").read_text()
