"""Shows that each verdict can fail, and checks the table of journeys without running it."""

import ast
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.journeys.journey import Promise
from tests.journeys.judge import (
    Availability,
    Command,
    KnownFailure,
    Orders,
    Outcome,
    Page,
    Plan,
    Record,
    Request,
    Sample,
    Status,
    Violation,
    judge,
    raise_for,
)
from tests.journeys.table import DOWN, JOURNEYS, RECOVERS, UNINTERRUPTED

OLD, NEW, RESTARTED = Page(1, 1, "early"), Page(2, 1, "late"), Page(1, 1, "late")
ORDER = Request(10, 11, OLD, "a")
FAILED = Request(10, 11, None, "a", "502")


def record(*earlier, page=OLD, worker=1, rows=(), uploads=(), **fields):
    """Return a record that ends with one stored order and one `page`."""
    last = [Request(90, 91, OLD, "last"), Request(92, 93, page)]
    orders = Orders({"last": worker, **dict(rows)}, {"last": "last", **dict(uploads)})
    return replace(Record([*earlier, *last], Sample(last, orders)), **fields)


def plan(code, planned, deployed):
    return record(plans=[Plan(code, {OLD}, {planned}, {deployed})])


def status(code, causes, expected):
    return record(statuses=[Status(code, frozenset(causes), expected)])


LOST = "LOST_ROWS LOST_UPLOADS"
RECORDS = {
    "nothing wrong": (record(ORDER, rows={"a": 1}, uploads={"a": "a"}), ""),
    "no requests": (Record(), "NOT_SERVING"),
    "a failure at the end": (record(page=None), "NOT_SERVING"),
    "unreadable orders": (record(final=Sample([ORDER])), "NOT_SERVING"),
    "only reads": (record(final=Sample([Request(1, 2, OLD)], Orders({}, {}))), "NOT_SERVING"),
    "an unacknowledged order is not lost": (record(FAILED), "FAILED_REQUESTS"),
    "two releases": (record(page=NEW), "WRONG_RELEASE"),
    "another configuration": (record(page=replace(OLD, config=2)), "WRONG_CONFIG"),
    "another worker": (record(worker=2), "WRONG_WORKER"),
    "no worker": (record(worker=None), "WRONG_WORKER"),
    "missing row": (record(ORDER, uploads={"a": "a"}), "LOST_ROWS"),
    "missing upload": (record(ORDER, rows={"a": 1}), "LOST_UPLOADS"),
    "empty upload": (record(ORDER, rows={"a": 1}, uploads={"a": ""}), "LOST_UPLOADS"),
    "order before the backup": (record(ORDER, restores=[(12, 20)]), LOST),
    "order as the backup begins": (record(ORDER, restores=[(10.5, 20)]), ""),
    "order as the restore ends": (record(ORDER, restores=[(1, 10.5)]), ""),
    "order after the restore": (record(ORDER, restores=[(1, 9)]), LOST),
    "expected exit code": (record(commands=[Command("deploy", 4, 4)]), ""),
    "false success": (record(commands=[Command("deploy", 0, 4)]), "WRONG_EXIT_CODE"),
    "false failure": (record(commands=[Command("deploy", 4, 0)]), "WRONG_EXIT_CODE"),
    "planned change": (plan(2, OLD, NEW), ""),
    "nothing planned or changed": (plan(0, OLD, OLD), ""),
    "unplanned restart": (plan(0, OLD, RESTARTED), "WRONG_PLAN"),
    "planned change is missing": (plan(2, OLD, OLD), "WRONG_PLAN"),
    "the plan deploys": (plan(2, NEW, NEW), "WRONG_PLAN"),
    "the plan fails": (plan(1, OLD, NEW), "WRONG_PLAN"),
    "quiet status": (status(0, [], None), ""),
    "status names the cause": (status(4, ["db", "web"], "db"), ""),
    "status names another cause": (status(4, ["web"], "db"), "STATUS_OMITS_CAUSE"),
    "status exits with 0": (status(0, ["db"], "db"), "STATUS_OMITS_CAUSE"),
    "status has a problem": (status(0, ["db"], None), "STATUS_NOT_QUIET"),
    "status fails": (status(1, [], None), "STATUS_NOT_QUIET"),
    "a message excuses nothing": (replace(status(4, ["db"], "db"), final=Sample()), "NOT_SERVING"),
}

GOOD, INTERRUPTED, FAILING = record(), record(FAILED), record(page=None)
NO_WORKER = replace(RECOVERS, has_worker=False)
COMPARISONS = {
    "both recover": (INTERRUPTED, RECOVERS, (INTERRUPTED, RECOVERS), ""),
    "both are down": (FAILING, DOWN, (FAILING, DOWN), ""),
    "only SwarmPy serves": (GOOD, RECOVERS, (FAILING, DOWN), ""),
    "only Compose serves": (FAILING, DOWN, (GOOD, RECOVERS), "NOT_SERVING"),
    "only SwarmPy is interrupted": (
        INTERRUPTED,
        RECOVERS,
        (GOOD, UNINTERRUPTED),
        "FAILED_REQUESTS",
    ),
    "Compose is no excuse": (FAILING, RECOVERS, (FAILING, DOWN), "NOT_SERVING"),
    "Compose should be down": (FAILING, DOWN, (GOOD, DOWN), "BROKEN_REFERENCE"),
    "Compose should serve": (GOOD, RECOVERS, (FAILING, RECOVERS), "BROKEN_REFERENCE"),
    "Compose loses an order": (GOOD, RECOVERS, (record(ORDER), RECOVERS), "BROKEN_REFERENCE"),
    "Compose has no worker": (GOOD, RECOVERS, (record(worker=None), NO_WORKER), ""),
    "Compose should have no worker": (GOOD, RECOVERS, (GOOD, NO_WORKER), "BROKEN_REFERENCE"),
}


def violations(names):
    return {Violation[name] for name in names.split()}


@pytest.mark.parametrize("case", RECORDS)
def test_a_record_gets_its_verdict(case):
    observed, names = RECORDS[case]
    assert judge(observed, UNINTERRUPTED).keys() == violations(names)


@pytest.mark.parametrize("case", COMPARISONS)
def test_swarmpy_is_compared_with_compose(case):
    observed, expected, compose, names = COMPARISONS[case]
    assert judge(observed, expected, compose).keys() == violations(names)


def test_every_violation_has_a_case():
    cases = (*RECORDS.values(), *COMPARISONS.values())
    assert violations(" ".join(case[-1] for case in cases)) == set(Violation)


@pytest.mark.parametrize(
    ("found", "known", "error"),
    [
        ("NOT_SERVING", "NOT_SERVING", KnownFailure),
        ("NOT_SERVING", "", AssertionError),
        ("LOST_ROWS", "NOT_SERVING", AssertionError),
        ("NOT_SERVING WRONG_EXIT_CODE", "NOT_SERVING", AssertionError),
        ("NOT_SERVING", "NOT_SERVING WRONG_EXIT_CODE", AssertionError),
        ("BROKEN_REFERENCE", "BROKEN_REFERENCE", AssertionError),
    ],
)
def test_an_expected_failure_accepts_exactly_its_violations(found, known, error):
    with pytest.raises(error, match="the facts"):
        raise_for(dict.fromkeys(violations(found), "the facts"), violations(known))


def test_the_judge_imports_only_the_standard_library():
    nodes = list(ast.walk(ast.parse(Path(__file__).with_name("judge.py").read_text())))
    modules = [node.module for node in nodes if isinstance(node, ast.ImportFrom)]
    modules += [one.name for node in nodes if isinstance(node, ast.Import) for one in node.names]
    assert {name.partition(".")[0] for name in modules} <= sys.stdlib_module_names


@pytest.mark.parametrize("promise", list(Promise))
def test_a_passing_row_in_ci_covers_each_promise(promise):
    assert [
        row for row in JOURNEYS if row.ci and not row.known_violations and promise in row.promises
    ]


def test_rows_have_distinct_names():
    assert len({row.name for row in JOURNEYS}) == len(JOURNEYS)


@pytest.mark.parametrize(("named", "is_kept"), [([], False), (["old"], False), (["new"], True)])
def test_web_keeps_its_release_only_for_a_named_upload_of_that_release(named, is_kept):
    requests = [Request(0, 1, Page(1, 1, ""), "old"), Request(1, 2, Page(2, 1, ""), "new")]
    final = Sample(requests[1:], Orders({"old": 1, "new": 1}, {"old": "old", "new": "new"}))
    found = judge(Record(requests, final, blocking_uploads=named), Outcome(Availability.RECOVERS))
    assert list(found) == ([] if is_kept else [Violation.WRONG_RELEASE])
