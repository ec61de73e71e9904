"""A real S3 server (SeaweedFS) for restic repositories.

SeaweedFS delays requests during its first 15 s, so start it before the swarm. restic retries a
write to a full bucket for about 90 s.
"""

import json
import os
import shlex
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e import hosts
from tests.e2e.cluster import until

PORT, MASTER_PORT = 18333, 19333
ACCESS_KEY, SECRET_KEY = "test-access-key", "test-secret-key"
READER_KEY = "test-reader-key"
START_S = 60


class S3Server:
    """It creates a bucket on first use, and keeps its data when it is stopped."""

    def __init__(self, program: str, directory: Path, *, for_hosts: bool) -> None:
        self._program = program
        self._directory = directory
        self._enter = ["nsenter", f"--net=/run/netns/{hosts.FABRIC}"] if for_hosts else []
        self._process: subprocess.Popen[bytes] | None = None
        self.address = f"{hosts.NET}.1" if for_hosts else "127.0.0.1"
        self.environment = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        """Always pass it to restic, which otherwise asks a cloud metadata address for keys."""
        self.env_file = directory / "credentials.env"
        (directory / "data").mkdir(parents=True)
        self.env_file.write_text("".join(f"{k}={v}\n" for k, v in self.environment.items()))
        keys = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
        user = {"name": "test", "credentials": keys, "actions": ["Admin", "Read", "Write", "List"]}
        self.read_only_env_file = directory / "read-only.env"
        self.read_only_env_file.write_text(
            self.env_file.read_text().replace(ACCESS_KEY, READER_KEY)
        )
        keys = [{"accessKey": READER_KEY, "secretKey": SECRET_KEY}]
        reader = {"name": "reader", "credentials": keys, "actions": ["Read", "List"]}
        (directory / "s3.json").write_text(json.dumps({"identities": [user, reader]}))

    def location(self, bucket: str = "backups") -> str:
        return f"s3:http://{self.address}:{PORT}/{bucket}"

    def start(self) -> None:
        """Start the server and wait until it accepts requests."""
        # It creates sockets with fixed names in /tmp, which sandboxes share.
        private_tmp = (
            f"exec 3<{shlex.quote(self._program)}; "
            f'mount --bind {shlex.quote(str(self._directory))} /tmp && exec /proc/self/fd/3 "$@"'
        )
        argv = [
            *self._enter, "unshare", "--mount", "sh", "-c", private_tmp, "weed", "server",
            "-dir=/tmp/data", "-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
            f"-master.port={MASTER_PORT}", "-master.volumeSizeLimitMB=1024", "-volume.port=18480",
            "-volume.max=100", "-volume.minFreeSpace=0", "-filer.port=18888", "-s3",
            f"-s3.ip.bind={self.address}", f"-s3.port={PORT}", "-s3.port.iceberg=0",
            "-s3.config=/tmp/s3.json",
        ]  # fmt: skip
        with (self._directory / "server.log").open("ab") as log:
            self._process = subprocess.Popen(
                argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/"
            )
        until(self._is_listening, START_S, f"the S3 server listens: {self._directory}/server.log")

    def stop(self) -> None:
        """Kill the server, so that connections are refused."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def set_full(self, bucket: str = "backups", *, is_full: bool = True) -> None:
        """Make a bucket refuse writes, as SeaweedFS does when the bucket exceeds its quota."""
        change = "-readOnly" if is_full else "-delete"
        subprocess.run(
            [*self._enter, self._program, "shell", f"-master=127.0.0.1:{MASTER_PORT}"],
            input=f"fs.configure -locationPrefix=/buckets/{bucket}/ {change} -apply\n".encode(),
            capture_output=True,
            check=True,
            timeout=START_S,
        )

    def restic(self, location: str, password: str, *argv: str) -> bytes:
        """Run plain restic and return its output."""
        environment = {**os.environ, **self.environment, "RESTIC_PASSWORD": password}
        result = subprocess.run(
            [*self._enter, "restic", "--no-cache", "--repo", location, *argv],
            env=environment,
            capture_output=True,
            check=False,
            timeout=120,
        )
        assert result.returncode == 0, result.stderr.decode()
        return result.stdout

    def rclone(self, *argv: str, stdin: bytes = b"", access_key: str = ACCESS_KEY) -> bytes:
        """Run rclone, in which a bucket is `:s3:NAME`. Raises CalledProcessError."""
        options = [
            "--config=", "--retries=1", "--s3-provider=SeaweedFS", "--s3-no-check-bucket",
            f"--s3-endpoint=http://{self.address}:{PORT}", f"--s3-access-key-id={access_key}",
            f"--s3-secret-access-key={SECRET_KEY}",
        ]  # fmt: skip
        return subprocess.run(
            [*self._enter, os.environ["SWARMPY_TEST_RCLONE"], *options, *argv],
            input=stdin,
            env={"PATH": os.environ["PATH"]},
            stdout=subprocess.PIPE,
            check=True,
            timeout=120,
        ).stdout

    def written_chunks(self, bucket: str = "backups") -> set[int]:
        """Return the ids of all chunks that were written to a bucket, including deleted ones.

        An index entry is an id, an offset and a size. The server deletes chunks in the background,
        after it has acknowledged the request, by appending another entry with the same id.
        """
        indexes = (path.read_bytes() for path in self._directory.glob(f"data/{bucket}_*.idx"))
        return {key for index in indexes for key, _, _ in struct.iter_unpack(">QIi", index)}

    def _is_listening(self) -> bool:
        assert self._process is not None
        assert self._process.poll() is None, (self._directory / "server.log").read_text()[-2000:]
        return bool(hosts.run(*self._enter, "ss", "-Hltn", f"sport = :{PORT}"))


@contextmanager
def s3_server(directory: Path, *, for_hosts: bool = False) -> Iterator[S3Server]:
    """Run a server with its data in `directory`/s3.

    It listens on loopback, or with `for_hosts` on the bridge of the test hosts, which must exist.
    """
    program = os.environ.get("SWARMPY_TEST_SEAWEEDFS")
    if not program or "SWARMPY_ENGINE_ROOT" not in os.environ:
        pytest.skip("the S3 server needs SeaweedFS and a sandbox: run scripts/test --ci as root")
    server = S3Server(program, directory / "s3", for_hosts=for_hosts)
    try:
        server.start()
        yield server
    finally:
        server.stop()
