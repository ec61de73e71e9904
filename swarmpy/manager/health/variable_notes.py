"""The note about stored variables whose value is not the one that runs."""

from collections.abc import Callable, Iterable, Iterator

from swarmpy.core.release.values import unapplied_variables
from swarmpy.manager.deploy.history.stored import revisions_of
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
        newest = revisions_of(view, stack.id)[-1:]
        names = [name for row in newest for name in unapplied_variables(row, stored.values)]
        if not names:
            continue
        follows_git = bool(view.git_sources.by("name", stack.name))
        command = f"follow {stack.name} --now" if follows_git else f"env apply {stack.name}"
        yield HealthProblem(
            reason="VariablesNotApplied",
            kind="stack",
            id=stack.id,
            name=stack.name,
            namespace=stack.name,
            cause=f"stack {stack.name} runs with another value than the stored one of "
            + ", ".join(names),
            remedy=f"to apply the stored ones: swarmpy stack {command}",
        )
