"""Each way in which an upgrade can end, against a scripted node."""

from pathlib import Path

import pytest

from swarmpy.daemon.install.upgrade import Installation, RunningDaemon, Upgrade
from swarmpy.daemon.install.version_skew import are_compatible
from swarmpy.errors import Locked, RolledBack, Unhealthy, WrongState

OLD = Installation(Path("/p/versions/0.2.0"), "0.2.0")
NEW = Installation(Path("/p/versions/0.3.0"), "0.3.0")


class ScriptedNode:
    def __init__(self):
        self.running = RunningDaemon(1, OLD)
        self.current = OLD
        self.restarts = []
        self.failures = {}
        self.monitor_failure = None
        self.refuses_restart = self.converts = False
        self.format = 2
        self.found_problems = []
        self.versions = {"other": "0.2.0"}

    def daemon(self):
        return self.running

    def problems(self):
        return self.found_problems

    def node_versions(self):
        return self.versions

    def state_format(self):
        return self.format

    def restart(self, installation):
        if self.refuses_restart:
            raise Unhealthy("it runs in the foreground")
        self.restarts.append(installation)
        self.running = RunningDaemon(1 + len(self.restarts), installation)
        self.format += self.converts
        if installation in self.failures:
            raise self.failures[installation]

    def monitor(self):
        if self.monitor_failure:
            raise self.monitor_failure

    def upgrade(self, new=NEW, *, force=False):
        def activate(installation):
            self.current = installation

        return Upgrade(self, activate, lambda _: None, force).run(new, fallback=self.current)


@pytest.fixture
def node():
    return ScriptedNode()


def test_a_healthy_version_becomes_current_and_is_not_restarted_again(node):
    assert node.upgrade() == OLD
    assert node.upgrade() == NEW
    assert (node.restarts, node.current) == ([NEW], NEW)


def test_a_version_that_does_not_get_ready_is_rolled_back(node):
    node.current = NEW  # as after install.sh
    node.failures[NEW] = Unhealthy("no leader")
    with pytest.raises(RolledBack, match=r"0\.3\.0 failed: no leader\nthe node runs 0\.2\.0 again"):
        node.upgrade()
    assert (node.restarts, node.current) == ([NEW, OLD], OLD)


@pytest.mark.parametrize("failure", [Unhealthy("it exited"), KeyboardInterrupt()])
def test_a_failure_or_an_interrupt_while_monitoring_rolls_back(node, failure):
    node.monitor_failure = failure
    with pytest.raises(RolledBack):
        node.upgrade()
    assert (node.restarts, node.current) == ([NEW, OLD], OLD)


def test_converted_state_is_never_given_to_the_old_version(node):
    node.converts, node.failures[NEW] = True, Unhealthy("no leader")
    with pytest.raises(WrongState, match="going back is impossible"):
        node.upgrade()
    assert (node.restarts, node.current) == ([NEW], NEW)


def test_both_reasons_are_given_if_going_back_fails(node):
    node.failures = {NEW: Unhealthy("first"), OLD: Unhealthy("second")}
    with pytest.raises(
        WrongState, match=r"failed: first\ngoing back to 0\.2\.0 failed too: second"
    ):
        node.upgrade()


def test_a_locked_node_keeps_the_new_version(node):
    node.failures[NEW] = Locked.node("node")
    with pytest.raises(Locked, match="its health was not checked"):
        node.upgrade()
    assert (node.restarts, node.current) == ([NEW], NEW)


def test_a_refused_restart_is_not_rolled_back(node):
    node.refuses_restart = True
    with pytest.raises(WrongState, match="foreground\nthe node was not restarted"):
        node.upgrade()
    assert node.current == OLD


def test_a_stopped_node_goes_back_to_the_current_version(node):
    node.running, node.failures[NEW] = None, Unhealthy("no leader")
    with pytest.raises(RolledBack):
        node.upgrade(force=True)
    assert node.restarts == [NEW, OLD]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"found_problems": ["it is not ready"]}, "not upgraded: it is not ready"),
        ({"versions": {"a": "0.2.0", "b": "0.1.0"}}, "away from the swarm: b runs 0.1.0"),
    ],
)
def test_an_unsafe_upgrade_needs_force(node, change, message):
    vars(node).update(change)
    with pytest.raises(WrongState, match=message):
        node.upgrade()
    assert (node.restarts, node.current) == ([], OLD)
    node.upgrade(force=True)
    assert node.current == NEW


@pytest.mark.parametrize(
    ("first", "second", "compatible"),
    [
        ("0.1.0", "0.2.0", True),
        ("0.2.0", "0.2.9+abc", True),
        ("0.9.3", "0.10.0rc1", True),
        ("0.7.0", "1.0.2", True),
        ("", "0.9.0", True),
        ("0.1.0", "0.3.0", False),
        ("0.2.0", "0.3.0.dev0", True),
        ("0.1.0", "0.3.0.dev0+1a2b3c4d", False),
        ("0.7.0", "1.1.0", False),
        ("1.0.0", "3.0.0", False),
    ],
)
def test_adjacent_minor_versions_are_compatible(first, second, compatible):
    assert are_compatible(first, second) == are_compatible(second, first) == compatible
