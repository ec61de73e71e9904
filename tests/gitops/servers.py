"""A real Git repository, served by git daemon, by HTTP with a token, and by sshd."""

import base64
import getpass
import http.server
import os
import shutil
import socket
import ssl
import subprocess
import threading
import time
from contextlib import contextmanager
from pathlib import Path

TOKEN = "t0ken-of-the-test"
LOOPBACK = "127.0.0.1"
IDENTITY = {
    "GIT_AUTHOR_NAME": "test",
    "GIT_AUTHOR_EMAIL": "test@example.com",
    "GIT_COMMITTER_NAME": "test",
    "GIT_COMMITTER_EMAIL": "test@example.com",
    "GIT_CONFIG_GLOBAL": os.devnull,
}


class Repository:
    def __init__(self, parent: Path, name: str = "shop") -> None:
        self.path = parent / name
        self.path.mkdir()
        self.git("init", "-q", "-b", "main")

    def git(self, *arguments, stdin=None):
        return subprocess.run(
            ["git", *arguments], cwd=self.path, env=os.environ | IDENTITY, input=stdin,
            check=True, capture_output=True, text=True,
        ).stdout.strip()  # fmt: skip

    def commit(self, subject, files):
        """Write files, or links for the values that are paths. Return the commit's id."""
        for name, content in files.items():
            path = self.path / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)
            path.symlink_to(content) if isinstance(content, Path) else path.write_text(content)
        self.git("add", "-A")
        self.git("commit", "-q", "--allow-empty", "-m", subject)
        return self.git("rev-parse", "HEAD")


@contextmanager
def _listening(address, command_for):
    """Run a server on a free port, and yield that."""
    with socket.create_server((address, 0)) as probe:
        port = probe.getsockname()[1]
    with subprocess.Popen(command_for(port), stderr=subprocess.DEVNULL) as process:
        try:
            deadline = time.monotonic() + 30
            while True:
                with socket.socket() as client:
                    if client.connect_ex((address, port)) == 0:
                        break
                assert process.poll() is None
                assert time.monotonic() < deadline
                time.sleep(0.02)
            yield port
        finally:
            process.terminate()


@contextmanager
def git_daemon(repository, address=LOOPBACK):
    """Yield the URL, and no credentials."""
    program = Path(repository.git("--exec-path"), "git-daemon")
    flags = ["--export-all", f"--listen={address}", f"--base-path={repository.path.parent}"]
    with _listening(address, lambda port: [program, *flags, f"--port={port}"]) as port:
        yield f"git://{address}:{port}/shop", {}


@contextmanager
def http_server(repository, address=LOOPBACK, redirects=(), tokens=(TOKEN,), tls=None):
    """Yield the URL, and the fields of GitSecrets that it needs. `tls` is an SSL context."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            name, _, rest = self.path[1:].partition("/")
            if name in redirects:
                self.wfile.write(
                    f"HTTP/1.0 301 Moved\r\nLocation: {redirects[name]}/{rest}\r\n\r\n".encode()
                )
                return
            valid = ("Basic " + base64.b64encode(f"git:{x}".encode()).decode() for x in tokens)
            if self.headers["Authorization"] not in valid:
                self.wfile.write(
                    b"HTTP/1.0 401 No\r\nWWW-Authenticate: Basic\r\nContent-Length: 0\r\n\r\n"
                )
                return
            path, _, query = self.path.partition("?")
            variables = {
                "GIT_PROJECT_ROOT": str(repository.path.parent),
                "GIT_HTTP_EXPORT_ALL": "1",
                "REQUEST_METHOD": self.command,
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "CONTENT_TYPE": self.headers["Content-Type"] or "",
                "HTTP_GIT_PROTOCOL": self.headers["Git-Protocol"] or "",
            }
            body = self.rfile.read(int(self.headers["Content-Length"] or 0))
            done = subprocess.run(
                ["git", "http-backend"], env=os.environ | variables, input=body,
                capture_output=True, check=False,
            )  # fmt: skip
            length = len(done.stdout.partition(b"\r\n\r\n")[2])
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n" % length + done.stdout)

        do_POST = do_GET  # noqa: N815

    with http.server.ThreadingHTTPServer((address, 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield (
                f"{'https' if tls else 'http'}://{address}:{server.server_port}/shop",
                {"token": TOKEN},
            )
        finally:
            server.shutdown()


def new_key(path):
    """Return the private and the public part."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return path.read_text(), path.with_suffix(".pub").read_text()


@contextmanager
def ssh_server(repository, address=LOOPBACK):
    """Yield the URL, and the fields of GitSecrets that it needs."""
    directory = repository.path.parent
    (private, _), (_, host_key) = new_key(directory / "deploy"), new_key(directory / "host")
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)
    options = (
        f"ListenAddress={address}", f"HostKey={directory}/host", "PidFile=none", "StrictModes=no",
        f"AuthorizedKeysFile={directory}/deploy.pub", "UsePAM=no",
    )  # fmt: skip
    program = shutil.which("sshd") or "/usr/sbin/sshd"
    command = [program, "-D", "-f", os.devnull, *(f"-o{option}" for option in options)]
    with _listening(address, lambda port: [*command, "-p", str(port)]) as port:
        url = f"ssh://{getpass.getuser()}@{address}:{port}{repository.path}"
        yield url, {"ssh_key": private, "host_keys": host_key}


def self_signed(path, address):
    """Write a certificate for an IP address to `path`, and return a server's SSL context."""
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=git", "-addext",
         f"subjectAltName=IP:{address}", "-out", path, "-keyout", f"{path}.key"],
        check=True, capture_output=True,
    )  # fmt: skip
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path, f"{path}.key")
    return context
