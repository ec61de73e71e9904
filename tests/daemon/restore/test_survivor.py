"""A stopped worker's state directory becomes a manager's, or stays a worker's."""

import asyncio
import socket
import time
from contextlib import ExitStack

import pytest

from swarmpy.daemon.keys.key_choice import KeyOptions, select_key_source
from swarmpy.daemon.keys.offline import new_store, open_manager
from swarmpy.daemon.new_node import new_keys
from swarmpy.daemon.restore import survivor
from swarmpy.daemon.restore.survivor import Survivor, is_unfinished
from swarmpy.daemon.settings import Settings, save
from swarmpy.errors import InUse, WrongState
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.objects_pb2 import Cluster, Node
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.store.transaction import Transaction

AUTHORITY = Authority.create("swarm", time.time())


@pytest.fixture
def settings(tmp_path, monkeypatch):
    async def keep_kernel_rules(_state_dir, **_options):
        """The real function would change this machine's network."""

    monkeypatch.setattr(survivor, "wipe", keep_kernel_rules)
    settings = Settings(tmp_path, "127.0.0.1", runtime="process", socket_path=tmp_path / "s")
    key_pem, csr_pem = new_key_and_csr()
    certificate_pem = AUTHORITY.sign(
        csr_pem,
        node_id="b",
        role=NODE_ROLE_WORKER,
        cluster_id="swarm",
        ttl_s=3600,
        now_s=time.time(),
    )
    identity = NodeIdentity.read(certificate_pem, key_pem, AUTHORITY.ca_certificate_pem)
    source = select_key_source(KeyOptions(f"file:{tmp_path}/key", beside_data=True), "b", tmp_path)
    keys = new_keys(settings, LocalDisk(), identity, source, ExitStack())
    identity.save(LocalDisk(), tmp_path, keys.seal)
    save(settings, LocalDisk())
    return settings


def backup(cluster_id="swarm", removed=()):
    store = new_store()
    tx = Transaction(store.view)
    tx.clusters.create(
        Cluster(
            id=cluster_id,
            ca_certificate_pem=AUTHORITY.ca_certificate_pem,
            ca_key_pem=AUTHORITY.ca_key_pem,
            removed_node_ids=removed,
        )
    )
    tx.nodes.create(Node(id="a", spec={"role": NODE_ROLE_MANAGER}))
    tx.nodes.create(Node(id="b", spec={"role": NODE_ROLE_WORKER, "labels": {"disk": "large"}}))
    store.apply(1, tx.entry("entry", 1))
    return BackupContent(index=1, term=1, state=b"".join(store.as_bytes()))


class BusyData:
    """Implements `LostHosts`, and fails in the last step before the commit."""

    kept_workers = frozenset()

    def edit(self, _tx, _view, _node_id):
        pass

    def doubtful_volumes(self, _view):
        return ()

    def write_files(self, _settings):
        pass

    def arrange_data(self, _settings, _node_id):
        raise InUse("a container mounts it")


def test_an_interrupted_restore_is_repeated_and_a_finished_one_is_not(settings):
    with pytest.raises(InUse):
        Survivor(settings, pytest.fail).take_over(backup(), BusyData())
    assert not is_unfinished(settings)

    Survivor(settings, pytest.fail).take_over(backup())
    assert is_unfinished(settings)
    store, _, members = open_manager(settings, pytest.fail).read()
    [node] = store.view.nodes
    assert (list(members), node.id, dict(node.spec.labels)) == (["b"], "b", {"disk": "large"})
    with pytest.raises(WrongState, match="as a manager"):
        Survivor(settings, pytest.fail)


@pytest.mark.parametrize("fields", [{"cluster_id": "other"}, {"removed": ["b"]}])
def test_the_backup_of_a_swarm_without_this_node_changes_nothing(settings, fields):
    def files():
        return {path: path.read_bytes() for path in settings.state_dir.rglob("*") if path.is_file()}

    before = files()
    with pytest.raises(WrongState, match="backup"):
        Survivor(settings, pytest.fail).take_over(backup(**fields))
    assert files() == before


def test_a_peer_runs_if_its_gossip_port_accepts_a_connection(settings):
    def node(name, role, gossip):
        address = f"127.0.0.1:{gossip.getsockname()[1]}"
        return Node(id=name, spec={"role": role}, status={"gossip_address": address})

    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        nodes = [
            node("lost", NODE_ROLE_MANAGER, silent),
            node("damaged", NODE_ROLE_MANAGER, listening),
            node("rebooting", NODE_ROLE_WORKER, silent),
            node("b", NODE_ROLE_WORKER, listening),
        ]
        peers = asyncio.run(Survivor(settings, pytest.fail).running_peers(nodes))
    assert peers == {"damaged"}
