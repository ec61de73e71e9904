"""Every limit of the guarantees is documented and tested."""

import re
import tomllib
from pathlib import Path

from swarmpy.core.findings.catalogue import all_kinds
from swarmpy.core.findings.catalogue.status import REASONS
from tests.operator_sim.known_failures import KNOWN_FAILURES
from tests.tidy.test_tree import ROOT, anchors

BY_PROMISE = tomllib.loads(Path(__file__).with_name("guarantee_limits.toml").read_text())
LIMITS = [limit for limits in BY_PROMISE.values() for limit in limits]


def test_every_limit_has_a_code_or_a_page():
    codes = {*all_kinds(), *REASONS}
    for limit in LIMITS:
        assert limit.get("codes") or limit.get("page"), limit
        assert codes.issuperset(limit.get("codes", ())), limit
        if "page" in limit:
            page, _, anchor = limit["page"].partition("#")
            assert anchor in {"", *anchors(ROOT / "docs" / page)}, limit


def test_every_limit_has_a_test_and_every_known_failure_is_a_limit():
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    assert [limit for limit in LIMITS if not limit["tests"]] == []
    named = {name for limit in LIMITS for name in limit["tests"]}
    assert named - set(re.findall(r"def (test_\w+)\(", sources)) == set(KNOWN_FAILURES)
