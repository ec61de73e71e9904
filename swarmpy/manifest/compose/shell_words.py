r"""Splits a `command` or `entrypoint` string into arguments, as Compose does.

No shell is involved, and the rules differ from POSIX and `shlex`: a backslash escapes any
character, also inside double quotes; `\n` and `\t` are a newline and a tab; `$(...)` and
backquotes are kept verbatim; an unquoted `;`, `&`, `|`, `<` or `>` ends the command.
"""

import re

_TOKEN = re.compile(
    r"""
      (?P<space>[ \t\r\n]+)
    | (?P<operator>[;&|<>])
    | '(?P<single>[^']*)'
    | "(?P<double>(?>(?:[^"\\]++|\\.)*))"
    | (?P<escape>\\.)
    | (?P<text>`(?>(?:[^`\\]++|\\.)*)`|[^ \t\r\n;&|<>'"\\`(]+|[`(])
    """,
    re.VERBOSE | re.DOTALL,
)
_PARENTHESES = re.compile(r"\((?>(?:[^()\\]++|\\.)*)\)", re.DOTALL)
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)


def split_words(line: str) -> tuple[list[str], str]:
    """Return the arguments, and the ignored rest of the line from the first shell operator on.

    Raises:
        ValueError: a quote is not closed, or the line ends with a backslash.
    """
    words: list[list[str]] = []
    in_word, position = False, 0
    while position < len(line):
        token = _TOKEN.match(line, position)
        if token is None:
            is_escape = line[position] == "\\"
            raise ValueError("trailing backslash" if is_escape else "no closing quote")
        if token["operator"]:
            if token[0] == ">" and in_word and re.fullmatch("[0-9]+", "".join(words[-1])):
                words.pop()  # the file descriptor of a redirection such as 2>
            break
        position = token.end()
        if token["space"]:
            in_word = False
            continue
        if not in_word:
            words.append([])
            in_word = True
        text = _unquote(token)
        follows_dollar = token[0] == "(" and words[-1] and words[-1][-1].endswith("$")
        if follows_dollar and (substitution := _PARENTHESES.match(line, token.start())):
            text, position = substitution[0], substitution.end()
        if text:
            words[-1].append(text)
    return ["".join(parts) for parts in words], line[position:]


def _unquote(token: re.Match[str]) -> str:
    text = token[token.lastgroup or 0]
    if token.lastgroup in {"double", "escape"}:
        return _ESCAPE.sub(lambda match: {"n": "\n", "t": "\t"}.get(match[1], match[1]), text)
    return text
