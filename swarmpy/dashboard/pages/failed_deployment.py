"""What a stack runs after its newest deployment has failed, and the next step."""

from collections.abc import Iterator

from swarmpy.core.findings.catalogue.deployment_report import ROLLBACK_AVAILABLE, VERSION_FAILED
from swarmpy.core.findings.catalogue.fallback import (
    DATABASE_MAY_BE_MIGRATED,
    KEEPS_RUNNING,
    RESTORE_POINT_AVAILABLE,
    STAYS_DOWN,
)
from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import has_failed, may_have_started
from swarmpy.core.stack.report_text import table_rows
from swarmpy.core.status.replicas import Replicas
from swarmpy.dashboard.pages.restore_points import restore_offer
from swarmpy.dashboard.pages.services import STATUS_REFRESH_S, service_offers
from swarmpy.dashboard.pages.stacks import rollback_offer
from swarmpy.dashboard.status import name_of_task
from swarmpy.dashboard.views import Json, View, ViewContext, permitted
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Service, Stack

FAILURES = {
    kind.code for kind in (VERSION_FAILED, STAYS_DOWN, KEEPS_RUNNING, DATABASE_MAY_BE_MIGRATED)
}
"""The reasons of a service that has failed itself."""
STEPS = {
    STAYS_DOWN.code: "deploy a corrected version, or roll back if the earlier one can use the data",
    "PausedByUser": "resume the updates to continue",
}
"""By code or cause, for the remedies that would say nothing without their command."""


async def failed_deployment(ctx: ViewContext) -> Json:
    stack = ctx.state.stack(ctx.params.text("id"))
    report = await ctx.client.deployment_report(stack.name)
    if report is None:
        return {"report": None}
    services = {x.spec.name: x for x in ctx.state.services.values() if x.stack_id == stack.id}
    revisions = await ctx.client.stack_revisions(stack.name)
    versions = revisions[-1].spec_versions
    read_logs = AccessQuestion(verb="get", resource="pods/log", namespace=stack.name)
    failures = [
        _failure(ctx, services[row.name], versions.get(row.name, 0), row.reason)
        for row in report.workloads
        if row.reason.code in FAILURES and row.name in services
    ]
    return {
        "report": {
            "revision": report.revision,
            "rows": [list(row) for row in table_rows(report)],
            "failures": failures,
            "can_read_logs": await ctx.may_read(read_logs),
            "not_restored": report.not_restored,
            "next_step": _step_text(report.next_step),
            "offers": await _step_offers(ctx, stack, services, report.next_step),
        }
    }


def _failure(ctx: ViewContext, service: Service, version: int, reason: Finding) -> Json:
    """Describe a failed service, with the task whose output is most likely to say why."""
    tasks = [
        task
        for task in sorted(ctx.state.tasks_of(service), key=oldest_first)
        if may_have_started(task)
        and (task.spec_version == version or (task.spec_version > version and has_failed(task)))
    ]
    task = None
    if candidates := list(filter(has_failed, tasks)) or tasks:
        task = {"id": candidates[-1].id, "name": name_of_task(ctx.state, candidates[-1])}
    is_unplaceable = reason.facts.get("cause") == "Unplaceable"
    return {"service": service.spec.name, "task": task, "is_unplaceable": is_unplaceable}


def _step_text(step: Finding) -> str:
    """Return the step without its commands. The card has links and buttons in their place."""
    if text := STEPS.get(step.facts.get("cause", step.code)):
        return text
    return "; ".join(_clauses_without_commands(sentence(step)))


def _clauses_without_commands(text: str) -> Iterator[str]:
    return (clause for clause in text.split("; ") if "swarmpy " not in clause)


async def _step_offers(
    ctx: ViewContext, stack: Stack, services: dict[str, Service], step: Finding
) -> list[Json]:
    if step.code == ROLLBACK_AVAILABLE.code:
        offer = rollback_offer(stack, int(step.facts["revision"]))
        return await permitted(ctx, stack.name, [offer])
    if step.code == RESTORE_POINT_AVAILABLE.code:
        return await permitted(ctx, stack.name, [restore_offer(stack, step.facts["id"])])
    service = services.get(step.objects[0]) if step.objects else None
    if service is None:
        return []
    if step.code == STAYS_DOWN.code:
        replicas = Replicas(service, ctx.state.tasks_of(service), ctx.state.nodes)
        if replicas.rolls_back_with_stack:
            return await permitted(ctx, stack.name, [rollback_offer(stack, 0)])
        action = "roll_back_service"
    elif step.facts.get("cause") == "PausedByUser":
        action = "resume_service"
    else:
        return []
    offers = [one for one in service_offers(ctx.state, service) if one.action == action]
    return await permitted(ctx, service.spec.name, offers)


VIEWS = {
    "failed_deployment": View(
        failed_deployment, ("stacks", "services"), STATUS_REFRESH_S, throttle_s=1
    )
}
