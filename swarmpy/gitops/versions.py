"""Orders tags as versions, in the notations of Semantic Versioning and PEP 440."""

import re
from collections.abc import Iterable
from math import inf
from typing import Final

from swarmpy.pb.git_pb2 import GitSourceSpec

_PRE_RELEASE: Final = re.compile(
    r"(.*?\d\.\d+(?=-|[._]?[abc]\d+(?:\.|$))"
    r"|.*?\d(?=[-._]?(?:alpha|beta|dev|pre|preview|rc|snapshot)(?![a-z])))(.+)"
)
_Parts = list[tuple[float, str]]


def highest_first(refs: Iterable[str], spec: GitSourceSpec) -> list[str]:
    """Sort the tags that match `spec.tag`, and drop the pre-releases if the spec says so."""
    suffix = "".join(re.findall(r"\*(-[\w.-]+)$", spec.tag))  # v*-prod is not a pre-release
    keys = {ref: _sort_key(ref.removesuffix(suffix)) for ref in sorted(refs, reverse=True)}
    kept = (
        ref for ref, (_, is_final, *_) in keys.items() if is_final or not spec.skip_pre_releases
    )
    return sorted(kept, key=keys.__getitem__, reverse=True)


def _sort_key(tag: str) -> tuple[_Parts, bool, _Parts, _Parts]:
    version, _, build = tag.lower().partition("+")
    match = _PRE_RELEASE.fullmatch(version)
    release, pre = match.groups() if match else (version, "")
    release = re.sub(r"(\.0)+$", "", release)
    return _parts(release), not pre, _parts(re.sub(r"^\.?dev", "0.", pre), inf), _parts(build)


def _parts(text: str, word_rank: float = -1) -> _Parts:
    """Split into numbers and words. Among numbers, a word sorts as `word_rank`."""
    found = re.findall(r"([^\W\d_]+)|(\d{1,100})", text)
    return [(word_rank if word else int(number), word) for word, number in found]
