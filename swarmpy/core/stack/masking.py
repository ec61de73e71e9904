"""Hides the values of environment variables in plans and histories, but not which ones changed."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable

from swarmpy.core.model.pod import all_containers
from swarmpy.pb.control_pb2 import FieldChange
from swarmpy.pb.objects_pb2 import Revision, StackRevision

HIDDEN = "(hidden)"

_VARIABLE = re.compile(r"(^|\.)environment\[|\.env\[\d+\]\.value$")
"""The path of a variable's value in a spec, or in a Kubernetes object."""
_INLINE = re.compile(r"""\benvironment: \{(?:'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|[^}'"])*(\}|.*)""")
"""The variables in the text of a whole container, which may be truncated."""


def masked(change: FieldChange) -> FieldChange:
    """Return a change without environment values.

    It works on the text, so that it also covers the plans of older managers.
    """
    if _VARIABLE.search(change.field):
        before, after = change.before and "(old value)", change.after and "(new value)"
    else:
        texts = change.before, change.after
        before, after = (_INLINE.sub(f"environment: {HIDDEN}", text) for text in texts)
    return FieldChange(field=change.field, before=before, after=after)


def mask_revisions(revisions: Iterable[Revision | StackRevision]) -> None:
    """Replace each value with its number among the variable's values, and hide the file's text."""
    from swarmpy.core.container.images import stack_tasks  # noqa: PLC0415  slow to import

    numbers: defaultdict[str, dict[str, int]] = defaultdict(dict)
    for revision in revisions:
        if isinstance(revision, StackRevision):
            tasks = stack_tasks(revision.spec)
            revision.spec.source = revision.spec.source and HIDDEN
        else:
            tasks = [revision.spec.task]
        for container in (one for task in tasks for one in all_containers(task)):
            for name, value in list(container.environment.items()):
                number = numbers[name].setdefault(value, len(numbers[name]) + 1)
                container.environment[name] = f"(hidden value {number})"
