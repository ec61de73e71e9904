"""The catalogue of codes agrees with the manual and with the checks of `status`."""

import re
from pathlib import Path

from swarmpy.core.findings.catalogue.status import REASONS
from swarmpy.core.findings.reference import reference

ROOT = Path(__file__).parents[2]


def test_the_page_of_codes_is_current():
    assert (ROOT / "docs/reference/codes.md").read_text() == reference(), (
        "run python -m swarmpy.core.findings.reference > docs/reference/codes.md"
    )


def test_the_reasons_of_problems_are_in_the_catalogue():
    source = "".join(path.read_text() for path in (ROOT / "swarmpy").rglob("*.py"))
    used = set(re.findall(r'Problem\([^"()]*"([A-Z][a-z]+[A-Z]\w+)"', source))
    assert "NodeDown" in used
    used |= {one.stage_of for one in REASONS.values() if one.stage_of}
    assert used - REASONS.keys() == set()
