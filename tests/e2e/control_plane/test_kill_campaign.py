"""Acknowledged writes survive, exactly once, while manager processes are killed and frozen."""

from pathlib import Path

import pytest

from tests.e2e.campaign import Campaign


@pytest.mark.timeout(180)
@pytest.mark.parametrize("managers", [3, 5])
async def test_acknowledged_writes_are_on_every_manager_exactly_once(
    tmp_path: Path, managers: int
) -> None:
    verdict = await Campaign(tmp_path, managers, seed=20).run(faults=20)
    assert verdict.passed, verdict
    assert verdict.acknowledged > 500
