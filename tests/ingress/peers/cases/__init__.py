"""The exchanges that are compared. A comment names real software that behaves like a case."""

from __future__ import annotations

from tests.ingress.peers.cases import characters, connections, requests, responses

GROUPS = characters.GROUPS | requests.GROUPS | responses.GROUPS | connections.GROUPS
"""The cases that run in CI, by topic."""
LONG_GROUPS = characters.LONG_GROUPS
QUICK_CASES = [case for group in (GROUPS | LONG_GROUPS).values() for case in group]
WAITING_CASES = connections.WAITING
"""Each takes minutes, so they run side by side."""
ALL_CASES = [*QUICK_CASES, *WAITING_CASES]
