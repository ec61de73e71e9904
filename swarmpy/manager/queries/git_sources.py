"""What other stack operations need to know about a stack that follows a Git repository."""

from swarmpy.core.findings.catalogue.rollout import FOLLOWING_ENDED
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def stop_following(tx: Transaction, stack: Stack) -> None:
    """Delete the source of a stack that is being removed, so that no commit creates it again."""
    for row in tx.view.git_sources.by("name", stack.name):
        if tx.git_sources.find(row.id):
            tx.git_sources.delete(row.id)
            warn(FOLLOWING_ENDED(stack.name, url=row.spec.url))


def git_state(view: View, stack: Stack) -> str:
    """Return `StackSummary.git_state`."""
    for row in view.git_sources.by("name", stack.name):
        from swarmpy.manager.git.status import summary_of  # noqa: PLC0415  rarely needed

        return summary_of(view, row)
    return ""


def after_commit(view: View, stack: str) -> str:
    """Return the end of a message about a failed update: it names the commit that is deployed."""
    for row in view.git_sources.by("name", stack):
        from swarmpy.manager.git.status import cause_suffix  # noqa: PLC0415  rarely needed

        return cause_suffix(view, row)
    return ""
