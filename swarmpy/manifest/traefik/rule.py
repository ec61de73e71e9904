"""Parses a Traefik rule, such as `Host(`a.example`) && PathPrefix(`/api`)`, into matches.

Source: https://doc.traefik.io/traefik/routing/routers/#rule (versions 2 and 3)
"""

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import product

from swarmpy.core.routes.hosts.idna_names import ascii_host
from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    PATH_MATCH_REGEX,
    PATH_MATCH_TEXT,
    HeaderMatch,
    HttpMatch,
    PathMatch,
)

_TOKEN = re.compile(r"""\s*(&&|\|\||[!(),]|[A-Za-z]+|`[^`]*`|"(?:[^"\\]|\\.)*")""")
ALTERNATIVES_MAX = 64
_ANY_HOST = re.compile(r"\(?\.[+*]\)?")
_LABEL = r"(?:[A-Za-z0-9-]|[^\x00-\x7f])+"
_ANY_LABEL = re.compile(rf"\(?\[(?:\^\\?\.|[^\].]+)\][+*]\)?((?:\\?\.{_LABEL})+)")
"""A pattern for any single DNS label, followed by a fixed domain."""
_PATHS = {
    "path": PATH_MATCH_EXACT,
    "pathprefix": PATH_MATCH_TEXT,
    "pathregexp": PATH_MATCH_REGEX,
}


def read_rule(text: str) -> list[HttpMatch]:
    """Return the matches of a rule. A request must satisfy any one of them.

    Raises InvalidInput if the rule is invalid or cannot be expressed as matches.
    """
    return _Parser(list(_tokens(text)), text).parse()


def _tokens(text: str) -> Iterator[str]:
    at = 0
    text = text.rstrip()
    while at < len(text):
        found = _TOKEN.match(text, at)
        if found is None:
            raise _syntax_error(text, f"unexpected {text[at : at + 20]!r} at character {at + 1}")
        yield found[1]
        at = found.end()


class _Parser:
    """Grammar: any = all {"||" all}; all = one {"&&" one}; one = "!" one, "(" any ")", matcher."""

    def __init__(self, tokens: list[str], text: str) -> None:
        self._tokens = tokens
        self._text = text
        self._at = 0

    def parse(self) -> list[HttpMatch]:
        found = self._any()
        if self._at < len(self._tokens):
            raise _syntax_error(self._text, f"unexpected {self._tokens[self._at]!r}")
        return found

    def _any(self) -> list[HttpMatch]:
        found = self._all()
        while self._accept("||"):
            found += self._all()
        return found

    def _all(self) -> list[HttpMatch]:
        found = self._one()
        while self._accept("&&"):
            found = [intersect(a, b) for a, b in product(found, self._one())]
            if len(found) > ALTERNATIVES_MAX:
                raise InvalidInput(
                    f"the rule has more than {ALTERNATIVES_MAX} alternatives",
                    remedy="split it into several routers",
                )
        return found

    def _one(self) -> list[HttpMatch]:
        if self._accept("!"):
            return [_negate(self._one())]
        if self._accept("("):
            found = self._any()
            self._expect(")")
            return found
        name = self._next()
        if not name.isalpha():
            raise _syntax_error(self._text, f"found {name!r} instead of a matcher")
        self._expect("(")
        texts = [_unquoted(self._next())]
        while self._accept(","):
            texts.append(_unquoted(self._next()))
        self._expect(")")
        return matches_of(name, texts)

    def _accept(self, token: str) -> bool:
        is_next = self._tokens[self._at : self._at + 1] == [token]
        self._at += is_next
        return is_next

    def _next(self) -> str:
        if self._at == len(self._tokens):
            raise _syntax_error(self._text, "unexpected end")
        self._at += 1
        return self._tokens[self._at - 1]

    def _expect(self, token: str) -> None:
        found = self._next()
        if found != token:
            raise _syntax_error(self._text, f"found {found!r} instead of {token!r}")


def _syntax_error(text: str, found: str) -> InvalidInput:
    return InvalidInput(
        f"invalid rule {text!r}: {found}",
        remedy="write a rule such as Host(`shop.example`) && PathPrefix(`/cart`)",
    )


def _unquoted(token: str) -> str:
    if token[0] not in '`"':
        return token
    return token[1:-1] if token[0] == "`" else re.sub(r"\\(.)", r"\1", token[1:-1])


def matches_of(name: str, texts: Sequence[str]) -> list[HttpMatch]:
    """Return the alternative matches for one matcher. Raises InvalidInput."""
    match name.lower():
        case "path" | "pathprefix" | "pathregexp" as kind:
            return [_path(text, _PATHS[kind]) for text in texts]
        case "host" | "hostheader":
            found = HttpMatch(hosts=[ascii_host(text).lower() for text in texts])
        case "hostregexp":
            hosts = [_hosts(text) for text in texts]
            found = HttpMatch(hosts=hosts if all(hosts) else [])
        case "method":
            found = HttpMatch(methods=[text.upper() for text in texts])
        case "clientip":
            found = HttpMatch(clients=texts)
        case "header" | "headers" if len(texts) == 2:
            found = HttpMatch(headers=[HeaderMatch(name=texts[0], value=texts[1])])
        case "headerregexp" | "headersregexp" if len(texts) == 2:
            header = HeaderMatch(name=texts[0], value=_unanchored(texts[1]), regex=True)
            found = HttpMatch(headers=[header])
        case _:
            raise InvalidInput(
                f"matcher {name} with {len(texts)} argument(s) is not supported",
                remedy="use Host, HostRegexp, Path, PathPrefix, PathRegexp, Method, Header, "
                "HeaderRegexp or ClientIP",
            )
    return [found]


def _unanchored(pattern: str) -> str:
    """Convert Traefik's unanchored pattern to one that matches the whole value."""
    return f".*({pattern}).*"


def _hosts(pattern: str) -> str:
    """Convert a host pattern to a wildcard, or "" for any host. Accepts v2's {name:pattern}."""
    plain = re.sub(r"\{\w+(?::([^{}]*))?\}", lambda found: found[1] or "[^.]+", pattern)
    plain = plain.removeprefix("^").removesuffix("$")
    if _ANY_HOST.fullmatch(plain):
        return ""
    label = _ANY_LABEL.fullmatch(plain)
    if label is None:
        raise InvalidInput(
            f"host pattern {pattern!r} is not supported",
            remedy=r"use ^[^.]+\.shop\.example$ for any subdomain, or .+ for any host",
        )
    return ascii_host("*" + label[1].replace("\\", "")).lower()


def _path(text: str, kind: PathMatch.ValueType) -> HttpMatch:
    """Return a path match. A path with v2's {name} or {name:pattern} becomes a regex."""
    if kind == PATH_MATCH_REGEX:
        return HttpMatch(path=_unanchored(text), path_match=kind)
    if "{" not in text:
        return HttpMatch(path=text, path_match=kind)
    parts = re.split(r"\{[^:{}]+(?::((?:[^{}]|\{[^{}]*\})*))?\}", text)
    pattern = "".join(
        f"({part or '[^/]+'})" if number % 2 else re.escape(part)
        for number, part in enumerate(parts)
    )
    pattern += ".*" if kind == PATH_MATCH_TEXT else ""
    return HttpMatch(path=pattern, path_match=PATH_MATCH_REGEX)


def _negate(matches: list[HttpMatch]) -> HttpMatch:
    if any(one.hosts or one.unless for one in matches):
        raise InvalidInput(
            "! before Host or before another ! is not supported",
            remedy="route the excluded requests with a router of higher priority",
        )
    return HttpMatch(unless=map(_with_pattern, matches))


def _with_pattern(match: HttpMatch) -> HttpMatch:
    """Convert the match's path to a regex."""
    if match.path and match.path_match != PATH_MATCH_REGEX:
        rest = ".*" if match.path_match == PATH_MATCH_TEXT else ""
        match.path, match.path_match = re.escape(match.path) + rest, PATH_MATCH_REGEX
    return match


def intersect(a: HttpMatch, b: HttpMatch) -> HttpMatch:
    """Return the intersection of two matches. Raises InvalidInput if it cannot be expressed."""
    match = HttpMatch(headers=[*a.headers, *b.headers], unless=[*a.unless, *b.unless])
    match.hosts.extend(_common("Host", a.hosts, b.hosts))
    match.methods.extend(_common("Method", a.methods, b.methods))
    match.clients.extend(_common("ClientIP", a.clients, b.clients))
    longer, other = (a, b) if len(a.path) >= len(b.path) else (b, a)
    if other.path and not _covers(other, longer):
        raise InvalidInput(
            f"paths {a.path} and {b.path} cannot be combined with &&",
            remedy="use a single path",
        )
    match.path, match.path_match = longer.path, longer.path_match
    return match


def _covers(prefix: HttpMatch, path: HttpMatch) -> bool:
    """Return whether `prefix` matches every path that `path` matches."""
    is_text: Callable[[HttpMatch], bool] = lambda one: one.path_match != PATH_MATCH_REGEX  # noqa: E731
    begins = path.path.startswith(prefix.path) and is_text(prefix) and is_text(path)
    return begins and (prefix.path_match == PATH_MATCH_TEXT or prefix == path)


def _common(what: str, a: Sequence[str], b: Sequence[str]) -> list[str]:
    if not a or not b:
        return [*a, *b]
    found = [one for one in a if one in b]
    if not found:
        raise InvalidInput(
            f"the rule requires two different values of {what} and never matches",
            remedy="combine them with ||",
        )
    return found
