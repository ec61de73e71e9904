"""Merging and comparing findings."""

import pytest

from swarmpy.core.findings.catalogue.binds import PROJECT_FILE_READ_ONLY
from swarmpy.core.findings.catalogue.protection import LESS_PROTECTION
from swarmpy.core.findings.catalogue.traffic import TARGET_PORT_CHANGED
from swarmpy.core.findings.finding import identities, merged
from swarmpy.pb.findings_pb2 import Finding


def test_equal_findings_are_one_entry_after_the_risks():
    risk = LESS_PROTECTION("data", backup="none", losses_text="no backups")
    found = merged([*map(PROJECT_FILE_READ_ONLY, "aba"), risk, risk])
    assert found == [risk, PROJECT_FILE_READ_ONLY("a", "b")]


def test_findings_with_other_facts_stay_apart():
    found = [TARGET_PORT_CHANGED("a", port=80), TARGET_PORT_CHANGED("b", port=81)]
    assert merged(found) == found


@pytest.mark.parametrize("code", ["TargetPortChanged", "NotYetKnown"])
@pytest.mark.parametrize("facts", [{}, {"port": "80"}, {"self": "1", "ports": "80"}])
def test_findings_of_another_version_keep_their_sentences(code, facts):
    found = [Finding(code=code, objects=[x], facts=facts, message=f"about {x}") for x in "ab"]
    assert merged(found) == found


def test_wording_is_no_part_of_the_identity():
    first, later, other = (
        identities([LESS_PROTECTION("data", keep=keep, losses_text=f"deletes {count}")])
        for keep, count in (("last=2", 5), ("last=2", 6), ("last=1", 6))
    )
    assert first == later != other
