"""Which findings a request accepts, and what lists and approvals of 0.7 mean now."""

import pytest
import yaml

from swarmpy.core.container.databases import is_database_image, postgres_major
from swarmpy.core.findings.approvals import Approval, unapproved
from swarmpy.core.findings.catalogue import accepted_codes, all_kinds, in_current_form
from swarmpy.core.findings.catalogue.images import TAG_MOVED
from swarmpy.core.findings.catalogue.storage import OUTSIDE_WRITER
from swarmpy.core.findings.consent import Consent
from swarmpy.core.findings.file_entries import entries_for, entry_fields, entry_text
from swarmpy.core.findings.finding import demoted, is_risk
from swarmpy.core.findings.policy import is_refused, unsilenced
from swarmpy.core.findings.risks import RISKS
from swarmpy.errors import InvalidInput
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_RISK, Finding

FACTS = {"container": "old", "node": "m1"}
WRITER = OUTSIDE_WRITER("shop_data", **FACTS)


def of_0_7(code):
    return Finding(code=code, severity=FINDING_SEVERITY_RISK, objects=["shop_data"], facts=FACTS)


def test_there_are_at_most_twenty_risks_and_each_can_occur():
    used = {one.code for one in all_kinds().values() if one.severity == FINDING_SEVERITY_RISK}
    assert used == RISKS.keys()
    assert len(RISKS) <= 20


def test_a_stored_approval_covers_its_own_cause_and_no_other():
    assert unapproved([WRITER], [Approval([of_0_7("OutsideWriter")], [])]) == []
    assert unapproved([WRITER], [Approval([of_0_7("ConcurrentWriters")], [])]) == [WRITER]


def test_a_stored_list_can_name_a_cause_but_silences_no_risk():
    warning = demoted(WRITER, unless=False)
    assert is_refused(warning, ["OutsideWriter"])
    assert not is_refused(warning, ["VolumeSplit"])
    moved = TAG_MOVED("shop_db", image="db")
    assert unsilenced([moved], ["TagMoved"]) == [moved]


def test_the_findings_of_an_old_leader_get_the_current_codes_and_severities():
    current = in_current_form(of_0_7("OutsideWriter"))
    assert (current.code, current.facts) == (WRITER.code, WRITER.facts)
    assert not is_risk(in_current_form(of_0_7("NetworkChanged")))


@pytest.mark.parametrize(
    ("accept", "passes"),
    [
        (["TagMoved"], True),
        (["TagMoved:shop_a", "TagMoved:b"], True),
        (["TagMoved:shop_a"], False),
        (["StartsEmpty:shop_a", "StartsEmpty:shop_b"], False),
    ],
)
def test_every_object_of_a_risk_must_be_accepted(accept, passes):
    finding = TAG_MOVED("shop_a", "shop_b", image="db")
    assert (Consent(accept, "shop").refused([finding]) == []) == passes


@pytest.mark.parametrize(
    ("value", "items"),
    [
        ("TagMoved, StartsEmpty", ["TagMoved", "StartsEmpty"]),
        ("TagMoved:db,StartsEmpty", ["TagMoved:db", "StartsEmpty"]),
        ("SourceAbsent:./My Files/a,b.conf", ["SourceAbsent:./My Files/a,b.conf"]),
        ("SourceAbsent:./My Files", ["SourceAbsent:./My Files"]),
    ],
)
def test_a_value_of_accept_can_be_a_list_or_have_a_path(value, items):
    assert accepted_codes([value]) == items


@pytest.mark.parametrize("value", ["TagMoved:", "tagmoved", "OutsideWriter:data"])
def test_an_invalid_value_is_an_error(value):
    with pytest.raises(InvalidInput, match="invalid --accept"):
        accepted_codes([value])


@pytest.mark.parametrize("text", ["db:17", "a, b", "null", "- x", "{a}", "größe", "#1", "'"])
def test_a_printed_entry_is_valid_yaml(text):
    [entry] = entries_for(TAG_MOVED(text, image=text), "shop")
    assert yaml.safe_load(entry_text(entry)) == entry_fields(entry)


@pytest.mark.parametrize(
    ("image", "major", "is_known"),
    [
        ("postgres:17.2-alpine3.21", "17", True),
        ("docker.io/library/postgres:9.6", "9.6", True),
        ("postgres:alpine3.21", "", True),
        ("postgres", "", True),
        ("postgis/postgis:16-3.4", "16", True),
        ("timescale/timescaledb:2.17.0-pg15", "15", True),
        ("registry.example:5000/postgres:16", "16", False),
        ("pgautoupgrade/pgautoupgrade:17-alpine", None, True),
        ("mysql:8", None, True),
        ("team/mysql:8", None, False),
    ],
)
def test_databases_are_recognized_by_their_images(image, major, is_known):
    assert (postgres_major(image), is_database_image(image)) == (major, is_known)
