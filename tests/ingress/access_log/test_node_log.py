"""A reader of a node's log gets each request once, or is told that some are missing."""

import pytest

from swarmpy.core.routes.access_log import TRACE_S
from swarmpy.ingress.node_log import NodeLog
from swarmpy.pb.access_log_pb2 import NodeAccessLogRequest
from swarmpy.pb.ingress_local_pb2 import IngressRequest, IngressRequests
from tests.manager.stopped_clock import StoppedClock


@pytest.fixture
def clock():
    return StoppedClock()


@pytest.fixture
def log(tmp_path, clock):
    return NodeLog(tmp_path / "log", clock)


def entries(clock, *ids, route_id="r1"):
    return [IngressRequest(id=one, route_id=route_id, at_ms=int(clock.now() * 1000)) for one in ids]


async def read(log, cursor=0, max_bytes=10_000, **query):
    request = NodeAccessLogRequest(
        query=query, route_ids=["r1"], cursor=cursor, max_bytes=max_bytes
    )
    return await log.read(request)


def ids(result):
    return [one.id or one.dropped for one in result.requests]


async def test_following_continues_the_stored_entries_and_adds_nothing_to_them(log, clock):
    log.add(IngressRequests(requests=entries(clock, "a")))
    stored = await read(log, limit=10, follow=True)
    log.add(IngressRequests(requests=entries(clock, "b"), followed=entries(clock, "c")))
    other = {"route_id": "r2", "address": "192.0.2.2", "requests": 1}
    log.add(IngressRequests(followed=entries(clock, "d", route_id="r2"), clients=[other]))
    new = await read(log, stored.cursor, follow=True, count_clients=True)
    assert (ids(stored), ids(new), new.has_gap, new.clients) == (["a"], ["b", "c"], False, [])
    assert ids(await read(log, new.cursor, follow=True)) == []
    assert ids(await read(log, limit=10)) == ["a", "b"]


async def test_followed_requests_are_filtered(log, clock):
    cursor = (await read(log, follow=True)).cursor
    fast, slow = entries(clock, "fast", "slow")
    slow.took_s = 0.3
    log.add(IngressRequests(followed=[fast, slow]))
    assert ids(await read(log, cursor, follow=True, slower_than=0.2)) == ["slow"]


async def test_requests_that_do_not_fit_a_response_are_counted(log, clock):
    cursor = (await read(log, follow=True)).cursor
    batch = IngressRequests(followed=entries(clock, "a", "b"), missed={"r1": 5, "r2": 100})
    log.add(batch)
    assert ids(await read(log, cursor, batch.followed[0].ByteSize(), follow=True)) == ["a", 6]


async def test_a_late_reader_and_one_from_before_a_restart_learn_of_the_gap(log, clock, tmp_path):
    cursor = (await read(log, follow=True)).cursor
    await clock.advance(1)
    assert (await read(NodeLog(tmp_path / "log", clock), cursor, follow=True)).has_gap
    await clock.advance(TRACE_S)
    assert (await read(log, cursor, follow=True)).has_gap


async def test_entries_that_cannot_be_written_are_reported_as_dropped(log, clock, tmp_path):
    (tmp_path / "log").write_text("in the way")
    log.add(IngressRequests(requests=entries(clock, "a", "b")))
    assert (await read(log, limit=10)).error
    (tmp_path / "log").unlink()
    result = await read(log, limit=10)
    assert (ids(result), result.error) == ([2], "")
