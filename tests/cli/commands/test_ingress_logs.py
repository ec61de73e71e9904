"""`swarmpy ingress logs` and `swarmpy ingress top --clients`."""

import json

import pytest

from swarmpy import SyncClient
from swarmpy.cli.commands.networking import ingress_requests
from swarmpy.client.api import routes
from swarmpy.pb.access_log_pb2 import NodeAccessLog
from swarmpy.pb.ingress_local_pb2 import IngressRequest
from tests.client.served import served
from tests.support.fakes.ingress import FakeIngress


class Router(FakeIngress):
    """Returns its stored entries in pages of two, and one new request for each cursor."""

    stored = ()

    async def read_log(self, request):
        query, result = request.query, NodeAccessLog(cursor=request.cursor + 1)
        if query.limit:
            found = [one for one in self.stored if one.at_ms <= (query.until_ms or one.at_ms)]
            result.requests.extend(found[-2:])
            result.continues_until_ms = found[-2].at_ms - 1 if len(found) > 2 else 0
        elif request.cursor:
            result.requests.add(at_ms=request.cursor, id=f"new{request.cursor}")
            result.clients.add(address="192.0.2.1", requests=3)
        return result


@pytest.fixture
def swarm():
    def add_routers(simulation):
        for host in simulation.hosts.values():
            host.ingress = Router()

    with served(add_routers) as swarm:
        store(swarm, "m1", *(IngressRequest(at_ms=at_ms) for at_ms in (1, 4, 5, 6, 8)))
        store(swarm, "w1", *(IngressRequest(at_ms=at_ms) for at_ms in (2, 3, 7)))
        yield swarm


def store(swarm, name, *entries):
    swarm.simulation.hosts[name].ingress.stored = entries


@pytest.mark.parametrize(
    ("flags", "times"), [([], [1, 2, 3, 4, 5, 6, 7, 8]), (["-n", "4"], [5, 6, 7, 8]), (["-n0"], [])]
)
def test_the_pages_of_all_nodes_are_merged_in_time_order(run, flags, times):
    result = run("ingress", "logs", "--format", "json", *flags)
    assert [row["at_ms"] for row in json.loads(result.stdout)] == times
    assert not result.stderr


@pytest.mark.parametrize(
    ("flags", "times"),
    [
        (["--status", "404", "--status", "5xx"], [1, 4]),
        (["--slower-than", "1500ms"], [4, 5]),
        (["--slower-than", "1500ms", "--status", "200"], [5]),
        (["--status", "404", "-n", "1"], [1]),
    ],
)
def test_requests_are_filtered_also_if_a_node_ignores_the_filters(run, swarm, flags, times):
    rows = [(1, 404, 0.1), (4, 502, 3.0), (5, 200, 2.0), (6, 200, 1.5), (8, 200, 0.1)]
    store(swarm, "m1", *(IngressRequest(at_ms=at, status=code, took_s=s) for at, code, s in rows))
    result = run("ingress", "logs", "--format", "json", *flags)
    assert [row["at_ms"] for row in json.loads(result.stdout)] == times


@pytest.mark.parametrize(
    ("flag", "value"), [("--status", "5x"), ("--status", "40x"), ("--slower-than", "soon")]
)
def test_an_invalid_filter_is_refused(run, flag, value):
    result = run("ingress", "logs", flag, value)
    assert result.exit_code == 2
    assert f"{value!r}: expected" in result.stderr


def test_dropped_entries_are_reported(run, swarm):
    store(swarm, "m1", IngressRequest(at_ms=1, dropped=9))
    result = run("ingress", "logs")
    assert "9 entries were dropped" in result.stderr
    assert (result.exit_code, len(result.stdout.splitlines())) == (0, 4)


def test_a_request_cannot_control_the_terminal(run, swarm):
    store(swarm, "m1", IngressRequest(at_ms=9, method="GET", url="/\x1b[2J\x9b\n\u202e"))
    assert "GET /\\x1b[2J\\x9b\\n\\u202e" in run("ingress", "logs").stdout


def test_the_error_for_an_unknown_route_names_the_command_that_lists_routes(run):
    result = run("ingress", "logs", "nothing")
    assert result.exit_code == 1
    assert "swarmpy ingress ls" in result.stderr


@pytest.mark.parametrize("words", [["-f", "--until", "1h"], ["--since", "1h", "--until", "2h"]])
def test_an_impossible_time_range_is_refused(run, words):
    assert run("ingress", "logs", *words).exit_code == 2


def test_following_passes_each_node_its_cursor(endpoint, monkeypatch):
    monkeypatch.setattr(routes, "_FOLLOW_INTERVAL_S", 0)
    with SyncClient.connect(endpoint.address) as client:
        pages = client.ingress_logs(tail=1, follow=True)
        assert [one.at_ms for one in next(pages).requests] == [8]
        assert [one.id for one in next(pages).requests] == ["new1", "new1"]
        assert [one.id for one in next(pages).requests] == ["new2", "new2"]


def test_top_sums_a_clients_requests_over_all_nodes(run, monkeypatch):
    monkeypatch.setattr(ingress_requests, "CLIENTS_INTERVAL_S", 0.01)
    [row] = json.loads(run("ingress", "top", "--clients", "--format", "json").stdout)
    assert (row["client"], row["requests_per_s"]) == ("192.0.2.1", 600)


@pytest.mark.parametrize(("status", "is_sampled"), [("404", True), ("5xx", False)])
def test_a_status_that_is_only_sampled_gets_a_note(run, swarm, status, is_sampled):
    store(swarm, "m1", IngressRequest(at_ms=1, status=200))
    assert ("one in 100" in run("ingress", "logs", "--status", status).stderr) == is_sampled
