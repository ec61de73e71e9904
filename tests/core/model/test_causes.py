"""Decisions follow the cause of a message, or the text if an earlier release wrote it."""

import pytest

from swarmpy.core.container.messages import RESTARTED, describe_exit
from swarmpy.core.container.port_readiness import PortCheck, record_check
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.findings import causes
from swarmpy.core.findings.causes import cause_of, cause_of_old_text, coded, set_message
from swarmpy.core.model.service import MANUAL_ROLLBACK, reports_rollback
from swarmpy.core.model.task import awaits_handover
from swarmpy.core.model.volumes import VolumeUse, volume_affinity_of
from swarmpy.core.status.crashes import has_crashed
from swarmpy.core.storage.affinity import awaits_data
from swarmpy.kubernetes.encode.pods.pod_containers import container_statuses
from swarmpy.pb.causes_pb2 import (
    CAUSE_CONFIG,
    CAUSE_IMAGE_NAME,
    CAUSE_IMAGE_PULL,
    CAUSE_INTERRUPTED,
    CAUSE_NEVER_PULL,
    CAUSE_NOT_LISTENING,
    CAUSE_UNSPECIFIED,
    Cause,
)
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_ROLLED_BACK,
    Listening,
    Service,
    Task,
    TaskStatus,
    Volume,
)
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_REJECTED, TASK_STATE_RUNNING
from tests.agent.harness import agent_test, task
from tests.agent.tasks.test_pods import begin
from tests.simulation import test_retirement, test_verdicts
from tests.support import builders
from tests.support.fakes import virtual_loop
from tests.support.simulator.story import Broken
from tests.support.simulator.swarm.simulation import Swarm

OLD_TEXTS = {
    "volume data is held for a move; the task starts when that has finished": "HANDOVER",
    "waiting for db.1 to stop, because it still writes to data": "HANDOVER",
    "waiting for db to stop, because both use data; to remove it now: ...": "UNSPECIFIED",
    "waiting for the service that replaces it to stop": "UNSPECIFIED",
    "volume data has no node until db.1 is scheduled": "VOLUME_PLACEMENT",
    "volume a is on node n1, and volume b on node n2": "VOLUME_PLACEMENT",
    "volume a is on node n1, and this task must run on node n2": "UNSPECIFIED",
    "its data on n1 may be on the refused one of that node's two hosts": "DUPLICATE_NODE",
    "its data on n1 was removed": "UNSPECIFIED",
    "cannot convert data: no btrfs": "CONVERSION",
    "it has a separate copy on each node, because its tasks run on several nodes": "PER_NODE",
    "rollback requested": "MANUAL_ROLLBACK",
    "job exceeded its deadline of 5 s": "DEADLINE",
    "the pod was active for longer than its deadline": "DEADLINE",
    "health check failed: killed for exceeding its memory limit": "UNHEALTHY",
    "terminated with exit code 1": "EXIT_CODE",
    "stopped from outside the swarm, as in a host shutdown": "INTERRUPTED",
    "stopped when the Docker Engine or the host restarted": "INTERRUPTED",
    "killed for exceeding its memory limit": "OUT_OF_MEMORY",
    "the task does not listen on port 80 after 30 s": "NOT_LISTENING",
    "the engine has not opened 80/tcp on the node's IPv6 address": "NOT_PUBLISHED",
    "secret 'a' has no key 'b'": "CONFIG",
    "cannot mount subPath 'a': not a directory": "SUB_PATH",
    "no image a on this node, and its pull policy is never": "NEVER_PULL",
    "no image A on this node, and the pull failed: invalid reference format": "IMAGE_NAME",
    "no image a on this node, and the pull failed: not found": "IMAGE_PULL",
}


@pytest.fixture
def reworded(monkeypatch):
    """Reverse each new message that has a cause, and recognize no old text."""
    reverse = staticmethod(lambda cls, text: str.__new__(cls, text[::-1]))
    monkeypatch.setattr(causes._Coded, "__new__", reverse)
    monkeypatch.setattr(causes, "cause_of_old_text", lambda _: CAUSE_UNSPECIFIED)


def failed_task(text, state=TASK_STATE_FAILED, exit_code=0):
    row = builders.task(on="n1", state=state)
    row.status.exit_code = exit_code
    set_message(row.status, text)
    return row


@pytest.mark.parametrize(("text", "name"), OLD_TEXTS.items())
def test_the_texts_of_earlier_releases_have_their_causes(text, name):
    assert Cause.Name(cause_of_old_text(text)) == f"CAUSE_{name}"


def test_a_cause_wins_over_the_text_and_ends_with_its_message():
    status = failed_task(coded(CAUSE_CONFIG, "health check failed")).status
    assert cause_of(status) == CAUSE_CONFIG
    status.error = ""
    assert cause_of(status) == CAUSE_UNSPECIFIED
    set_message(status, "something else")
    assert cause_of(status) == CAUSE_UNSPECIFIED


@pytest.mark.usefixtures("reworded")
class TestRewordingChangesNoDecision:
    @pytest.mark.parametrize(
        ("fields", "is_handover", "is_brief"),
        [
            ({"hold": {"purpose": "move"}}, True, True),
            ({"node_ids": ["n2"]}, False, True),
            ({"missing": "it was removed"}, False, False),
        ],
    )
    def test_waits(self, fields, is_handover, is_brief):
        spec, waiting = {"scope": VOLUME_SCOPE_PINNED}, Task()
        rows = Volume(spec=spec, node_ids=["n1"]), Volume(spec=spec, **fields)
        used = [VolumeUse("data", row, "data", row) for row in rows]
        set_message(waiting, volume_affinity_of(waiting, used).conflict)
        assert (awaits_handover(waiting), awaits_data(waiting)) == (is_handover, is_brief)

    def test_crashes(self):
        unhealthy = Container("t1", "c1", running=True, unhealthy=True).unhealthy_reason
        assert "health" not in unhealthy
        assert has_crashed(failed_task(unhealthy))
        exits = Exit(1), Exit(137, oom_killed=True), Exit(137), Exit(255, interrupted=RESTARTED)
        tasks = [failed_task(describe_exit(one), exit_code=one.code) for one in exits]
        assert list(map(has_crashed, tasks)) == [True, True, False, False]

    def test_rollbacks(self):
        service = Service(rollout={"state": ROLLOUT_STATE_ROLLED_BACK, "message": "it crashed"})
        assert reports_rollback(service)
        set_message(service.rollout, MANUAL_ROLLBACK)
        service.rollout.message = "as asked"
        assert not reports_rollback(service)

    def test_port_warnings(self):
        status, warning = TaskStatus(warnings=["other"]), coded(CAUSE_NOT_LISTENING, "closed")
        record_check(status, PortCheck(listening=Listening(), warning=warning))
        assert status.warnings == ["other", warning]
        record_check(status, PortCheck(listening=Listening(found=True)))
        assert (status.warnings, dict(status.warning_causes)) == (["other"], {})

    @pytest.mark.parametrize(
        ("cause", "reason"),
        [
            (CAUSE_IMAGE_PULL, "ErrImagePull"),
            (CAUSE_NEVER_PULL, "ErrImageNeverPull"),
            (CAUSE_IMAGE_NAME, "InvalidImageName"),
            (CAUSE_CONFIG, "CreateContainerConfigError"),
            (CAUSE_UNSPECIFIED, "CreateContainerError"),
        ],
    )
    def test_pod_reasons(self, cause, reason):
        row = failed_task(coded(cause, "it failed"), TASK_STATE_REJECTED)
        row.spec.containers.add(name="web", image="web")
        assert container_statuses(row, init=False)[0]["state"]["waiting"]["reason"] == reason

    def test_the_reports_of_an_agent(self):
        async def scenario(harness):
            await begin(harness, task())
            await harness.until_state("t1", TASK_STATE_RUNNING)
            harness.runtime.interrupt("t1")
            await harness.until_state("t1", TASK_STATE_FAILED)
            assert cause_of(harness.manager.statuses["t1"]) == CAUSE_INTERRUPTED

        agent_test(scenario)()

    @pytest.mark.long
    def test_a_simulated_swarm(self):
        test_verdicts.test_kills_and_reboots_are_not_blamed()
        test_retirement.test_no_request_fails_if_the_old_service_stops_before_the_new_one_is_set_up(
            True
        )


def test_a_lost_cause_fails_a_simulation():
    async def main(_rng):
        async with Swarm(1, managers=1, workers=0):
            status = TaskStatus()
            set_message(status, f"{coded(CAUSE_IMAGE_PULL, 'no image')} yet")
            cause_of(status)

    with pytest.raises(Broken, match="no image yet"):
        virtual_loop.run(main, 1)
