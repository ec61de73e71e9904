"""The note about stored variables whose value is not the one that runs."""

from collections.abc import Callable, Iterable, Iterator

from swarmpy.manager.deploy.history.stored import unapplied_in
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.monitoring_pb2 import HealthProblem
from swarmpy.pb.stack_variables_pb2 import StackVariables
from swarmpy.store.view import View


def variable_notes(
    view: View, allows: Callable[[Iterable[AccessQuestion]], bool]
) -> Iterator[HealthProblem]:
    """Yield a note for each such stack whose variables the caller may list."""
    for stored in view.stack_variables:
        if allows([AccessQuestion(verb="get", resource="deployments", namespace=stored.name)]):
            yield from _notes(view, stored)


def _notes(view: View, stored: StackVariables) -> Iterator[HealthProblem]:
    for stack in view.stacks.by("name", stored.name):
        names = unapplied_in(view, stack.id, stored.values)
        follows_git = bool(view.git_sources.by("name", stack.name))
        if follows_git:  # its write-only variables are stored elsewhere
            names = [name for name in names if name in stored.values]
        if not names:
            continue
        command = f"follow {stack.name} --now" if follows_git else f"env apply {stack.name}"
        yield HealthProblem(
            reason="VariablesNotApplied",
            kind="stack",
            id=stack.id,
            name=stack.name,
            namespace=stack.name,
            cause=f"stack {stack.name} runs with another value than the stored one of "
            + ", ".join(names),
            remedy=f"store the value that runs, or apply the stored one: swarmpy stack {command}",
        )
