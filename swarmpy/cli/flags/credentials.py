"""Reads the file with a repository's credentials, which a shell also reads: `. ./s3.env`.

A value means what it means in a shell, but nothing is run. Where a shell would fail or drop a part
of it, the text is taken literally, with a warning: generated secrets contain such characters, and
are pasted without quotes. Compose's format (manifest/dotenv.py) has other escapes than a shell.
No message quotes the file.
"""

import os
import re
from collections import ChainMap
from collections.abc import Mapping, Sequence
from typing import Final

from swarmpy.cli.flags.parse import read_env_file_text, variables
from swarmpy.cli.output.messages import warn
from swarmpy.errors import InvalidInput
lazy from swarmpy.manifest.text_file import require_unicode

_NAME: Final = r"[A-Za-z_][A-Za-z0-9_]*+"
_BLANK: Final = r"[^\S\n]"
_SKIPPED: Final = re.compile(r"(?:\s|;|\\\n|#.*|set [-+].*)*")
_START: Final = re.compile(rf"(?:export{_BLANK}++)?({_NAME})(?:{_BLANK}*+(=)(?:{_BLANK}++(?!#))?)?")
_QUOTED: Final = r"""'[^']*+'|"(?:[^"\\]|\\[\s\S])*\""""
_WORD: Final = re.compile(
    rf"""(?:{_QUOTED})?(?:[^\s'"\\;&|<>()]|\\[^\w\n]|'[^'\n]*+'|"[^"\n]*+")*"""
)
"""Only the first quotes may span lines."""
_END: Final = re.compile(
    rf"{_BLANK}*+(?:;{_BLANK}*+)?(?:$|(?<=\s)(?:#|\\$|export\s|{_NAME}=))|;export\s", re.MULTILINE
)
_EXPORTED_NAMES: Final = re.compile(
    rf"export(?:{_BLANK}++{_NAME})+{_BLANK}*+(?:#.*)?$", re.MULTILINE
)
_REFERENCE: Final = rf"\$(?:\{{({_NAME})(?::-([^}}]*+))?\}}|({_NAME}))?"
_IN_DOUBLE_QUOTES: Final = re.compile(rf"""{_REFERENCE}|\\[$`"\\\n]""")
_UNQUOTED: Final = re.compile(rf"{_REFERENCE}|\\.|{_QUOTED}|^~(?=/)")
_COMMAND: Final = re.compile(r'"?(?:\$\(.*\)|`.*`)"?')


def read_credentials(texts: Sequence[str], files: Sequence[str]) -> dict[str, str]:
    """Return the variables of `files`, overridden by `NAME[=VALUE]` arguments.

    Raises:
        InvalidInput: a file cannot be read, or has something else than assignments.
    """
    found: dict[str, str] = {}
    for path in files:
        _read(re.sub(r"\r\n?", "\n", read_env_file_text(path)), path, found)
    return found | variables(texts)


def _read(text: str, path: str, found: dict[str, str]) -> None:
    known, position, line, counted = ChainMap(found, dict(os.environ)), 0, 1, 0
    while (position := position + len(_matched(_SKIPPED, text, position))) < len(text):
        line, counted = line + text.count("\n", counted, position), position
        start, exported = _START.match(text, position), _matched(_EXPORTED_NAMES, text, position)
        if start and start[2]:
            where = f"{path}:{line}: the value of {start[1]}"
            found[start[1]], position = _value(text, start.end(), known, where)
            require_unicode(found[start[1]], f"{path}:{line}")
        elif start and (exported or _END.match(text, start.end())):
            names = exported.partition("#")[0].split()[1:] or [start[1]]
            found.update({name: known[name] for name in names if name in known})
            position += len(exported or start[0])
        elif text[position] == "[":
            raise InvalidInput(
                f"{path}:{line}: a [section], as in an AWS credentials file, is not supported",
                remedy="write a file with the lines AWS_ACCESS_KEY_ID=... and "
                "AWS_SECRET_ACCESS_KEY=...",
            )
        else:
            require_unicode(text[position:].partition("\n")[0], f"{path}:{line}")
            raise InvalidInput(
                f"{path}:{line}: expected NAME=VALUE", remedy="write one per line, as for sh"
            )


def _value(text: str, start: int, known: Mapping[str, str], where: str) -> tuple[str, int]:
    """Return the value that begins at `start`, and the position after it."""
    line = _matched(re.compile(".*"), text, start)
    literal, word = re.split(r"\s#", line)[0].rstrip(), _matched(_WORD, text, start)
    if _COMMAND.fullmatch(literal):
        raise InvalidInput(
            f"{where} is a command, which is not run",
            remedy="export the variable in your shell, and pass its name with --env",
        )
    is_literal = not _END.match(text, start + len(word))
    has_dollar = False

    def replace(match: re.Match[str]) -> str:
        nonlocal has_dollar
        part, name, default = match[0], match[1] or match[3], match[2]
        if part[0] == "$":
            if default is not None:
                return known.get(name) or default
            if name in known and name != "_":  # which a shell sets itself
                return known[name]
            has_dollar = True
            return part
        if part[0] == '"':
            return _IN_DOUBLE_QUOTES.sub(replace, part[1:-1])
        if part[0] == "\\":
            return part[1].strip("\n")
        return known.get("HOME", "~") if part == "~" else part[1:-1]

    value = literal if is_literal else _UNQUOTED.sub(replace, word)
    if is_literal or has_dollar:
        warn(f"{where} is taken literally; put it in single quotes for a shell to read the same")
    elif (
        value != literal
        and len(literal.split()) == 1
        and not word.startswith(("'", '"', "$", "~/"))
    ):
        warn(f"{where} is read as a shell reads it; put it in single quotes to take it literally")
    return value, start + len(line if is_literal else word)


def _matched(pattern: re.Pattern[str], text: str, position: int) -> str:
    match = pattern.match(text, position)
    return match[0] if match else ""
