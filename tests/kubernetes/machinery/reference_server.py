"""Runs the real kube-apiserver and etcd on loopback, to generate the schema and record results."""

import contextlib
import json
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

DISABLED_PLUGINS = (
    "ServiceAccount,DefaultTolerationSeconds,Priority,StorageObjectInUseProtection,"
    "TaintNodesByCondition,NamespaceLifecycle"
)


def free_port():
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


@contextlib.contextmanager
def reference_server(bin_dir: Path):
    """Yield `request(method, path, body, content_type)`, which returns the status and JSON body."""
    port, etcd, peer = free_port(), *(f"http://127.0.0.1:{free_port()}" for _ in range(2))
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (work / "tokens").write_text("test,admin,admin,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", work / "key"], check=True, capture_output=True)
        log = stack.enter_context((work / "log").open("w"))
        for command in (
            f"etcd --data-dir=etcd --unsafe-no-fsync --listen-client-urls={etcd}"
            f" --advertise-client-urls={etcd} --listen-peer-urls={peer}",
            f"kube-apiserver --etcd-servers={etcd} --cert-dir=. --secure-port={port}"
            " --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --token-auth-file=tokens"
            " --endpoint-reconciler-type=none --service-account-key-file=key --allow-privileged"
            " --service-account-signing-key-file=key --service-account-issuer=test"
            " --service-cluster-ip-range=10.0.0.0/16"
            f" --disable-admission-plugins={DISABLED_PLUGINS}",
        ):
            program, *flags = command.split()
            process = subprocess.Popen([bin_dir / program, *flags], cwd=work, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)

        def request(method, path, body=None, content_type="application/json"):
            headers = {"Authorization": "Bearer test", "Content-Type": content_type}
            data = None if body is None else json.dumps(body).encode()
            url = f"https://127.0.0.1:{port}{path}"
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(work / "apiserver.crt")
            opener = urllib.request.build_opener(
                urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
            )
            try:
                response = opener.open(urllib.request.Request(url, data, headers, method=method))
            except urllib.error.HTTPError as error:
                response = error
            with response:
                return response.status, json.load(response)

        for _ in range(300):
            with contextlib.suppress(OSError):
                if request("GET", "/api/v1/namespaces/default")[0] == 200:
                    break
            time.sleep(0.2)
        else:
            raise TimeoutError("kube-apiserver did not start:\n" + (work / "log").read_text())
        yield request
