"""Every case comes to what is written beside it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.kubernetes.decode.recorded import CASES, outcome


@pytest.mark.parametrize("case", CASES, ids=lambda path: path.stem)
def test_a_manifest_comes_to_what_is_recorded(case: Path) -> None:
    assert outcome(case) == case.with_suffix(".txt").read_text()
