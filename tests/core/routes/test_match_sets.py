"""The comparison of matches agrees with the matcher."""

from itertools import product

from swarmpy.core.routes.match_sets import covers
from swarmpy.core.routes.matcher import Matcher, Rule
from swarmpy.pb.http_pb2 import PATH_MATCH_REGEX, HttpMatch, PathMatch

PATHS = ("/", "/a", "/a/", "/ab", "/a/b")


def selected(match):
    matcher = Matcher([[Rule(match)]])
    paths = (f"{path}{rest}".encode() for path in PATHS for rest in ("", "x", "/x"))
    requests = product(paths, (b"GET", b"PUT", b"POST"))
    return {one for one in requests if matcher.find(b"host", *one, b"", "")}


def test_a_match_covers_another_if_it_selects_all_its_requests():
    cases = product(("", *PATHS), PathMatch.values(), ([], ["GET"], ["PUT", "GET"]))
    matches = [HttpMatch(path=path, path_match=kind, methods=names) for path, kind, names in cases]
    for (a, of_a), (b, of_b) in product([(one, selected(one)) for one in matches], repeat=2):
        if covers(a, b) or PATH_MATCH_REGEX not in {a.path_match, b.path_match}:
            assert covers(a, b) == (of_a >= of_b), (a, b)
