"""Reads the examples in the manual's pages, and compares the output that they show.

| Block | Meaning |
|---|---|
| `console` | Commands after `$ `, each with its output. A line `...` matches any lines. |
| `diff` | An edit of the file that its first line names. `@@` separates its parts. |
| `yaml` | The content that the file in its first line has at this point. |
| `text dns` | All A records of one name, which the client's machine resolves from then on. |
| `text notification` | A message that a receiver gets. |

A command must succeed unless it has the comment `# exits with N`. With a comment `# after ...`,
it is repeated until its output matches. Other blocks are not run.
"""

import difflib
import re
from pathlib import Path

from tests.e2e.paths import REPO_ROOT

BLOCK = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
COMMAND = re.compile(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
OMITTED = "..."
RECOVERY_KEY = r"SWMBAK-1-\S+"
VARIABLE = {
    "KEY": RECOVERY_KEY,
    "TIME": r"\b(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d(:\d\d)?Z?",
    "VERSION": r"(?<![\d.])0\.\d+\.\d+(\.dev\d+)?(\+\w+)?",
    "ENGINE": r"docker \d\S+",
    "ADDRESS": r"\b\d+(\.\d+){3}\b",
    "SIZE": r"\b[\d.]+ ?([kKMG]i?)?B\b",
    "DURATION": r"\b([\d.]+ ?(ms|s|min|m|h))+\b",
    "ID": r"\b([0-9a-f]{7,}|[0-9a-z]{16})\b",
    "HOST": r"\bhost\d\b",
}
"""What differs between two runs. Hosts differ with placement and leader elections."""


def getting_started() -> list[Path]:
    """Return the pages in the order of their links."""
    pages = [REPO_ROOT / "docs/getting-started/install.md"]
    while link := re.search(r"^Next: \[.*\]\((.*)\)", pages[-1].read_text(), re.MULTILINE):
        pages.append(pages[-1].with_name(link[1]))
    return pages


def masked(text: str) -> list[str]:
    for name, pattern in VARIABLE.items():
        text = re.sub(pattern, name, text)
    return [" ".join(line.split()) for line in text.splitlines()]


def matches(shown: str, output: str) -> bool:
    parts = (r"(.*\n)*" if line == OMITTED else re.escape(f"{line}\n") for line in masked(shown))
    return bool(re.fullmatch("".join(parts), "".join(f"{line}\n" for line in masked(output))))


def rewritten(shown: str, output: str) -> str:
    """Return what a page should show. Omitted lines stay so if the lines around them match."""
    if matches(shown, output):
        return shown
    old, lines, result = masked(shown), output.splitlines(), []
    for _, start, end, low, high in difflib.SequenceMatcher(a=old, b=masked(output)).get_opcodes():
        result += [OMITTED] if old[start:end] == [OMITTED] else lines[low:high]
    return "".join(f"{line}\n" for line in result)


def patched(text: str, diff: str) -> str:
    for part in diff.split("@@\n"):
        lines = part.splitlines(keepends=True)
        old, new = ("".join(one[1:] for one in lines if one[0] != sign) for sign in "+-")
        assert text.count(old) == 1, f"not exactly once in the file: {old}"
        text = text.replace(old, new)
    return text


def screen(written: str) -> str:
    """Return what stays on a terminal after progress displays have redrawn their lines."""
    lines, row, column = [""], 0, 0
    for number, code, text in re.findall(r"\x1b\[([\d;?]*)(\w)|([\r\n]|[^\x1b\r\n]+)", written):
        if text == "\n" or code == "B":
            row += int(number or 1)
            lines += [""] * (row + 1 - len(lines))
        elif text == "\r" or code == "G":
            column = 0
        elif code == "A":
            row = max(row - int(number or 1), 0)
        elif code == "K":
            lines[row] = "" if number == "2" else lines[row][:column]
        elif text:
            lines[row] = lines[row][:column].ljust(column) + text + lines[row][column + len(text) :]
            column += len(text)
    return "".join(f"{line.rstrip()}\n" for line in "\n".join(lines).rstrip().splitlines())
