"""The plan that is shown before an action: the leader's dry run, and the risks to accept."""

import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import islice

from swarmpy.client.client import Client
from swarmpy.client.transport.preview import awaited_findings_of
from swarmpy.core.findings.catalogue import needs_confirmation
from swarmpy.core.findings.consent import Consent, items_for
from swarmpy.core.findings.finding import merged, sentence
from swarmpy.core.findings.policy import at_least
from swarmpy.core.stack.consent import removed_workloads
from swarmpy.core.stack.masking import masked
from swarmpy.dashboard.views import Action, Json, Params
from swarmpy.manifest.load import TEXT_NAME
from swarmpy.pb.control_pb2 import DeployStackResponse, FieldChange, StackChange, TaskForecast
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_WARNING, Finding
from swarmpy.rpc.call_warnings import reported_to

CHANGES_MAX = 200
_LOCATED = re.compile(rf"{re.escape(TEXT_NAME)}:(\d+)(?::(\d+))?:? (.*)", re.DOTALL)


@dataclass(slots=True)
class Plan:
    """What an action would do. A message may start with a position in the editor's text."""

    errors: list[str] = field(default_factory=list)
    risks: list[str] = field(default_factory=list)
    """The action runs only after the user has accepted each one."""
    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    changes: list[Json] = field(default_factory=list)
    """Results of `planned_changes`."""
    params: Json = field(default_factory=dict)
    """Further parameters of the action. They accept the risks, and tie it to this plan."""
    if_changed: str = "Check that you still want to do this."
    """What the action means for a change that someone has made in the meantime."""

    def model(self) -> Json:
        return {
            "errors": _located(self.errors),
            "risks": _located(self.risks),
            "warnings": _located(self.warnings),
            "notes": self.notes,
            "changes": self.changes,
            "params": self.params,
        }


type Planner = Callable[[Client, Params], Awaitable[Plan]]
"""Gets the parameters of its action, and writes nothing."""


def _located(messages: Iterable[str]) -> list[Json]:
    """Split each "compose.yaml:3:5 message" into its parts. Line 0 means no position."""
    models = []
    for text in dict.fromkeys(messages):
        if match := _LOCATED.fullmatch(text):
            models.append({"line": int(match[1]), "column": int(match[2] or 1), "text": match[3]})
        else:
            models.append({"line": 0, "column": 0, "text": text})
    return models


def plan_of_findings(findings: Iterable[Finding], consent: Consent) -> Plan:
    """Return a plan whose risks are the findings for which the action would be refused."""
    found = merged(findings)
    refused = consent.refused(found)
    others = [one for one in found if one not in refused]
    warnings = [*filter(needs_confirmation, others), *at_least(others, FINDING_SEVERITY_WARNING)]
    return Plan(
        risks=list(map(sentence, refused)),
        warnings=list(map(sentence, warnings)),
        params={"accept": "\n".join(items_for(refused))},
    )


def plan_of_deployment(
    planned: DeployStackResponse, findings: Iterable[Finding], consent: Consent
) -> Plan:
    """Return the plan of a deployment's dry run. `findings` are those that it has reported."""
    plan = plan_of_findings([*findings, *planned.findings], consent)
    plan.changes = planned_changes(planned.changes, planned.forecasts)
    if removed := removed_workloads(planned.changes):
        plan.warnings.insert(0, f"this removes {', '.join(removed)}")
    for forecast in planned.forecasts:
        if forecast.reason:
            plan.warnings.append(
                f"tasks of {forecast.service} would stay pending: {forecast.reason}"
            )
    return plan


def previewed(action: Action) -> Planner:
    """Return a planner that runs an action up to its first write, which the leader only tries.

    The action must make that write with a unary call.
    """

    async def plan(client: Client, params: Params) -> Plan:
        reported: list[Finding] = []
        with reported_to(reported.append):
            found = await awaited_findings_of(action(client, params))
        return plan_of_findings([*found, *reported], Consent())

    return plan


def change_models(changes: Iterable[FieldChange]) -> list[list[str]]:
    """Return [field, before, after] for each change, up to a limit.

    If that hides environment values, the two texts with the values follow.
    """
    models = []
    for item in islice(changes, CHANGES_MAX + 1):
        shown = masked(item)
        values = [] if shown == item else [item.before, item.after]
        models.append([item.field, shown.before, shown.after, *values])
    if len(models) > CHANGES_MAX:
        models[-1] = ["further changes are not shown", "", ""]
    return models


def planned_changes(
    changes: Iterable[StackChange], forecasts: Sequence[TaskForecast] = ()
) -> list[Json]:
    """Return the objects that a plan creates, updates or removes."""
    notes = {("service", one.service): _forecast_notes(one) for one in forecasts}
    return [
        {
            "kind": item.kind,
            "name": item.name,
            "action": item.action,
            "fields": change_models(item.fields),
            "notes": notes.get((item.kind, item.name), []),
        }
        for item in changes
        if item.action != "unchanged"
    ]


def _forecast_notes(forecast: TaskForecast) -> list[str]:
    counts = {"starts": forecast.started, "replaces": forecast.replaced, "stops": forecast.stopped}
    effects = [
        f"{verb} {count} {'task' if count == 1 else 'tasks'}"
        for verb, count in counts.items()
        if count
    ]
    if not effects:
        return list(forecast.loopback_notes)
    text = f"This {' and '.join(effects)}"
    if forecast.nodes:
        places = (f"{count} on {node}" for node, count in sorted(forecast.nodes.items()))
        text += f": {', '.join(places)}"
    return [f"{text}.", *forecast.loopback_notes]
