"""Promises 2 and 5: the newest revision says what should run, and commands change only that."""

from collections.abc import Iterator
from itertools import pairwise

from tests.operator_sim.commands import value_of
from tests.operator_sim.observations import StepResult
from tests.operator_sim.oracle.history import History
from tests.operator_sim.oracle.violation import Violation, circumstances
from tests.operator_sim.scenario import STACK, VARIABLE


def violations(history: History) -> Iterator[Violation]:
    results = history.run.results
    for result in results:
        if _is_at_rest(history, result):
            history.cases["judged: newest revisions"] += 1
            yield from _newest_revision(result)
    stored = ""
    for index, (before, result) in enumerate(pairwise(results), 1):
        step, command = result.step, result.command
        if step.action == "env-set" and not command.exit_code:
            stored = value_of(index)
        is_applied = step.action == "env-apply" and not command.exit_code
        is_comparable = before.step.stack == STACK and _is_at_rest(history, before)
        if stored and is_applied and is_comparable and _is_at_rest(history, result):
            history.cases["judged: applied variables"] += 1
            yield from _applied_variables(before, result, stored)


def _is_at_rest(history: History, result: StepResult) -> bool:
    """Return whether nothing could change the stack between its two listings."""
    if not (result.history and result.services is not None):
        return False
    commands = (one.command for one in history.run.results if one.command)
    if any(one.started_s < result.ended_s < one.ended_s for one in commands):
        return False
    is_returning = (result.history[-1].get("rollback") or {}).get("is_running") or any(
        (row.get("rollout") or {}).get("state") == "rolling-back" for row in result.services
    )
    return not (is_returning or history.faults(result.ended_s, result.ended_s))


def _facts(spec: dict, *, is_stopped: bool) -> dict:
    [container] = spec["task"]["containers"]
    return {
        "image": container["image"].partition("@")[0],
        "environment": container["environment"],
        "mounts": [(one["source"], one["target"]) for one in container["mounts"]],
        "replicas": (spec.get("replicated") or {}).get("replicas"),
        "stopped": is_stopped,
    }


def _services(result: StepResult) -> dict[str, dict]:
    rows = (row for row in result.services if not (row["removing"] or row["cron_job_id"]))
    return {row["spec"]["name"]: _facts(row["spec"], is_stopped=row["stopped"]) for row in rows}


def _newest_revision(result: StepResult) -> Iterator[Violation]:
    newest, actual = result.newest, _services(result)
    described = {
        spec["name"]: _facts(spec, is_stopped=spec["name"] in newest["stopped_names"])
        for spec in newest["spec"]["services"]
    }
    for name, facts in described.items():
        if differing := [key for key in facts if actual.get(name, {}).get(key) != facts[key]]:
            message = f"revision {newest['number']} has another {', '.join(differing)} for {name}"
            found = circumstances(result.step.action)
            yield Violation(2, "outdated-revision", result.ended_s, message, found)


def _applied_variables(before: StepResult, result: StepResult, value: str) -> Iterator[Violation]:
    actual = _services(result)
    for name, facts in _services(before).items():
        is_retiring = all(spec["name"] != name for spec in before.newest["spec"]["services"])
        if VARIABLE in facts["environment"]:
            facts["environment"] = facts["environment"] | {VARIABLE: value}
        if not is_retiring and actual.get(name) != facts:
            message = f"env apply made {actual.get(name)} of {name}, and not {facts}"
            yield Violation(5, "variables-change-more", result.ended_s, message, frozenset())
