"""No request gets to a version through weaker restrictions than its own file has."""

import pytest

from swarmpy.core.release.rollback.restrictions import restricted_parts
from swarmpy.core.routes.table import ingress_table
from swarmpy.pb.http_pb2 import HttpFilter, RouteSpec
from swarmpy.pb.objects_pb2 import Route

OFFICE = HttpFilter(ip_allow_list={"ranges": ["192.0.2.0/24"]})
ANYONE = HttpFilter(ip_allow_list={"ranges": ["0.0.0.0/0"]})
OLD_LOGIN = HttpFilter(basic_auth={"realm": "old"})
NEW_LOGIN = HttpFilter(basic_auth={"realm": "new"})


def route(hosts, path="", *filters, service="web"):
    matches = [{"hosts": hosts.split(), "path": path}]
    return RouteSpec(matches=matches, filters=filters, backends=[{"service": service}])


def parts(stored, *, earlier=(), newest=()):
    return {
        match.hosts[0] + match.path: list(part.filters)
        for one in stored
        for part in restricted_parts(one, stored, [earlier], newest)
        for match in part.matches
    }


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ([route("a", "", OFFICE)], [route("a")], {"a": [OFFICE]}),
        ([route("a", "", OFFICE)], [route("a", "", OFFICE)], {}),
        ([route("a", "", OFFICE)], [route("a", "", ANYONE)], {"a": [OFFICE, ANYONE]}),
        ([route("a", "", OFFICE)], [route("b")], {"b": [OFFICE]}),
        ([route("a", "", OFFICE), route("b")], [route("a b")], {"a": [OFFICE]}),
        ([route("a", "/admin", OFFICE), route("a")], [route("a")], {"a/admin": [OFFICE]}),
        ([route("a", "", OFFICE), route("b")], [route("a", "/x")], {"a/x": [OFFICE]}),
        ([route("a", "", OFFICE), route("a", "/x")], [route("a", "/x")], {}),
        ([route("a", "", OFFICE), route("a", "/x")], [route("a")], {"a": [OFFICE], "a/x": []}),
        ([route("a", "", OLD_LOGIN)], [route("a", "", NEW_LOGIN)], {}),
        ([route("a", "", OFFICE, service="other")], [route("a")], {}),
    ],
)
def test_the_restrictions_of_the_old_version_stay(old, new, expected):
    assert parts(new, earlier=old) == expected


@pytest.mark.parametrize(
    ("restored", "failed", "expected"),
    [
        ([route("a")], [route("a"), route("a", "/admin", OFFICE)], {"a/admin": [OFFICE]}),
        ([route("a")], [route("b", "", OFFICE)], {}),
        ([route("a", "", OLD_LOGIN)], [route("a", "", NEW_LOGIN)], {"a": [NEW_LOGIN]}),
    ],
)
def test_the_restrictions_of_the_failed_release_stay(restored, failed, expected):
    assert parts(restored, earlier=restored, newest=failed) == expected


def test_a_restricted_part_precedes_its_route():
    part = RouteSpec(matches=[{"hosts": ["a"]}], filters=[OFFICE])
    table = ingress_table([Route(id="r", spec=route("a b"), restricted_parts=[part])], [])
    assert [list(one.filters) for one in table.routes] == [[OFFICE], []]
