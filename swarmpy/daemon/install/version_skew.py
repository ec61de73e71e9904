"""The version skew policy: the nodes of a swarm are at most one minor version apart."""

import re
from collections.abc import Mapping

_VERSION = re.compile(r"([0-9]+)\.([0-9]+)")


def are_compatible(first: str, second: str) -> bool:
    """Return whether two versions may share a swarm. An unknown version is not a conflict."""
    matches = [match for text in (first, second) if (match := _VERSION.match(text))]
    if len(matches) < 2:
        return True
    (old_major, old_minor), new = sorted((int(match[1]), int(match[2])) for match in matches)
    return new in {(old_major, old_minor), (old_major, old_minor + 1), (old_major + 1, 0)}


def skew_problem(target: str, node_versions: Mapping[str, str]) -> str:
    """Return why a node cannot move to `target` in a swarm with these nodes, or "" if it can."""
    conflicts = [
        f"{name} runs {version}"
        for name, version in sorted(node_versions.items())
        if not are_compatible(target, version)
    ]
    if not conflicts:
        return ""
    return f"{target} is more than one minor version away from the swarm: {', '.join(conflicts)}"
