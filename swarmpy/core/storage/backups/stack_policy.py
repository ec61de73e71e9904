"""Applies a stack's backup setting to its host paths, anonymous volumes and external volumes.

The loader applies it to the volumes that the file declares.
"""

from collections.abc import Container, Iterable
from copy import deepcopy

from swarmpy.core.model.volumes import (
    backup_obstacle,
    data_kind,
    is_derived,
    is_single,
    workloads_using,
)
from swarmpy.pb.objects_pb2 import Stack, Volume


def covers(stack: Stack, row: Volume) -> bool:
    """Return whether a stack's setting applies to a row that it does not declare."""
    if not is_derived(row):
        can_be_copied = is_single(row) and not backup_obstacle(row)
        return can_be_copied and row.spec.name in stack.backup_directories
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
    if not is_derived(row) and has_own_policy(row, {one.id for one in stacks}):
        return changed
    owner = row.host_path.stack or row.anonymous.stack or row.backup_stack
    if row.host_path.users or any(one.name == owner for one in stacks):
        changed.spec.ClearField("backup")
        changed.backup_stack = ""
    if found := [stack for stack in stacks if covers(stack, row)]:
        oldest = min(found, key=lambda one: (not one.created_at_ms, one.created_at_ms, one.name))
        changed.spec.backup.CopyFrom(oldest.backup.policy)
        changed.backup_stack = "" if is_derived(row) else oldest.name
    return changed


def has_own_policy(row: Volume, stack_ids: Container[str]) -> bool:
    """Return whether a named volume's declaration decides about its backups."""
    has_setting = row.spec.HasField("backup") and not row.backup_stack
    return has_setting or row.stack_id in stack_ids or row.HasField("claim")
