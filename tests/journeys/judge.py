"""Judges a journey by its requests, acknowledged orders, exit codes and `status`.

This module does no I/O, imports nothing from SwarmPy, and never sees a command's messages.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, IntEnum, auto


class Availability(IntEnum):
    DOWN = auto()
    RECOVERS = auto()
    """Requests may fail, but the site serves in the end."""
    UNINTERRUPTED = auto()


class Violation(Enum):
    NOT_SERVING = auto()
    FAILED_REQUESTS = auto()
    WRONG_RELEASE = auto()
    WRONG_CONFIG = auto()
    WRONG_WORKER = auto()
    LOST_ROWS = auto()
    LOST_UPLOADS = auto()
    WRONG_EXIT_CODE = auto()
    WRONG_PLAN = auto()
    STATUS_OMITS_CAUSE = auto()
    STATUS_NOT_QUIET = auto()
    BROKEN_REFERENCE = auto()


class KnownFailure(Exception):
    """A row has exactly the violations that the table lists for it."""


Findings = Iterator[tuple[Violation, str]]


@dataclass(frozen=True)
class Outcome:
    """What the client should see. The versions are those at the end."""

    availability: Availability
    release: int = 1
    config: int = 1
    has_worker: bool = True
    worker_release: int = 0
    """Set if it differs from `release`."""


@dataclass(frozen=True)
class Page:
    release: int
    config: int = 1
    started: str = ""
    """When the web server and the database started."""


@dataclass(frozen=True)
class Request:
    began_s: float
    ended_s: float
    page: Page | None
    """None if the request failed."""
    order: str | None = None
    error: str = ""


@dataclass(frozen=True)
class Orders:
    """What the application says it has stored."""

    rows: Mapping[str, int | None]
    """Order id -> the release of the worker that has processed it."""
    uploads: Mapping[str, str] | None
    """Order id -> the content of its file, which should be that id. None if orders have no file."""


@dataclass(frozen=True)
class Sample:
    """Consecutive requests, and the stored orders after them if they could be read."""

    requests: Sequence[Request] = ()
    orders: Orders | None = None

    @property
    def pages(self) -> set[Page | None]:
        return {request.page for request in self.requests}

    @property
    def serves(self) -> bool:
        has_write = any(request.order for request in self.requests)
        return has_write and None not in self.pages and self.orders is not None


@dataclass(frozen=True)
class Command:
    name: str
    exit_code: int
    expected_code: int


@dataclass(frozen=True)
class Plan:
    """A plan's exit code, and the pages before it, after it and after its deployment."""

    exit_code: int
    before: set[Page | None]
    planned: set[Page | None]
    deployed: set[Page | None]


@dataclass(frozen=True)
class Status:
    exit_code: int
    causes: frozenset[str]
    """The reason and the object's name of each problem."""
    expected_cause: str | None
    """None if `status` should be quiet."""


@dataclass
class Record:
    """The observations under one orchestrator, from the time when the site first served."""

    requests: list[Request] = field(default_factory=list)
    """It ends with those of `final`."""
    final: Sample = field(default_factory=Sample)
    commands: list[Command] = field(default_factory=list)
    plans: list[Plan] = field(default_factory=list)
    statuses: list[Status] = field(default_factory=list)
    restores: list[tuple[float, float]] = field(default_factory=list)
    """The periods from the start of a backup to the end of its restore."""
    blocking_uploads: list[str] = field(default_factory=list)
    """The orders whose files a failed deployment named as its reason to keep the new web."""


def adjusted(expected: Outcome, record: Record, requests: Sequence[Request]) -> Outcome:
    """Web keeps the next release only if that has stored an upload which the deployment named."""
    new = expected.release + 1
    stored = {one.order for one in requests if one.page and one.page.release == new}
    if stored.isdisjoint(record.blocking_uploads):
        return expected
    return replace(expected, release=new, worker_release=expected.release)


def judge(
    record: Record, expected: Outcome, compose: tuple[Record, Outcome] | None = None
) -> dict[Violation, str]:
    """Return SwarmPy's violations with their facts. It must be as available as Compose."""
    found, expected = {}, adjusted(expected, record, record.requests)
    if compose is not None:
        reference, stated = compose
        if broken := dict(_check_reference(reference, stated)):
            found[Violation.BROKEN_REFERENCE] = "under Compose: " + "; ".join(broken.values())
        expected = replace(expected, availability=max(expected.availability, stated.availability))
    return found | dict(_check_record(record, expected))


def raise_for(violations: Mapping[Violation, str], known: set[Violation]) -> None:
    """Raise KnownFailure if the violations are exactly the known ones, or else AssertionError."""
    if violations:
        is_known = violations.keys() == known - {Violation.BROKEN_REFERENCE}
        message = "\n".join(f"{kind.name}: {facts}" for kind, facts in violations.items())
        raise KnownFailure(message) if is_known else AssertionError(message)


def check_sample(sample: Sample, expected: Outcome) -> Findings:
    """Check that the site serves, with the expected version of each part."""
    if not sample.serves:
        errors = {request.error for request in sample.requests if request.page is None}
        yield Violation.NOT_SERVING, f"the site does not serve: {errors or 'no list of orders'}"
        return
    if (releases := {page.release for page in sample.pages}) != {expected.release}:
        yield Violation.WRONG_RELEASE, f"web runs release {releases}, not {expected.release}"
    if (configs := {page.config for page in sample.pages}) != {expected.config}:
        yield Violation.WRONG_CONFIG, f"nginx has configuration {configs}, not {expected.config}"
    workers = {sample.orders.rows.get(request.order) for request in sample.requests} - {None}
    if workers != ({expected.worker_release or expected.release} if expected.has_worker else set()):
        yield Violation.WRONG_WORKER, f"releases that process new orders: {workers or 'none'}"


def check_status(status: Status) -> Findings:
    facts = f"status exits with {status.exit_code} and names {sorted(status.causes)}"
    if status.expected_cause is None:
        if status.exit_code or status.causes:
            yield Violation.STATUS_NOT_QUIET, facts
    elif not status.exit_code or status.expected_cause not in status.causes:
        yield Violation.STATUS_OMITS_CAUSE, f"{facts}; the cause is {status.expected_cause}"


def _check_reference(record: Record, stated: Outcome) -> Findings:
    if stated.availability is Availability.DOWN and record.final.serves:
        yield Violation.BROKEN_REFERENCE, "the site serves, but the row says that it is down"
    yield from _check_record(record, stated)


def _check_record(record: Record, expected: Outcome) -> Findings:
    if expected.availability is not Availability.DOWN:
        yield from check_sample(record.final, expected)
    if record.final.serves:
        yield from _check_data(record)
        failed = [request for request in record.requests if request.page is None]
        if failed and expected.availability is Availability.UNINTERRUPTED:
            yield Violation.FAILED_REQUESTS, f"{len(failed)} failed, first with {failed[0].error}"
    for command in record.commands:
        if command.exit_code != command.expected_code:
            yield Violation.WRONG_EXIT_CODE, str(command)
    for plan in record.plans:
        expected_code = 0 if plan.deployed == plan.before else 2
        if plan.planned != plan.before or plan.exit_code != expected_code:
            yield Violation.WRONG_PLAN, str(plan)
    for status in record.statuses:
        yield from check_status(status)


def _check_data(record: Record) -> Findings:
    def is_undone(request: Request) -> bool:
        return any(request.ended_s >= a and request.began_s <= b for a, b in record.restores)

    acknowledged = [
        request.order
        for request in record.requests
        if request.order and request.page and not is_undone(request)
    ]
    stored = record.final.orders
    if lost := [order for order in acknowledged if order not in stored.rows]:
        yield Violation.LOST_ROWS, f"{len(lost)} rows are missing, first {lost[0]}"
    if stored.uploads is None:
        return
    if lost := [order for order in acknowledged if stored.uploads.get(order) != order]:
        yield Violation.LOST_UPLOADS, f"{len(lost)} uploads are missing or differ, first {lost[0]}"
