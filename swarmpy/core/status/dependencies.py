"""Finds the other services whose outage would explain why a service fails."""

from collections.abc import Iterable, Mapping
from typing import Final

from swarmpy.core.model.service import is_job, phase, runs_to_completion
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.objects_pb2 import Service

FAILURES: Final = frozenset(
    {
        "TasksFailing",
        "Unhealthy",
        "PortNotListening",
        "BadGateway",
        "NotAnswering",
        "ErrorResponses",
    }
)
"""The problems that a dependency or a database can cause."""


def declared_dependencies(service: Service, stack: Mapping[str, Replicas]) -> list[Replicas]:
    """Return the long-running services that it requires, also indirectly. `stack` is by name."""

    def find(name: str) -> Service | None:
        return stack[name].service if name in stack else None

    names = (one.service for one in dependencies_of(service, find, only_required=True))
    return [stack[name] for name in names if name in stack and is_long_running(stack[name].service)]


def is_long_running(service: Service) -> bool:
    return not (is_job(service) or runs_to_completion(service))


def naming_dependency(problems: Iterable[Problem], dependency: Replicas) -> list[Problem]:
    """Return the problems, with an unavailable dependency as the first remedy of each failure."""
    name = dependency.service.spec.name
    if phase(dependency.service).is_stopped:
        state, first = "is stopped", f"start it: swarmpy service start {name}"
    else:
        state, first = "has no ready replica", f"first see: swarmpy why {name}"
    named = []
    for problem in problems:
        if problem.reason in FAILURES:
            cause = f"{problem.cause}; it may need {name}, which {state}"
            remedy = f"{first}; if that does not help: {problem.remedy}"
            named.append(problem._replace(cause=cause, remedy=remedy))
        else:
            named.append(problem)
    return named
