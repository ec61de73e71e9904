"""A broken promise, and the rule by which a finding excuses it."""

import re
from dataclasses import dataclass

FINDING = re.compile(r"(?:(?:risk|warning|note): |(?=\w+   ))(.*?)(?: \(cause: (\w+)\))? \[(\w+)\]")
"""A line with a finding, or a row of a failed deployment's table that has one as its reason."""
NEED_CONSENT = frozenset({
    "StartsEmpty", "DataHidden", "AnonymousDataLeft", "SuccessorStartsEmpty", "EarlierDataUnused",
    "DirectoryStartsEmpty", "UpdateStartsEmpty", "LessProtection", "OldVersionOnChangedData",
    "UpdateInterruptsMigration",
})  # fmt: skip
"""These excuse harm only as a risk that was accepted, unless the command is an emergency."""


@dataclass(frozen=True)
class Excuse:
    """The findings that announce a violation."""

    objects: tuple[str, ...]
    """It names one of these."""
    codes: str
    """It has one of these causes, or else codes. They are separated by spaces."""
    is_outcome: bool = False
    """The command can only know it after the harm."""
    is_said_once: bool = False
    """It is a note about new data, which later deployments do not repeat."""

    def code_in(self, line: str, *, is_emergency: bool = False) -> str:
        """Return the code with which a line announces the violation, or ""."""
        found = FINDING.fullmatch(line)
        code = found and (found[2] or found[3])
        if code not in self.codes.split():
            return ""
        if code in NEED_CONSENT and not (line.startswith("risk:") or is_emergency):
            return ""
        is_shortened = line.startswith("note:") and re.search(r" and \d+ more", line)
        is_named = any(mentions(found[1], name) for name in self.objects)
        return code if is_named or is_shortened else ""


@dataclass(frozen=True)
class Violation:
    promise: int
    """1 to 6, or 0 for a crash of the simulation."""
    kind: str
    at_s: float
    """When the harm began."""
    message: str
    circumstances: frozenset[str] = frozenset()
    """Facts of the scenario that tell one cause from another."""
    excuse: Excuse | None = None

    def __str__(self) -> str:
        details = ", ".join(sorted(self.circumstances))
        return (
            f"promise {self.promise}, {self.kind} ({details}) at {self.at_s:.0f} s: {self.message}"
        )


def circumstances(*always: str, **conditions: object) -> frozenset[str]:
    """Return the given names, and those of the conditions that hold."""
    holding = (name.replace("_", "-") for name, holds in conditions.items() if holds)
    return frozenset(filter(None, (*always, *holding)))


def mentions(text: str, name: str) -> bool:
    """Return whether the text has the whole name: "shop_db" is not in "shop_db2"."""
    return re.search(rf"(?<!\w){re.escape(name)}(?!\w)", text) is not None
