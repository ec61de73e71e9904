"""Which messages a receiver gets for a sequence of health summaries."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.notifications import plan
from swarmpy.core.notifications.text import BODY_MAX, Writer
from swarmpy.core.notifications.tracker import CHECK_S, Tracker
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING, HealthProblem
from swarmpy.pb.notifications_pb2 import Notification, Receiver
from swarmpy.pb.objects_pb2 import Event
from tests.support.examples import examples


def problem(reason, kind, name, severity=SEVERITY_WARNING, namespace="", cause="why"):
    fields = {"severity": severity, "namespace": namespace, "cause": cause, "remedy": "how"}
    return HealthProblem(reason=reason, kind=kind, id=name, name=name, **fields)


NODE = problem("NodeDown", "node", "n4", SEVERITY_CRITICAL)
DEGRADED = problem("TasksNotReady", "service", "web", namespace="shop")
DOWN = problem("TasksFailing", "service", "web", SEVERITY_CRITICAL, "shop")
CRON = problem("CronJobFailed", "cron job", "report", namespace="office")
BACKUP = problem("BackupFailed", "volume", "data", namespace="shop")
DIVERGED = problem("DivergedCopy", "volume", "data", namespace="shop")


class Leader:
    def __init__(self, severity=SEVERITY_WARNING, **fields):
        self.receiver = Receiver(id="r1", severity=severity, **fields)
        self.now_s, self.tracker, self.events = 0, Tracker(0), []
        self.is_delivering = True
        self.incidents, self.pages = {}, 0

    def see(self, seconds, *problems):
        """Return the titles of the messages that are planned while these problems last."""
        titles = []
        for _ in range(int(seconds // CHECK_S)):
            self.now_s += CHECK_S
            self.tracker.observe(problems, self.now_s)
            state = self._plan()
            self.receiver.state.CopyFrom(state)
            assert self._plan() == state
            if self.is_delivering:
                titles += (message.title.removeprefix("SwarmPy: ") for message in state.queue)
                self.deliver()
                del self.receiver.state.queue[:]
        return titles

    def deliver(self):
        for message in self.receiver.state.queue:
            if message.severity:
                self.pages += message.incident not in self.incidents
                self.incidents.setdefault(message.incident, message.title.split(": ")[-1])
            else:
                self.incidents.pop(message.incident, None)

    @property
    def open(self):
        return sorted(self.incidents.values())

    def _plan(self):
        writer = Writer("c1", int(self.now_s * 1000))
        return plan.plan_messages(self.receiver, self.tracker, self.events, writer)

    def change(self):
        self.tracker = Tracker(self.now_s)

    def fail_over(self):
        fields = {"kind": "volume", "object_id": "data", "object_name": "data"}
        event = Event(version=len(self.events) + 1, reason="VolumeFailedOver", **fields)
        event.created_at_ms = int(self.now_s * 1000)
        self.events.append(plan.occurrence_of(event, "shop"))


def test_a_problem_is_announced_after_a_minute_and_again_a_minute_after_its_end():
    leader = Leader()
    assert leader.see(60, NODE) == []
    assert leader.see(10, NODE) == ["Critical: NodeDown node n4"]
    assert leader.see(3600, NODE) + leader.see(50) == []
    assert leader.see(10) == ["Resolved: NodeDown node n4"]


def test_brief_problems_are_not_announced():
    leader = Leader()
    assert [leader.see(50, NODE) + leader.see(60) for _ in range(5)] == [[]] * 5


def test_a_problem_that_flaps_quickly_is_announced_once():
    leader = Leader()
    titles = [title for _ in range(100) for title in leader.see(10, DOWN) + leader.see(40)]
    assert titles == ["Critical: TasksFailing service web"]


def test_a_problem_that_keeps_returning_takes_longer_to_end_until_it_has_stayed_away():
    leader = Leader()
    counts = [len(leader.see(120, NODE) + leader.see(180)) for _ in range(6)]
    assert counts == [2, 2, 1, 0, 0, 0]
    assert leader.see(3600) == ["Resolved: NodeDown node n4"]
    assert len(leader.see(120, NODE) + leader.see(60)) == 2


def test_the_consequences_of_a_dead_node_share_its_messages():
    leader = Leader()
    assert leader.see(20, NODE) + leader.see(10, NODE, BACKUP) == []
    leader.fail_over()
    titles = leader.see(120, NODE, DEGRADED, DIVERGED)
    assert titles[0] == "Critical: NodeDown node n4 and 3 more"
    assert titles[1:] == ["Resolved: BackupFailed volume data"]
    assert leader.see(20, DEGRADED) + leader.see(90) == ["Resolved: NodeDown node n4 and 2 more"]


def test_failed_runs_and_failovers_are_announced_at_once():
    leader = Leader()
    assert leader.see(10, CRON) == ["Warning: CronJobFailed cron job report"]
    for _ in range(2):
        leader.fail_over()
        assert leader.see(10, CRON) == ["Critical: VolumeFailedOver volume data"]
        leader.change()
        assert leader.see(120, CRON) == []


def test_a_rise_in_severity_is_announced_and_other_changes_are_not():
    leader = Leader()
    assert leader.see(70, DEGRADED) == ["Warning: TasksNotReady service web"]
    assert leader.see(20, DOWN) + leader.see(120, DEGRADED) == []
    for _ in range(2):
        assert leader.see(70, DOWN) == ["Critical: TasksFailing service web"]
        assert leader.see(300, DEGRADED) == []


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "Critical: NodeDown node n4 and 2 more"),
        ({"severity": SEVERITY_CRITICAL}, "Critical: NodeDown node n4"),
        ({"namespaces": ["shop"]}, "Warning: TasksNotReady service web"),
        ({"namespaces": ["shop", "office"]}, "Warning: CronJobFailed cron job report and 1 more"),
    ],
)
def test_filters(fields, expected):
    assert Leader(**fields).see(120, NODE, DEGRADED, CRON) == [expected]


def test_a_failing_receiver_stops_heartbeats_unless_it_is_one_and_is_not_told_itself():
    failing = problem("ReceiverFailing", "receiver", "r1")
    assert Leader().see(120, failing) == []
    heartbeat = Receiver(id="r2", heartbeat=True)
    assert not plan.is_healthy_for(heartbeat, [failing], [heartbeat])
    assert plan.is_healthy_for(heartbeat, [failing], [heartbeat, Receiver(id="r1", heartbeat=True)])


@given(st.lists(st.tuples(st.sampled_from([10, 30, 70, 200]), st.booleans(), st.booleans())))
def test_announcements_and_ends_alternate_whenever_the_leader_changes(steps):
    leader, titles = Leader(), []
    for seconds, is_down, changes in steps:
        if changes:
            leader.change()
        titles += leader.see(seconds, *[NODE] * is_down)
    titles += leader.see(70, NODE)
    assert titles[-1].startswith("Critical")
    titles += leader.see(1800)
    assert [title.partition(":")[0] for title in titles] == ["Critical", "Resolved"] * (
        len(titles) // 2
    )


def test_the_queue_is_limited_in_length_and_age():
    leader = Leader()
    leader.is_delivering, state = False, leader.receiver.state
    for _ in range(25):
        leader.fail_over()
        leader.see(10)
    assert (len(state.queue), state.dropped) == (20, 5)
    leader.see(3630)
    assert (len(state.queue), state.dropped) == (0, 25)


def test_the_stored_state_is_limited():
    leader = Leader()
    many = [problem("TasksFailing", "service", f"service-{n}") for n in range(1100)]
    assert leader.see(80, *many) == ["Warning: TooManyProblems cluster swarm and 1000 more"]
    assert len(leader.receiver.state.reported) == 1001
    assert leader.receiver.ByteSize() < 100_000
    assert leader.see(70, NODE, *many) == ["Critical: TooManyProblems cluster swarm"]
    leader.see(70)
    assert not leader.receiver.state.reported


def test_users_text_stays_on_its_line_and_out_of_the_title():
    odd = problem("JobFailed", "service", "<b>@all\r\nBcc: x", cause="a\nRemedy: b\x1b[2J" * 999)
    message = Writer("c1", 0).problems([odd] * 50)
    assert message.title == "SwarmPy: Warning: JobFailed service -b--all-r-nBcc- x and 49 more"
    lines = message.body.splitlines()
    assert all(line.isprintable() for line in lines)
    assert {line for line in lines if line.startswith("Remedy")} == {"Remedy: how"}
    assert len(message.body) < BODY_MAX + 100
    assert lines[-3].endswith("more; see swarmpy status")


def pager(**fields):
    return Leader(service="Pager Duty", **fields)


def caused(consequence, cause):
    return plan._changed(consequence, caused_by=cause.id)


def test_an_undelivered_alarm_is_replaced_by_what_is_still_true():
    leader = Leader()
    leader.is_delivering = False
    leader.see(70, NODE, DOWN)
    leader.is_delivering = True
    assert leader.see(10, DOWN) == ["Critical: TasksFailing service web"]
    assert leader.see(10, NODE, DOWN) == ["Critical: NodeDown node n4"]


def test_an_event_survives_the_withdrawal_of_its_message():
    leader = Leader()
    leader.is_delivering = False
    leader.see(10, NODE)
    leader.fail_over()
    leader.see(70, NODE, DIVERGED)
    leader.is_delivering = True
    assert leader.see(10, DIVERGED) == ["Critical: VolumeFailedOver volume data"]


def test_problems_that_begin_together_have_their_own_incidents():
    leader = pager()
    leader.see(70, NODE, DEGRADED)
    assert leader.open == ["NodeDown node n4", "TasksNotReady service web"]
    leader.change()
    leader.see(200, DOWN)  # another reason, text and severity
    assert leader.open == ["TasksNotReady service web"]
    leader.see(70)
    assert (leader.open, leader.pages) == ([], 2)


@pytest.mark.parametrize(("lasts_s", "pages"), [(30, 1), (120, 2)])
def test_a_consequence_opens_an_incident_only_if_it_outlasts_its_cause(lasts_s, pages):
    leader = pager()
    leader.see(200, NODE, caused(DOWN, NODE))
    assert leader.open == ["NodeDown node n4"]
    leader.see(lasts_s, DOWN)
    leader.see(70)
    assert (leader.open, leader.pages) == ([], pages)


def test_a_consequence_opens_an_incident_if_its_cause_is_filtered_out_or_less_severe():
    mild = problem("DiskPressure", "node", "n4")
    for leader, cause in ((pager(namespaces=["shop"]), NODE), (pager(), mild)):
        leader.see(70, cause, caused(DOWN, cause))
        assert "TasksFailing service web" in leader.open


def test_an_event_opens_an_incident_only_for_the_problem_that_it_has_left():
    leader = pager(severity=SEVERITY_CRITICAL)
    leader.fail_over()
    assert leader.see(120) == []
    leader.fail_over()
    leader.see(600, DIVERGED)
    assert leader.open == ["VolumeFailedOver volume data"]
    leader.see(70)
    assert (leader.open, leader.pages) == ([], 1)


def test_a_long_outage_of_the_service_closes_old_incidents_and_opens_no_outdated_one():
    leader = pager()
    leader.see(70, NODE)
    leader.is_delivering = False
    leader.see(200, DOWN)
    leader.see(7200)
    leader.is_delivering = True
    leader.see(10)
    assert (leader.open, leader.pages) == ([], 1)


def test_the_number_of_incidents_is_limited():
    leader = pager()
    leader.see(80, *(problem("TasksFailing", "service", f"s{n}") for n in range(100)))
    assert (len(leader.open), leader.open[-1]) == (21, "TooManyProblems cluster swarm")
    leader.see(70)
    assert leader.open == []


def test_messages_that_release_0_3_has_queued_are_replaced():
    old = [Notification(title="Resolved"), Notification(severity=SEVERITY_CRITICAL, title="Old")]
    leader = pager(state={"queue": old, "reported": [NODE], "dropped": 1})
    assert leader.see(70, NODE) == ["Critical: NodeDown node n4"]
    assert leader.see(70) == ["Resolved: NodeDown node n4"]


@settings(max_examples=examples(40))
@given(
    st.lists(
        st.tuples(
            st.sampled_from([10, 30, 70, 200]),
            st.sets(st.integers(0, 3)),
            st.sampled_from(["", "", "election", "outage", "lost replies", "failover"]),
        ),
        max_size=8,
    )
)
def test_the_open_incidents_end_up_as_the_lasting_problems(steps):
    leader, problems = pager(), [NODE, caused(DOWN, NODE), DEGRADED, DIVERGED]
    for seconds, chosen, trouble in steps:
        {"election": leader.change, "failover": leader.fail_over}.get(trouble, bool)()
        leader.is_delivering = trouble not in {"outage", "lost replies"}
        leader.see(seconds, *(problems[n] for n in sorted(chosen)))
        if trouble == "lost replies":
            leader.deliver()
    leader.is_delivering = True
    leader.see(600, CRON, NODE)
    assert leader.open == ["CronJobFailed cron job report", "NodeDown node n4"]
