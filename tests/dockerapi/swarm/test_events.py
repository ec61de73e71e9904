"""Events derived from the batches of a watch."""

from swarmpy.client.streams import Changes
from swarmpy.dockerapi.swarm.events import EventSource, matches
from swarmpy.dockerapi.swarm.exchange import Filters
from swarmpy.pb.control_pb2 import RemovedRow
from swarmpy.pb.objects_pb2 import Service


def web(version, replicas=1, **fields):
    spec = {"name": "web", "replicated": {"replicas": replicas}}
    return Service(id="s1", version=version, spec=spec, **fields)


def batch(*rows, resync=False, removed=()):
    return Changes(1, resync, rows, tuple(RemovedRow(id=row_id) for row_id in removed))


def summary(events):
    return [(event["Action"], event["Actor"]["Attributes"]) for event in events]


def test_existing_objects_are_reported_with_their_own_times():
    events = EventSource().start(batch(web(1, created_at_ms=1000, updated_at_ms=5000)))
    assert [(event["Action"], event["time"]) for event in events] == [("create", 1), ("update", 5)]


def test_an_update_names_what_changed_and_a_removal_is_reported_once():
    source = EventSource()
    source.start(batch(web(1)))
    assert summary(source.take(batch(web(2, 3)), 0)) == [
        ("update", {"name": "web", "replicas.new": "3", "replicas.old": "1"})
    ]
    assert summary(source.take(batch(web(3, removing=True)), 0)) == [("remove", {"name": "web"})]
    assert summary(source.take(batch(removed=["s1"]), 0)) == []


def test_a_resync_reports_only_what_was_missed():
    source = EventSource()
    source.start(batch(web(1)))
    assert summary(source.take(batch(web(1), resync=True), 0)) == []
    assert summary(source.take(batch(resync=True), 0)) == [("remove", {"name": "web"})]


def test_an_object_filter_matches_a_prefix_of_the_name_or_id():
    [event] = EventSource().start(batch(web(1)))
    results = [matches(Filters({"service": [text]}, ["service"]), event) for text in "wsx"]
    assert results == [True, True, False]
