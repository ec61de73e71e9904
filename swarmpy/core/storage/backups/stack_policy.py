"""Applies a stack's backup setting to its directories and anonymous volumes.

The loader applies it to named volumes, which have a declaration.
"""

from collections.abc import Iterable
from copy import deepcopy

from swarmpy.core.model.volumes import data_kind, is_single, workloads_using
from swarmpy.pb.objects_pb2 import Stack, Volume


def covers(stack: Stack, row: Volume) -> bool:
    """Return whether a stack's setting applies to a host path or an anonymous volume."""
    if data_kind(row).is_anonymous:
        one = row.anonymous
        is_needed = not (one.disposable or one.superseded)
        return stack.HasField("backup") and one.stack == stack.name and is_needed
    is_user = any(name.startswith(f"{stack.name}_") for name in workloads_using(row))
    is_own = is_user or row.host_path.stack == stack.name
    return is_own and is_single(row) and row.host_path.path in stack.backup_directories


def with_stack_policy(row: Volume, stacks: Iterable[Stack]) -> Volume:
    """Return a copy of the row with the policy of the oldest stack that covers it, or none.

    The data of a removed stack keeps its policy, as a named volume does.
    """
    changed, stacks = deepcopy(row), list(stacks)
    owner = row.host_path.stack or row.anonymous.stack
    if row.host_path.users or any(one.name == owner for one in stacks):
        changed.spec.ClearField("backup")
    if found := [stack for stack in stacks if covers(stack, row)]:
        oldest = min(found, key=lambda one: (not one.created_at_ms, one.created_at_ms, one.name))
        changed.spec.backup.CopyFrom(oldest.backup.policy)
    return changed
