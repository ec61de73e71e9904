"""Converts between findings and `Effect`, which a client or a leader of 0.7 uses in a dry run."""

from collections.abc import Iterable, Iterator
from typing import Final

from swarmpy.core.findings.catalogue import confirmations
from swarmpy.pb.effects_pb2 import (
    EFFECT_KIND_DELETES_DATA,
    EFFECT_KIND_DELETES_VALUE,
    EFFECT_KIND_REMOVES,
    EFFECT_KIND_STOPS,
    Effect,
)
from swarmpy.pb.findings_pb2 import Finding

_KINDS: Final = {
    EFFECT_KIND_DELETES_DATA: confirmations.DELETES_DATA,
    EFFECT_KIND_DELETES_VALUE: confirmations.DELETES_VALUE,
    EFFECT_KIND_REMOVES: confirmations.REMOVES_WORKLOAD,
    EFFECT_KIND_STOPS: confirmations.STOPS_WORKLOAD,
}


def as_effects(findings: Iterable[Finding]) -> Iterator[Effect]:
    """Yield the effects about which a client of 0.7 has to ask."""
    numbers = {kind.code: number for number, kind in _KINDS.items()}
    for one in findings:
        if one.code in numbers:
            for subject in one.objects:
                stack = one.facts["stack"]
                yield Effect(kind=numbers[one.code], subject=subject, stack=stack, guarded=True)


def from_effects(effects: Iterable[Effect]) -> Iterator[Finding]:
    """Yield what a person has to confirm. A leader of 0.7 lists the stops on every stack."""
    for one in effects:
        is_deletion = one.kind in {EFFECT_KIND_DELETES_DATA, EFFECT_KIND_DELETES_VALUE}
        if one.kind in _KINDS and (is_deletion or one.guarded):
            yield _KINDS[one.kind](one.subject, stack=one.stack)
