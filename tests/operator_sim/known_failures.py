"""The promises that SwarmPy breaks today. Each is also in tests/tidy/guarantee_limits.toml.

Every entry has a shrunk scenario, examples/NAME.json. Its test fails once that no longer shows the
failure: then delete it from both lists, and keep the example.
"""

from pathlib import Path

from tests.operator_sim.oracle import Violation

EXAMPLES = Path(__file__).with_name("examples")

KNOWN_FAILURES: dict[str, str] = {
    "errors-deployed-again-during-rollback": (
        "previous-version-down|false-history errors repeated-while-down"
    ),
    "held-request-keeps-its-prefix": "failed-requests 404 concurrent slow-start",
    "pause-in-traffic-delays-rollback": "previous-version-down|false-history errors paused-traffic",
    "repeated-wrong-check-restarts-twice": (
        "start-interrupted wrong-check repeated-dependency !data"
    ),
    "rollback-restores-an-absent-source": "missing-data directory absent-again",
    "rollback-to-a-release-that-has-not-crashed-yet": (
        "rollback-to-bad-version|previous-version-down not-failed-yet"
    ),
    "two-bad-releases-with-data": (
        "previous-version-down|incomplete-rollback|false-history second-flaw-on-data"
    ),
}
"""Name -> signature. Each word is a violation's kind or one of its circumstances. "a|b" is
either, and "!a" must be absent.
"""


def name_of(violation: Violation) -> str:
    """Return the first known failure that matches, or ""."""
    facts = {violation.kind, *violation.circumstances}

    def holds(word: str) -> bool:
        return word[1:] not in facts if word[0] == "!" else not facts.isdisjoint(word.split("|"))

    matching = (name for name, words in KNOWN_FAILURES.items() if all(map(holds, words.split())))
    return next(matching, "")
