"""Events in which the daemon fails while the traffic process serves."""

import fcntl
import os
import signal
import time
from collections.abc import Callable

from tests.e2e.cluster import until
from tests.journeys.sites import WAIT_S, Site, SwarmSite

CRASH_LOOP_S = 40
"""Longer than the time after which the traffic process acts without an agent."""


def prevent_start(site: Site) -> None:
    """The daemon crashes, and each next one fails because the state directory is locked."""
    if isinstance(site, SwarmSite):
        directory = os.open(site.cluster.state_dir(site.host), os.O_RDONLY)
        try:
            site.signal_daemon(signal.SIGKILL)
            fcntl.flock(directory, fcntl.LOCK_EX)
            time.sleep(CRASH_LOOP_S)
        finally:
            os.close(directory)


def on_a_worker(event: Callable[[Site], None]) -> Callable[[Site], None]:
    """Run an event while the other host is the leader, and the client's way to the application."""

    def run(site: Site) -> None:
        if not isinstance(site, SwarmSite):
            event(site)
            return
        cluster, [leader] = site.cluster, site.other_hosts
        raft = cluster.state_dir(site.host) / "raft"
        cluster.swarmpy(leader, "node", "demote", site.host.name)
        until(lambda: not raft.exists() and cluster.all_ready(leader), WAIT_S, "it is a worker")
        site.client.address = leader.address
        event(site)
        cluster.swarmpy(leader, "node", "promote", site.host.name)  # `status` runs there
        until(lambda: cluster.all_ready(site.host), WAIT_S, "it is a manager again")

    return run
