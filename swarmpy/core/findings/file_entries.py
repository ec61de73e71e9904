"""The entries of `x-swarmpy.accept`. Each accepts one risk of one object, with all of its facts.

An entry is a Finding that has nothing else. Its names lack the stack's prefix, as those in the
file do, so that one file serves several stacks.
"""

import json
import re
from collections.abc import Sequence

from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import StackRevision
from swarmpy.pb.specs_pb2 import StackSpec


def entries_for(finding: Finding, stack: str) -> list[Finding]:
    """Return the entry that accepts a finding, for each of its objects."""
    prefix = f"{stack}_" if stack else ""
    facts = {key: value.removeprefix(prefix) for key, value in finding.facts.items() if value}
    return [
        Finding(code=finding.code, objects=[name.removeprefix(prefix)], facts=facts)
        for name in finding.objects
    ]


def entry_fields(entry: Finding) -> dict[str, str]:
    """Return an entry as the mapping that a file has."""
    return {"code": entry.code, "object": entry.objects[0], **dict(sorted(entry.facts.items()))}


def entry_text(entry: Finding) -> str:
    """Return an entry as one line of a Compose file."""
    pairs = (f"{key}: {_scalar(value)}" for key, value in entry_fields(entry).items())
    return f"{{{', '.join(pairs)}}}"


def unused_entries(spec: StackSpec, running: StackRevision | None) -> Sequence[Finding]:
    """Return the entries that count: an earlier version of the file has not brought them.

    So an entry that stays in the file does not accept the same mistake a second time.
    """
    if running is None or (spec.source and spec.source == running.spec.source):
        return spec.accept
    return [entry for entry in spec.accept if entry not in running.spec.accept]


def _scalar(text: str) -> str:
    if re.fullmatch(r"[\w/.-]*\w", text, re.ASCII) and text.lower() != "null":
        return text
    return json.dumps(text.replace("$", "$$"), ensure_ascii=False)
