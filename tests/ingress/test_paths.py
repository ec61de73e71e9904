"""Paths are forwarded as received on request, and no spelling reaches a restricted path."""

import posixpath
import re
from urllib.parse import unquote, urljoin, urlsplit

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from swarmpy.pb.http_pb2 import BALANCING_ROUND_ROBIN, PATH_MATCH_TEXT
from tests.ingress.support.backend import backend
from tests.ingress.support.harness import get, run_worker, status_of
from tests.ingress.support.http2 import Http2
from tests.ingress.support.stacks import routed
from tests.support.examples import examples

USER = "me:$$apr1$$H6uskkkW$$IgXLP6ewTrSuBkTrqE8wj/"
ROUTES = f"""[
    {{path: /}},
    {{path: /img, preserve_path: true}},
    {{path: /img/private, allow: 192.0.2.1}},
    {{path: /admin, basic_auth: '{USER}'}},
    {{path: /sso, forward_auth: 'http://auth/', preserve_path: true}},
    {{path: /strip, preserve_path: true, strip_prefix: /strip}},
    {{path: /files, preserve_path: true, replace_prefix: /public}},
    {{path: /plain, replace_prefix: /public}},
    {{path: '/a%7Cb{{', allow: 192.0.2.1}},
    {{path: '/re%7C[0-9]+', path_match: regex, allow: 192.0.2.1}},
    {{path: /metrics, path_match: exact, allow: 192.0.2.1}},
    {{path: /über, replace_prefix: /over}},
]"""


@pytest.fixture(scope="module")
def site():
    with backend() as web, run_worker(routed(ROUTES, web=web.port)) as worker:
        yield worker, web


@pytest.mark.parametrize(
    ("received", "forwarded"),
    [
        ("/img/sig/https://a.example//b.png?x=//", None),
        ("/img/%7euser/a%2Fb/./c/../d", None),
        ("//img/a", None),
        ("/projects/a%2Fb", None),
        ("/Admins/", None),
        ("/metrics/help", None),
        ("/a//b/%7e/../c", "/a/b/c"),
        ("/img/../a//b", "/a/b"),
        ("/strip/https://a.example/%41", "/https://a.example/%41"),
        ("/files//a", "/public//a"),
        ('/a|^`{}<>"[]\\;b#c', None),
        ("/%C3%BCber/%C3%BC", "/over/%C3%BC"),
    ],
)
def test_the_upstream_gets_the_path(site, received, forwarded):
    worker, web = site
    assert status_of(worker.send(get(received))) == 200
    assert web.requests[-1].target == (forwarded or received)
    client = Http2(worker.connect())
    with client.sock:
        assert client.response(client.request(received)).headers[":status"] == "200"
    assert web.requests[-1].target == (forwarded or received)


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/img/../admin", 401),
        ("/img//private", 403),
        ("/img/%70rivate/a", 403),
        ("/img/%2e%2e/sso", 400),
        ("//sso", 503),
        ("/admin/../img/a", 400),
        ("/%61dmin/%2e%2e/img", 400),
        ("/sso/../img/a", 400),
        ("/img/private//../a", 400),
        ("/img/..%2fadmin", 400),
        ("/img/%2e%2e%5Cadmin", 400),
        ("/img/..;x/admin", 400),
        ("/img/private%2Fa", 400),
        ("/img/%2fprivate", 400),
        ("/admin%2fusers", 400),
        ("/a/..%2fadmin", 400),
        ("/%2fsso", 400),
        ("/sso/secret/../open", 400),
        ("/files/../files/a", 400),
        ("/files/a/..%2f..%2fb", 400),
        ("/plain/..%2fb", 400),
        ("/%73trip/a", 400),
        ("//strip/a", 400),
        ("/admin\\users", 400),
        ("/a/..\\admin", 400),
        ("/\\host/admin", 400),
        ("/admin#", 400),
        ("/admin;a/users", 400),
        ("/%%361dmin", 400),
        ("/sso/secret\\a", 400),
        ("/plain/..\\b", 400),
        ("/a|b{", 403),
        ("/a%7cb%7B/c", 403),
        ("/re|1", 403),
        ("/re%7c1", 403),
        ("/Admin/", 400),
        ("/%41DMIN/users", 400),
        ("/img/Private", 400),
        ("/a/..%2fAdmin", 400),
        ("/metrics/", 400),
        ("/Metrics", 400),
        ("/RE|1/", 400),
    ],
)
def test_no_spelling_bypasses_a_restriction_or_a_prefix(site, path, status):
    worker, web = site
    count = len(web.requests)
    assert status_of(worker.send(get(path))) == status
    assert len(web.requests) == count


def _resolved(path):
    return posixpath.normpath(re.sub("/+", "/", path))


def _as_relative_url(path):
    try:
        return urlsplit(urljoin("http://x", re.sub("(?i)%2e", ".", path.replace("\\", "/")))).path
    except ValueError:  # it reads a part with a bracket as an invalid host
        return ""


SERVERS = {
    "literal": lambda path: path,
    "WSGI": unquote,
    "nginx": lambda path: _resolved(unquote(path.partition("#")[0])),
    "IIS": lambda path: _resolved(unquote(path).replace("\\", "/")),
    "Tomcat": lambda path: _resolved(unquote(re.sub(";[^/]*", "", path))),
    "Node's URL": _as_relative_url,
    "Express": lambda path: path.lower().removesuffix("/"),
    "ASP.NET": lambda path: _resolved(unquote(path).replace("\\", "/")).lower(),
}
"""Models of how servers find the resource of a path."""
RESTRICTED = re.compile(r"/(admin|img/private|a(\||%7[Cc])b\{)(/|$)|/metrics$")
WORDS = ["admin", "%61dmin", "%%361dmin", "img", "private", "a|b{", "a%7cb%7B", "x", "", "."]
WORDS += ["..", "%2e%2E", ".%%32e", "Admin", "%41dmin", "PRIVATE", "metrics", "Metrics"]
SEPARATORS = st.sampled_from(["/", "/", "/", "\\", "%2f", "%5C", ";", ";/", "#", "#/", "//"])
PRINTABLE = st.sampled_from([chr(code) for code in range(33, 127) if chr(code) != "?"])
PATHS = st.lists(st.tuples(st.sampled_from(WORDS), SEPARATORS | PRINTABLE), max_size=4).map(
    lambda parts: "/" + "".join(word + separator for word, separator in parts)
)


@pytest.mark.slow
@settings(max_examples=examples(2000), deadline=None)
@given(start=PATHS, end=st.sampled_from(WORDS))
@example(start="/x\\..\\", end="admin")
@example(start="/img/private;/", end="x")
@example(start="/metrics/", end="")
@example(start="/x\\..\\", end="Admin")
def test_no_server_finds_a_restricted_resource_in_a_forwarded_path(site, start, end):
    worker, web = site
    if status_of(worker.send(get(start + end))) == 200:
        target = web.requests[-1].target
        assert not [name for name, read in SERVERS.items() if RESTRICTED.match(read(target))]


def test_a_text_prefix_cannot_be_extended_to_a_parent_segment():
    with backend() as web:
        table = routed("{path: /api, replace_prefix: /v1}", web=web.port)
        table.routes[0].matches[0].path_match = PATH_MATCH_TEXT
        with run_worker(table) as worker:
            assert status_of(worker.send(get("/api../admin"))) == 400
            assert status_of(worker.send(get("/api.v2"))) == 200


def test_each_task_gets_the_prefix_of_its_version():
    with backend() as new, backend() as old:
        table = routed("{path: /api}", web=new.port)
        [pool] = table.pools.values()
        pool.policy.balancing = BALANCING_ROUND_ROBIN
        pool.upstreams.add(id="old", task_id="old", host="127.0.0.1", port=old.port)
        table.routes[0].task_prefixes.add(task_ids=["old"], filters=[{"replace_prefix": "/v1"}])
        body = b"a\r\n\r\nb"
        request = (
            b"POST /api/a?b HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 6\r\n\r\n"
        )
        with run_worker(table) as worker:
            for _ in range(20):
                assert status_of(worker.send(request + body)) == 200
            assert status_of(worker.send(get("/api/..%2fadmin"))) == 400
    assert {(one.target, one.body) for one in new.requests} == {("/api/a?b", body)}
    assert {(one.target, one.body) for one in old.requests} == {("/v1/a?b", body)}


def test_a_pattern_restricts_a_path_in_any_letter_case():
    routes = "[{path: /}, {path: '(?i)/admin(/.*)?', path_match: regex, allow: 192.0.2.1}]"
    with backend() as web, run_worker(routed(routes, web=web.port)) as worker:
        statuses = [status_of(worker.send(get(path))) for path in ("/Admin/a", "/ADMIN", "/Admins")]
    assert statuses == [403, 403, 200]


@pytest.mark.parametrize(
    "path", ["/img//x/%61/a%2Fb/c\\d;e%2Ff/./g//../h#i", "/img/" + "a;" * 50_000]
)
def test_a_path_that_is_too_costly_to_check_is_refused_only_beside_a_restriction(site, path):
    worker, web = site
    assert status_of(worker.send(get(path))) == 400
    with run_worker(routed("{preserve_path: true}", web=web.port)) as unrestricted:
        assert status_of(unrestricted.send(get(path))) == 200


@pytest.mark.parametrize("host", ["office", "OFFICE.", "office:80", "office:x", "office:80:80"])
def test_no_spelling_of_a_restricted_host_reaches_the_route_for_all_hosts(host):
    routes = "[{path: /}, {host: office, allow: 192.0.2.1}]"
    with backend() as web, run_worker(routed(routes, web=web.port)) as worker:
        request = get("/").replace(b"Host: x", f"Host: {host}".encode())
        assert status_of(worker.send(request)) == 403
        assert status_of(worker.send(get("/"))) == 200
