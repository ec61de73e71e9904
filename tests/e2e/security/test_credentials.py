"""Real managers reject a revoked credential on every API."""

import contextlib

import pytest

from swarmpy.errors import PermissionDenied
from tests.e2e.account_access import (
    NAMESPACES,
    apply_admin,
    create_admin,
    get,
    grpc_client,
    kubernetes_connection,
    new_credential,
)

pytestmark = pytest.mark.timeout(240)


def test_revocation_applies_on_the_leader_and_a_follower_and_closes_open_watches(swarm):
    swarm.init(1)
    swarm.join(2, "manager")
    swarm.until_ready(1, 2, 2)
    create_admin(swarm)
    lost, kept = new_credential(swarm, "lost"), new_credential(swarm, "kept")
    with contextlib.ExitStack() as stack:

        def https(number, credential):
            connection = kubernetes_connection(swarm, number, credential)
            return stack.enter_context(contextlib.closing(connection))

        clients = [stack.enter_context(grpc_client(swarm, n, lost)) for n in (1, 2)]
        watches = [iter(client.watch()) for client in clients]
        assert all(next(watch).resync for watch in watches)
        watching = https(2, lost)
        watching.request("GET", NAMESPACES + "?watch=1")
        events = watching.getresponse()
        assert b"ADDED" in events.readline()

        swarm.swarmpy(2, "credential", "revoke", str(lost))
        apply_admin(swarm, label="2")

        for client, watch in zip(clients, watches, strict=True):
            with pytest.raises(PermissionDenied, match="was revoked"):
                list(watch)
            with pytest.raises(PermissionDenied, match="was revoked"):
                client.nodes()
        events.read()  # returns only because the watch has ended
        for number in (1, 2):
            status, body = get(https(number, lost))
            assert (status, "was revoked" in body) == (403, True)
            assert get(https(number, kept))[0] == 200
            assert len(stack.enter_context(grpc_client(swarm, number, kept)).nodes().nodes) == 2

    kubeconfig = swarm.root / "kubeconfig"
    kubeconfig.write_text(
        swarm.swarmpy(1, "kubectl", "create", "token", "admin", "--kubeconfig").stdout
    )
    swarm.swarmpy(1, "credential", "revoke", str(kubeconfig))
    rows = swarm.swarmpy(1, "credential", "ls", "default:admin").stdout.splitlines()[1:]
    assert [row.split()[2] for row in rows] == ["revoked", "active", "revoked"]
