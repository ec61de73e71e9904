"""Timeouts, intervals and limits of a manager. The defaults should not need tuning."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ManagerSettings:
    """Each docstring states the cost of changing the value."""

    leader_wait_s: float = 5.0
    """How long a call waits for a leader. Higher: callers hang longer when no leader can be
    elected.
    """
    diff_delay_s: float = 0.02
    """Time between two diffs while commits keep arriving. Higher: a busy swarm reacts later."""
    diff_delay_per_session_s: float = 0.002
    """Extra batching delay, while commits keep arriving, per session that was or may be woken.
    Updating one session takes a tenth of this. Higher: the first of many tasks start later. Lower:
    the last ones do.
    """
    status_delay_s: float = 0.05
    """Time between two commits of task statuses while they keep arriving. Higher: a busy swarm
    notices failures later.
    """
    missed_heartbeats: int = 3
    """Missed heartbeats after which a node is DOWN. Higher: tasks are replaced later."""
    engine_grace_s: float = 15.0
    """How long a node's engine may be unresponsive before the node is DOWN; long enough for an
    engine restart. Higher: tasks are replaced later. Lower: an engine restart reschedules tasks.
    """
    takeover_s: float = 30.0
    """How long a new leader waits for a node to connect. If the previous leader's host lost power,
    agents notice only through keepalive (15 s), and may then try a dead address first (10 s).
    Lower: a manager failure replaces every task. Higher: the tasks of a host that failed together
    with the leader are replaced later.
    """
    hello_timeout_s: float = 10.0
    """How long a new session may take to send its Hello."""
    agent_clock_skew_s: float = 5.0
    """Steady clock skew above which a warning event is recorded for a node."""
    join_clock_skew_s: float = 60.0
    """Clock skew above which a join is rejected."""
    join_timeout_s: float = 10.0
    """Timeout for a whole join exchange."""
    agent_timeout_s: float = 5.0
    """How long logs and exec wait for an unresponsive node."""
    gossip_keys_check_s: float = 30.0
    """Interval between checks of the gossip keys. Higher: rotations are delayed by up to
    as much.
    """
    outdated_files_check_s: float = 30.0
    """Interval between scans for unreferenced versions of configs and secrets. Higher: they are
    kept longer.
    """
    host_certificates_check_s: float = 1.0
    """Interval between checks for route hosts that need a certificate. Higher: certificates are
    issued later.
    """
    autoscale_interval_s: float = 15.0
    """Interval between usage samples of autoscaled services. Higher: slower reaction to load.
    Lower: short spikes trigger scaling, and engines are queried more often.
    """
    quorum_check_s: float = 1.0
    """Interval between comparisons of Raft membership with the desired node roles."""
    gossip_deaths_max: float = 0.3
    """Largest fraction of nodes (at least one node) that gossip may declare dead at once. Above it,
    only the slower heartbeat timeout applies. Higher: a network partition reschedules more tasks.
    """
