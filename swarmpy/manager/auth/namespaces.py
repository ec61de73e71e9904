"""Finds the namespace that an object or a name belongs to."""

from collections.abc import Iterable
from typing import Any

from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.service import NO_STACK
from swarmpy.core.model.volumes import data_kind
from swarmpy.pb.objects_pb2 import Config, Secret, Stack, Volume
from swarmpy.store.view import View


class Namespaces:
    """The stacks of a view, and those that a transaction writes."""

    def __init__(self, view: View, written: Iterable[Stack] = ()) -> None:
        self._view = view
        self._written = {stack.id: stack for stack in written}

    def find(self, stack_id: str) -> Stack | None:
        return self._written.get(stack_id) or self._view.stacks.find(stack_id)

    def named(self, name: str) -> Stack | None:
        written = [stack for stack in self._written.values() if stack.name == name]
        return next(iter(written or self._view.stacks.by("name", name)), None)

    def names(self) -> set[str]:
        return {NO_STACK, *(stack.name for stack in (*self._view.stacks, *self._written.values()))}

    def of_object(self, row: Any) -> str:
        """Return an object's namespace. For an undeclared volume, or one whose stack was
        removed before release 0.4, use its name prefix.
        """
        if (stack := self.find(row.stack_id)) is not None:
            return stack.name
        name = self._left_in(row)
        # The id is that of a namespace that is gone, and another one has taken its name.
        is_earlier = isinstance(row, Volume) and row.stack_id and self.named(name) is not None
        return earlier_namespace(name) if is_earlier else name

    def _left_in(self, row: Any) -> str:
        if isinstance(row, Volume) and (row.origin_stack or data_kind(row).is_host_path):
            return row.origin_stack or row.host_path.stack or NO_STACK
        has_prefix = row.stack_id or getattr(row, "implicit", False)
        return self.candidates(name_of(row))[-1] if has_prefix else NO_STACK

    def owner(self, name: str) -> Stack | None:
        """Return the existing namespace whose prefix a name has."""
        namespace = self.candidates(name)[0]
        return self.named(namespace) if name.startswith(f"{namespace}_") else None

    def candidates(self, name: str) -> list[str]:
        """Return the namespaces that an object called `name` could belong to, now or later.

        Names are stored as "NAMESPACE_NAME", and both parts may contain "_". So "a_b_c" belongs
        to "a_b" if that exists. Otherwise it could belong to "a", or to a future "a_b".
        """
        prefixes = [name[:at] for at, letter in enumerate(name) if letter == "_" and at]
        existing = [at for at, prefix in enumerate(prefixes) if self.named(prefix) is not None]
        return prefixes[max(existing, default=0) :] or [NO_STACK]


def name_of(row: Any) -> str:
    """Return the name by which references refer to an object."""
    return family_of(row) if isinstance(row, Config | Secret) else str(row.spec.name)


def earlier_namespace(name: str) -> str:
    """Return the namespace of what earlier ones of this name have left. No role binding has it."""
    return f"{name}@earlier"


def planned_stack(view: View, name: str) -> Stack:
    """Return the namespace of this name, or else what a new one begins with."""
    former = (row for row in view.cluster.former_stacks if row.name == name)
    return next(iter(view.stacks.by("name", name)), None) or next(former, Stack(name=name))
