"""The exchanges that are compared. A comment names real software that behaves like a case."""

from tests.ingress.peers.cases import characters, connections, requests, responses

_NAMED_GROUPS = requests.GROUPS | responses.GROUPS | connections.GROUPS
GROUPS = characters.SAMPLES | _NAMED_GROUPS
"""The cases that run in CI, by topic."""
LONG_GROUPS = characters.GROUPS | {"crowds": connections.CROWDS}
QUICK_CASES = [case for group in (_NAMED_GROUPS | LONG_GROUPS).values() for case in group]
WAITING_CASES = connections.WAITING
"""Each takes minutes, so they run side by side."""
ALL_CASES = [*QUICK_CASES, *WAITING_CASES]
