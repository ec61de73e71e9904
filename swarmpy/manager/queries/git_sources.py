"""What other stack operations need to know about a stack that follows a Git repository."""

from __future__ import annotations

from swarmpy.core.model.service import desired_replicas
from swarmpy.manager.auth.admission import COMMIT_GUARD
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def stop_following(tx: Transaction, stack: Stack) -> None:
    """Delete the source of a stack that is being removed, so that no commit creates it again."""
    for row in tx.view.git_sources.by("name", stack.name):
        if tx.git_sources.find(row.id):
            tx.git_sources.delete(row.id)
            warn(f"{stack.name} no longer follows {row.spec.url}")


def warn_of_manual_changes(tx: Transaction) -> None:
    """Warn a user who changes a service that the next commit sets again."""
    for source in () if COMMIT_GUARD.get() else tx.view.git_sources:
        changed = [
            (old, new)
            for old, new in tx.services.written()
            if old and old.stack_id == source.stack_id and old.spec != new.spec
        ]
        if changed and not source.paused:
            scaled = [
                new.spec.name
                for old, new in changed
                if desired_replicas(old) != desired_replicas(new)
            ]
            what = f"the scale of {', '.join(scaled[:5])}" if scaled else "this change"
            warn(
                f"{source.name} follows a Git repository, so {what} holds only until the next "
                f"commit; to keep it longer: swarmpy stack follow {source.name} --pause"
            )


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
