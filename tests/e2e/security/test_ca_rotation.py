"""Real daemons rotate their CA under load, with a node that is down and a change of leader."""

import contextlib
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from swarmpy import SyncClient
from swarmpy.client.transport.identity import read_identity
from swarmpy.errors import PermissionDenied, SwarmPyError
from tests.e2e.account_access import (
    create_admin,
    get,
    grpc_client,
    kubernetes_connection,
    new_credential,
)
from tests.e2e.cluster import until

pytestmark = pytest.mark.timeout(400)

MANAGERS = (1, 2, 3)
ROTATE = ("swarm", "ca", "--rotate")


@contextlib.contextmanager
def load(*requests):
    """Repeat each request in its own thread. Any failure is raised when the block ends."""
    stop = threading.Event()

    def repeat(request):
        count = 0
        while not stop.wait(0.1):
            request()
            count += 1
        return count

    with ThreadPoolExecutor(len(requests)) as pool:
        futures = [pool.submit(repeat, request) for request in requests]
        try:
            yield
        finally:
            stop.set()
    counts = [future.result() for future in futures]
    print("successful requests:", counts)
    assert all(counts)


def kubernetes_status(swarm, number, credential, trusted=None):
    with contextlib.closing(kubernetes_connection(swarm, number, credential, trusted)) as https:
        return get(https)[0]


def test_the_ca_is_rotated_without_failed_requests_and_the_old_one_is_refused(swarm):
    swarm.init(1)
    for number, role in ((2, "manager"), (3, "manager"), (4, "worker")):
        swarm.join(number, role)
    swarm.until_ready(1, 3, 4)
    swarm.deploy(1, "canary", replicas=2)
    create_admin(swarm)
    old_root, old = swarm.swarmpy(1, "swarm", "ca").stdout, new_credential(swarm, "old")
    old_manager = read_identity(swarm.dir(2))
    old_token = swarm.swarmpy(1, "token", "create", "-q").stdout.strip()

    with contextlib.ExitStack() as stack:
        local = [stack.enter_context(SyncClient.connect(swarm.host(n))) for n in MANAGERS]
        still_open = stack.enter_context(grpc_client(swarm, 2, old))
        writes = [lambda client=client: client.update_cluster() for client in local]
        with load(*writes):
            with load(still_open.nodes):
                both = swarm.swarmpy(2, *ROTATE, "--pause").stdout
            assert both.count("BEGIN CERTIFICATE") == 2
            new = new_credential(swarm, "new")

            def connect_and_read():
                for number in MANAGERS:
                    with grpc_client(swarm, number, new) as client:
                        client.nodes()
                    assert kubernetes_status(swarm, number, new) == 200

            pids = {n: swarm.task_pids(n) for n in (*MANAGERS, 4)}
            with load(connect_and_read):
                new_root = swarm.swarmpy(2, *ROTATE).stdout
        assert both == old_root + new_root
        assert pids == {n: swarm.task_pids(n) for n in pids}
        with pytest.raises(PermissionDenied, match="CA that the swarm has replaced"):
            still_open.nodes()

    # These clients trust the new root, so it is the managers that refuse them.
    for number in MANAGERS:
        for identity in (read_identity(old), old_manager):
            stale = swarm.root / "stale.pem"
            stale.write_bytes(identity.pem + new_root.encode())
            with pytest.raises(SwarmPyError):
                grpc_client(swarm, number, stale)
            with pytest.raises((ssl.SSLError, ConnectionError)):
                kubernetes_status(swarm, number, stale)
    joining = ("join", f"{swarm.address(1)}:2377", "--token", old_token, *swarm.flags(5))
    assert "CA rotation" in swarm.swarmpy(1, *joining, code=1).stderr
    assert len(swarm.json(1, "credential", "ls")) == 1

    # A second rotation waits for a node that is down, and outlives the leader that began it.
    swarm.kill(4)
    assert "waiting for n4" in swarm.swarmpy(2, *ROTATE, "--timeout", "10s", code=5).stderr
    leader = next(
        int(n["description"]["hostname"][1]) for n in swarm.json(1, "node", "ls") if n["leader"]
    )
    other = leader % 3 + 1
    swarm.kill(leader)
    swarm.until_responsive(other)
    swarm.start(4)
    swarm.start(leader)

    def is_rotated():
        printed = swarm.swarmpy(other, "swarm", "ca", code=None).stdout
        return printed.count("BEGIN CERTIFICATE") == 1 and not swarm.json(
            other, "cluster", "inspect"
        ).get("ca_rotation")

    until(is_rotated, 120, "the second rotation finishes")
    root = swarm.swarmpy(other, "swarm", "ca").stdout
    assert root not in both
    assert {read_identity(swarm.dir(n)).ca_certificate_pem.decode() for n in pids} == {root}
    swarm.join(5, "worker")
    swarm.until_ready(other, 3, 5)
