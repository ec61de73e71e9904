"""A swarm on test hosts whose nodes run either a release or today's code."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy import SyncClient
from swarmpy.pb.transaction_pb2 import StoreSnapshot
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host
from tests.release.checkout import LATEST, environment_for, release_tree

WAIT_S = 90


@dataclass
class MixedCluster(Cluster):
    """Every host has `release` installed, command line included, until `upgrade`."""

    release: str = LATEST
    upgraded: set[Host] = field(default_factory=set)

    def environment(self, host):
        return {} if host in self.upgraded else environment_for(release_tree(self.release))

    def swarmpy(self, host, *argv, environment=None, **options):
        environment = {**self.environment(host), **(environment or {})}
        return super().swarmpy(host, *argv, environment=environment, **options)

    def client(self, host):
        """Return today's SDK, connected to a manager of either version."""
        return SyncClient.connect(f"unix://{self.state_dir(host)}/swarmpy.sock")

    def rows(self, host):
        """Return everything in the store."""
        with self.client(host) as client:
            return StoreSnapshot.FromString(client.backup().state).rows

    def leader(self, host):
        with self.client(host) as client:
            swarm = client.nodes()
        [address] = [node.status.address for node in swarm.nodes if node.id == swarm.leader_id]
        return next(one for one in self.hosts if one.address == address)

    def stop(self, host):
        pid = int((self.state_dir(host) / "daemon.pid").read_text())
        os.kill(pid, signal.SIGTERM)
        until(lambda: not self.node_pids(host), WAIT_S, f"the daemon of {host.name} ends")

    def start(self, host):
        self.swarmpy(host, "start", "--state-dir", str(self.state_dir(host)))
        # The test proves nothing if the daemon imports the other version.
        environ = Path(f"/proc/{self.node_pids(host)[-1]}/environ").read_bytes()
        assert (os.fsencode(release_tree(self.release)) in environ) == (host not in self.upgraded)

    def upgrade(self, host):
        self.stop(host)
        self.upgraded.add(host)
        self.start(host)

    def upgrade_all_stopped(self, release=None):
        """Upgrade to a later release or today's code, without running two versions together."""
        for host in self.hosts:
            self.stop(host)
        if release is None:
            self.upgraded.update(self.hosts)
        else:
            self.release = release
        with ThreadPoolExecutor() as pool:  # a manager is ready only with a quorum
            list(pool.map(self.start, self.hosts))


def containers(host):
    """Return the id and start time of each running container."""
    ids = host.docker("ps", "-q").split()
    return set(
        host.docker("inspect", "-f", "{{.Name}} {{.Id}} {{.State.StartedAt}}", *ids).splitlines()
    )
