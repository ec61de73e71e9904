"""Promise 2: a version never answers a client that its own file refuses."""

from collections.abc import Iterator

from tests.operator_sim.observations import Request
from tests.operator_sim.oracle.history import History
from tests.operator_sim.oracle.violation import Violation, circumstances
from tests.operator_sim.scenario import STACK

PROPAGATION_S = 2
"""How long a changed route may take to reach every node."""


def violations(history: History) -> Iterator[Violation]:
    for request in history.run.outsider_requests:
        if request.task_id and _must_be_refused(history, request):
            task = history.tasks[request.task_id]
            message = (
                f"version {task.version} of {task.service} answered a request to {request.entry} "
                "from a client that its file refuses"
            )
            periods = history.between(request.sent_s, request.ended_s)
            facts = circumstances(
                *(one.step.action for one in periods), held=request.sent_s < task.started_s
            )
            yield Violation(2, "access-widened", request.ended_s, message, facts)
            return


def _must_be_refused(history: History, request: Request) -> bool:
    """Several files can have the version that answered. Each counts until another has succeeded."""
    task = history.tasks[request.task_id]
    if task.stack != STACK:
        return False
    version = history.service_of(task)
    is_refused = False
    for period in reversed(history.between(0, request.ended_s)):
        service = period.file and period.file.service(version.key)
        if not service or service.version != version.version:
            continue
        if not (service.host and service.is_restricted):
            return False
        is_refused = True
        has_arrived = period.command.ended_s + PROPAGATION_S < request.sent_s
        if period.command.exit_code == 0 and has_arrived and history.is_undisturbed(period):
            break
    return is_refused
