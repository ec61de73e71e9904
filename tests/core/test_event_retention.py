"""Which events the leader deletes when there are too many."""

from collections import Counter

from swarmpy.core.model.events import STACK_DEPLOYED
from swarmpy.core.status.event_retention import (
    REPEAT_WINDOW_MS,
    TRIM_ABOVE,
    TRIM_TO,
    surplus_events,
)
from swarmpy.pb.objects_pb2 import Event

STACK_IDS = {"shop", "blog"}


def series(stack_id, reason, count, every_ms=1000, **fields):
    """Return events of a stack's service web, each with the time since the previous one."""
    event = Event(stack_id=stack_id, service_name=f"{stack_id}_web", reason=reason, **fields)
    return [(every_ms, event)] * count


def record(*all_series):
    """Store events one by one, and delete the surplus as the leader does. Return the rest."""
    stored, now_ms = [], 0
    for number, (gap_ms, template) in enumerate(pair for one in all_series for pair in one):
        now_ms += gap_ms
        event = Event(id=str(number), created_at_ms=now_ms)
        event.MergeFrom(template)
        stored.append(event)
        if surplus_ids := {one.id for one in surplus_events(stored, STACK_IDS)}:
            stored = [one for one in stored if one.id not in surplus_ids]
            assert len(stored) == TRIM_TO
    assert len(stored) <= TRIM_ABOVE
    return stored


def count_by_stack(events):
    return Counter(event.stack_id for event in events)


def test_a_crash_loop_displaces_no_deployment_and_no_problem_of_any_stack():
    kept = record(
        series("shop", STACK_DEPLOYED, 450),
        series("shop", "ProblemStarted", 50, problem="TasksFailing"),
        series("blog", STACK_DEPLOYED, 20),
        series("blog", "TaskFailed", 3000),
    )
    assert [event.id for event in kept[:520]] == list(map(str, range(520)))


def test_a_crash_loop_keeps_its_first_and_its_latest_crashes():
    kept = record(series("blog", "TaskFailed", 3000))
    assert (kept[0].id, kept[-100].id, kept[-1].id) == ("0", "2900", "2999")


def test_rare_crashes_outlast_a_later_crash_loop_of_the_same_service():
    kept = record(
        series("shop", "TaskFailed", 30, every_ms=REPEAT_WINDOW_MS),
        series("shop", "TaskFailed", 3000),
    )
    assert [event.id for event in kept[:30]] == list(map(str, range(30)))


def test_the_runs_of_a_cron_job_are_repeats_although_each_has_another_name():
    runs = [
        (60_000, Event(stack_id="blog", object_name=f"blog_job-{run}", parent_name="blog_job"))
        for run in range(2000)
    ]
    assert count_by_stack(record(series("shop", STACK_DEPLOYED, 500), runs))["shop"] == 500


def test_without_repeats_the_stack_with_the_most_events_loses_its_oldest():
    kept = record(series("shop", STACK_DEPLOYED, 200), series("blog", STACK_DEPLOYED, 2000))
    assert count_by_stack(kept)["shop"] == 200
    assert int(kept[200].id) > 1500


def test_many_removed_stacks_do_not_displace_a_current_one():
    previews = [series(f"preview{number}", STACK_DEPLOYED, 2) for number in range(1000)]
    assert count_by_stack(record(series("shop", STACK_DEPLOYED, 200), *previews))["shop"] == 200
