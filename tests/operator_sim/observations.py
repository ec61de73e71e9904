"""Everything that a run of a scenario has seen. The oracle reads nothing else.

Times are seconds on the clock of the run.
"""

import json
import math
from dataclasses import dataclass, field

from tests.operator_sim.scenario import Scenario, Step

Records = dict[str, int]
"""File name -> number of records. `record_file` names the file that a task writes at a path."""


def record_file(task_id: str, target: str) -> str:
    return f"{task_id}.{target.rpartition('/')[2]}.rec"


LEFTOVER = record_file("compose", "/mnt/data")
"""The file in a volume that `docker compose up` has left on a node."""


@dataclass
class Line:
    at_s: float
    text: str
    is_stderr: bool = False


@dataclass
class Command:
    argv: list[str]
    started_s: float
    ended_s: float = math.inf
    exit_code: int | None = None
    lines: list[Line] = field(default_factory=list)

    @property
    def stdout(self) -> str:
        return "\n".join(line.text for line in self.lines if not line.is_stderr)

    @property
    def stderr(self) -> str:
        return "\n".join(line.text for line in self.lines if line.is_stderr)

    @property
    def has_taken_effect(self) -> bool:
        """`stack restore` also fails if it has replaced the data, but a service does not start."""
        return not self.exit_code or any("restored the data of" in one.text for one in self.lines)

    def json(self):
        """Return the document that it printed, or None."""
        return json.loads(self.stdout) if self.stdout.strip() else None


@dataclass
class Task:
    """One run of a container."""

    id: str
    stack: str
    service: str
    """Its name in the file. The runs of a cron job have that of the job."""
    version: int
    """0 if it does not run app.sh."""
    slot: int
    node: str
    started_s: float
    ended_s: float = math.inf
    exit_code: int | None = None
    found: dict[str, Records] = field(default_factory=dict)
    """What it found at each mount path, before its first write."""
    writes_s: list[float] = field(default_factory=list)
    """When it added a record at each of its writable paths."""
    hung_s: float = math.inf
    """From then on, its server accepts connections and answers none."""


@dataclass
class Request:
    entry: str
    node: str
    sent_s: float
    ended_s: float
    task_id: str = ""
    """The task that answered."""
    error: str = ""
    """"refused", "timeout" or an HTTP status, if none did."""


@dataclass
class Fault:
    kind: str
    node: str
    """Empty if it can affect any node."""
    started_s: float
    ended_s: float = math.inf


@dataclass
class Commit:
    id: str
    state: str = ""
    """Its recorded outcome when the step's command ended. Empty if it had no record."""
    is_setup: bool = False
    """`stack follow URL` deployed it, because nothing was followed or the profile had changed."""
    status: Command | None = None
    """`status` while it was held."""
    is_approved: bool = False
    is_repeated: bool = False
    """It was equal to a failed or replaced predecessor, so `--approve` had to deploy it."""
    findings: list[Line] = field(default_factory=list)
    """Those of its record, as the CLI prints them."""

    @property
    def is_pending(self) -> bool:
        """Whether the poller may still deploy it."""
        return self.state in {"", "waiting"}

    @property
    def hold(self) -> str:
        """Why it was held, according to `status`."""
        document = self.status.json() if self.status else None
        problems = ((document or {}).get("swarm") or {}).get("problems", ())
        return "".join(one["cause"] for one in problems if one["reason"] == "CommitHeld")


def commit_row(source: dict | None, commit_id: str) -> dict:
    """Return the latest record of a commit in the output of `stack follow`, or {}."""
    rows = reversed((source or {}).get("commits", ()))
    return next((row for row in rows if row["id"] == commit_id), {})


def releases(revisions: list[dict] | None) -> list[dict] | None:
    """Return the rows of `stack history` that were deployed."""
    return revisions and [row for row in revisions if row["outcome"] != "recorded"]


def rollback_summary(revision: dict) -> str:
    """Return what a row of `stack history` says about the result of its automatic rollback."""
    return (revision.get("rollback") or {}).get("summary", "")


@dataclass
class StepResult:
    step: Step
    node: str
    """The step's node, by name."""
    started_s: float
    ended_s: float = math.inf
    """When the next step began."""
    plan: Command | None = None
    what_if: Command | None = None
    """`node what-if`, just before the node is lost."""
    command: Command | None = None
    accepted: list[str] = field(default_factory=list)
    """The values of --accept that `command` has."""
    """For a commit that the poller has deployed, its recorded outcome in this form."""
    commit: Commit | None = None
    history_at_exit: list[dict] | None = None
    """The releases when a deployment returned. Each listing is None if its command failed."""
    history: list[dict] | None = None
    """The releases in `stack history` at `ended_s`, like the following."""
    newest: dict | None = None
    """Its last row, which need not be a release."""
    services: list[dict] | None = None
    source: dict | None = None
    """`stack follow`. Empty if the main stack follows nothing."""
    volumes: list[dict] | None = None
    snapshots: dict[str, list[dict] | None] = field(default_factory=dict)
    """By the volume's name in the file."""
    stored: Records = field(default_factory=dict)
    """The longest copy of each file on any host that has not been lost."""


@dataclass
class Run:
    scenario: Scenario
    epoch_s: float = 0.0
    """The Unix time at which the run's clock was 0."""
    results: list[StepResult] = field(default_factory=list)
    tasks: list[Task] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)
    """Sent at regular intervals."""
    requests_at_changes: list[Request] = field(default_factory=list)
    """Sent whenever a node's routing changed. They find the gaps that are shorter than that."""
    outsider_requests: list[Request] = field(default_factory=list)
    """Sent to routes from `OUTSIDER_ADDRESS` at both kinds of times, once a file has `allow`."""
    statuses: list[Command] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    crash: str = ""
    """The violated invariant or the exception that ended a simulation early."""
