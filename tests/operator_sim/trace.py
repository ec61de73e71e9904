"""Formats a run as a timeline."""

import itertools
import math
import re
from collections.abc import Iterator

from tests.operator_sim.compose import compose_text
from tests.operator_sim.observations import Command, Request, Run, rollback_summary

Event = tuple[float, str]


def timeline(run: Run) -> list[str]:
    events = [*_steps(run), *_tasks(run), *_statuses(run)]
    events += _requests(run, [*run.requests, *run.requests_at_changes], "requests")
    events += _requests(run, run.outsider_requests, "requests of the outsider")
    return [
        re.sub(r"/\S*?/(?=shop/|blog/|workload\.yaml|token$)", "", f"{at_s:7.2f} {text}")
        for at_s, text in sorted(events, key=lambda event: event[0])
        if at_s < math.inf
    ]


def _steps(run: Run) -> Iterator[Event]:
    for number, result in enumerate(run.results, start=1):
        step = result.step
        details = " ".join(filter(None, (step.name, result.node, step.client, step.commit)))
        text = "\n" + compose_text(step.file).partition("services:\n")[2] if step.file else ""
        yield result.started_s, f"== step {number}: {step.action} {details}{text}".rstrip()
        for command in filter(None, (result.plan, result.what_if, result.command)):
            yield from _command(command)
        if result.commit and result.commit.status:
            yield result.commit.status.ended_s, f"status: {result.commit.hold}"
        outcomes = [f"{row['number']} {row['outcome']}" for row in result.history or ()]
        yield result.ended_s, f"history of {step.stack}: {', '.join(outcomes[-3:])}"
        for row in (result.history or [])[-1:]:
            if row["outcome"] == "failed":
                yield result.ended_s, f"  | {row['outcome_message']}"
                yield result.ended_s, f"  | {rollback_summary(row)}"
    for fault in run.faults:
        yield fault.ended_s, f"end of the fault {fault.kind} {fault.node}"


def _command(command: Command) -> Iterator[Event]:
    yield command.started_s, f"$ swarmpy {' '.join(command.argv)}"
    yield from ((line.at_s, f"  | {line.text}") for line in command.lines)
    yield command.ended_s, f"  exit code {command.exit_code}"


def _tasks(run: Run) -> Iterator[Event]:
    for task in run.tasks:
        name = f"task {task.id} ({task.stack}_{task.service}.{task.slot} v{task.version})"
        found = "".join(
            f"; {target} has {', '.join(f'{k[:-4]}={n}' for k, n in files.items()) or 'nothing'}"
            for target, files in task.found.items()
        )
        yield task.started_s, f"{name} starts on {task.node}{found}"
        yield task.hung_s, f"{name} hangs"
        yield task.ended_s, f"{name} exits with {task.exit_code} after {len(task.writes_s)} writes"


def _requests(run: Run, sent: list[Request], label: str) -> Iterator[Event]:
    versions = {task.id: f"{task.stack}_{task.service} v{task.version}" for task in run.tasks}
    ordered = sorted(sent, key=lambda one: (one.entry, one.sent_s))
    results = itertools.groupby(
        ordered, lambda one: (one.entry, one.error or versions[one.task_id])
    )
    for (entry, result), requests in results:
        first, *others = requests
        yield first.sent_s, f"{len(others) + 1} {label} to {entry}: {result}"


def _statuses(run: Run) -> Iterator[Event]:
    def problems(status: Command) -> str:
        found = ((status.json() or {}).get("swarm") or {}).get("problems", ())
        return "; ".join(f"{one['reason']} {one['name']}" for one in found) or status.stderr

    for text, statuses in itertools.groupby(run.statuses, problems):
        yield next(statuses).ended_s, f"status: {text or 'no problem'}"
