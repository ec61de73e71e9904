"""Starts the real kube-apiserver with etcd, and a SwarmPy manager, on loopback addresses."""

import base64
import contextlib
import json
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm
from tests.kubernetes.reference.client import Server

DISABLED_PLUGINS = (
    "ServiceAccount,DefaultTolerationSeconds,Priority,StorageObjectInUseProtection,"
    "TaintNodesByCondition"
)
"""Admission plugins that need kube-controller-manager, or add fields for it and the kubelet."""
START_S = 100
TOKEN = "test"


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


@contextlib.contextmanager
def reference_server(bin_dir: Path) -> Iterator[Server]:
    """Yield an administrator's client of kube-apiserver. No controllers run."""
    port, etcd, peer = free_port(), *(f"http://127.0.0.1:{free_port()}" for _ in range(2))
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (work / "tokens").write_text(f"{TOKEN},admin,admin,system:masters\n")
        (work / "key").write_bytes(_signing_key())
        log = stack.enter_context((work / "log").open("w"))
        for command in (
            f"etcd --data-dir=etcd --unsafe-no-fsync --listen-client-urls={etcd}"
            f" --advertise-client-urls={etcd} --listen-peer-urls={peer}"
            " --heartbeat-interval=20 --election-timeout=100",
            f"kube-apiserver --etcd-servers={etcd} --cert-dir=. --secure-port={port}"
            " --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --token-auth-file=tokens"
            " --endpoint-reconciler-type=none --service-account-key-file=key --allow-privileged"
            " --service-account-signing-key-file=key --service-account-issuer=https://issuer.test"
            " --service-cluster-ip-range=10.0.0.0/16 --authorization-mode=RBAC"
            f" --enable-priority-and-fairness=false --disable-admission-plugins={DISABLED_PLUGINS}",
        ):
            program, *flags = command.split()
            process = subprocess.Popen([bin_dir / program, *flags], cwd=work, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)
        deadline = time.monotonic() + START_S
        while not (server := _client_if_ready(work, port)):
            assert time.monotonic() < deadline, "kube-apiserver:\n" + (work / "log").read_text()
            time.sleep(0.2)
        yield server


def _signing_key() -> bytes:
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )


def _client_if_ready(work: Path, port: int) -> Server | None:
    with contextlib.suppress(OSError, ValueError):
        authority = base64.b64encode((work / "apiserver.crt").read_bytes()).decode()
        cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority-data": authority}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (work / "kubeconfig").write_text(json.dumps(config))
        server = Server("kube-apiserver", work / "kubeconfig")
        if (
            server("GET", "/readyz", accept="*/*").ok
            and server("GET", "/api/v1/namespaces/default").ok
        ):
            return server
    return None


def start_manager(swarm: LoopbackSwarm) -> Server:
    """Initialize node 1 of an empty swarm, and return an administrator's client of its API."""
    swarm.init(1, "--http-port", "0", "--https-port", "0")
    path = swarm.root / "kubeconfig"
    until(
        lambda: swarm.swarmpy(1, "kubeconfig", str(path), code=None).returncode == 0,
        START_S,
        "the manager serves the Kubernetes API",
    )
    return Server("SwarmPy", path)
