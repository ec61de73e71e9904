"""A minimal local container registry that serves built or pushed images over HTTP.

Source: https://github.com/distribution/distribution/blob/main/docs/content/spec/api.md
"""

import base64
import contextlib
import gzip
import hashlib
import io
import json
import tarfile
import threading
import urllib.parse
import uuid
from contextlib import AbstractContextManager
from http.server import BaseHTTPRequestHandler
from typing import Any

from tests.support.servers.http_server import serve_http

MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
CHUNK_BYTES = 64 * 1024


class Registry:
    """Stores images by "name:tag". If `login` is set, pulls require that "user:password"."""

    def __init__(self, login: str = "", chunk_pause_s: float = 0.0) -> None:
        self.login = login
        self.chunk_pause_s = chunk_pause_s
        """Delay after each 64 KiB of a layer."""
        self.blobs: dict[str, bytes] = {}
        self.uploads: dict[str, bytes] = {}
        """Partial blob uploads by upload path."""
        self.manifests: dict[str, bytes] = {}
        """By "name:tag" and by "name@digest"."""
        self.requests: list[str] = []
        """Method and path of each authorized pull request, in order."""
        self.refused = 0
        self.is_rate_limited = False
        """A GET of a manifest gets 429. As at Docker Hub, HEAD still works."""
        self.limits_after_push = False
        """The next push of a manifest sets `is_rate_limited`."""
        self.stalls = ""
        """Requests of this kind ("manifests" or "blobs") hang for repositories "stalled*"."""
        self.stalled: list[str] = []
        """The repository of each request that hangs."""
        self.pause = threading.Event()
        """Setting it ends all delays."""

    def put(self, name: str, tag: str, saved: bytes, *, layer: bytes = b"") -> str:
        """Add an image in `docker save` format under a name and tag, and return its digest.

        If `layer` is given, it is added as the file /layer, which makes a different image.
        """
        files = _files(saved)
        (manifest_entry,) = json.loads(files["manifest.json"])
        config = json.loads(files[manifest_entry["Config"]])
        layers = [files[path] for path in manifest_entry["Layers"]]
        # The containerd image store saves layers as it received them.
        layers = [gzip.decompress(one) if one.startswith(b"\x1f\x8b") else one for one in layers]
        if layer:
            layers.append(_tar("layer", layer))
            digest = f"sha256:{hashlib.sha256(layers[-1]).hexdigest()}"
            config["rootfs"]["diff_ids"].append(digest)
            config["history"] = []
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": self._blob(
                "application/vnd.docker.container.image.v1+json", json.dumps(config).encode()
            ),
            "layers": [
                self._blob(
                    "application/vnd.docker.image.rootfs.diff.tar.gzip",
                    gzip.compress(one, 1, mtime=0),
                )
                for one in layers
            ],
        }
        data = json.dumps(manifest).encode()
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        self.manifests[f"{name}:{tag}"] = self.manifests[f"{name}@{digest}"] = data
        return digest

    def _blob(self, kind: str, data: bytes) -> dict[str, Any]:
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        self.blobs[digest] = data
        return {"mediaType": kind, "size": len(data), "digest": digest}

    def pulls(self, path: str) -> int:
        """Return the number of requests whose path ends with `path`."""
        return sum(one.endswith(path) for one in self.requests)


def serving(registry: Registry) -> AbstractContextManager[str]:
    """Serve a registry and yield its "host:port"."""
    return serve_http(type("Handler", (_Handler,), {"registry": registry}))


class _Handler(BaseHTTPRequestHandler):
    registry: Registry
    protocol_version = "HTTP/1.1"
    # The engine falls back from TLS to HTTP only if the reply to its handshake has a status line.
    default_request_version = "HTTP/1.1"

    def do_HEAD(self) -> None:
        self._respond()

    def do_GET(self) -> None:
        self._respond()

    def do_POST(self) -> None:
        """Start a blob upload."""
        self._read()
        upload = f"{self.path.partition('?')[0].rstrip('/')}/{uuid.uuid4().hex}"
        self.registry.uploads[upload] = b""
        self._send(202, b"", "text/plain", location=upload)

    def do_PATCH(self) -> None:
        self.registry.uploads[self.path] += self._read()
        self._send(202, b"", "text/plain", location=self.path)

    def do_PUT(self) -> None:
        """Store a manifest, or complete a blob upload."""
        path, _, query = self.path.partition("?")
        data = self.registry.uploads.pop(path, b"") + self._read()
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        if query:
            assert digest in urllib.parse.unquote(query)
            self.registry.blobs[digest] = data
        else:
            name, _, tag = path.removeprefix("/v2/").partition("/manifests/")
            for one in (f"{name}:{tag}", f"{name}@{digest}"):
                self.registry.manifests[one] = data
            self.registry.is_rate_limited |= self.registry.limits_after_push
        self._send(201, b"", "text/plain", location=path, digest=digest)

    def _read(self) -> bytes:
        """Read the request body, which may be chunked."""
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b""
        while size := int(self.rfile.readline().partition(b";")[0], 16):
            body += self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()
        return body

    def log_message(self, format: str, *args: Any) -> None:  # noqa: A002
        """Suppress the access log."""

    def _respond(self) -> None:
        if not self._is_authorized():
            self.registry.refused += 1
            self._send(401, b'{"errors":[{"code":"UNAUTHORIZED"}]}', "application/json")
            return
        self.registry.requests.append(f"{self.command} {self.path}")
        name, _, rest = self.path.removeprefix("/v2/").rpartition("/")
        name, _, kind = name.rpartition("/")
        if not rest:
            self._send(200, b"{}", "application/json")
            return
        if kind == "manifests" and self.command == "GET" and self.registry.is_rate_limited:
            body = b'{"errors":[{"code":"TOOMANYREQUESTS","message":"pull rate limit reached"}]}'
            self._send(429, body, "application/json")
            return
        if kind == self.registry.stalls and name.startswith("stalled"):
            self.registry.stalled.append(name)
            self.registry.pause.wait(120)
        separator = "@" if rest.startswith("sha256:") else ":"
        data = (
            self.registry.manifests.get(f"{name}{separator}{rest}")
            if kind == "manifests"
            else self.registry.blobs.get(rest)
        )
        if data is None:
            self._send(404, b'{"errors":[{"code":"MANIFEST_UNKNOWN"}]}', "application/json")
            return
        media = "application/octet-stream"
        if kind == "manifests":  # an engine may have pushed it in the OCI format
            media = json.loads(data).get("mediaType", MANIFEST)
        self._send(200, data, media)

    def _is_authorized(self) -> bool:
        expected = "Basic " + base64.b64encode(self.registry.login.encode()).decode()
        return not self.registry.login or self.headers.get("Authorization") == expected

    def _send(
        self,
        status: int,
        data: bytes,
        media: str,
        *,
        location: str = "",
        digest: str = "",
    ) -> None:
        self.send_response(status)
        if location:
            self.send_header("Location", location)
            self.send_header("Range", f"0-{len(self.registry.uploads.get(location, b'')) - 1}")
        self.send_header("Content-Type", media)
        self.send_header("Content-Length", str(len(data)))
        digest = digest or f"sha256:{hashlib.sha256(data).hexdigest()}"
        self.send_header("Docker-Content-Digest", digest)
        self.send_header("Docker-Distribution-Api-Version", "registry/2.0")
        if status == 401:
            self.send_header("WWW-Authenticate", 'Basic realm="test"')
        self.end_headers()
        if self.command == "HEAD":
            return
        with contextlib.suppress(ConnectionError):
            for start in range(0, len(data), CHUNK_BYTES):
                self.wfile.write(data[start : start + CHUNK_BYTES])
                if len(data) > CHUNK_BYTES and self.registry.chunk_pause_s:
                    self.registry.pause.wait(self.registry.chunk_pause_s)


def _files(saved: bytes) -> dict[str, bytes]:
    """Return path -> content for a tar archive, following links."""
    files: dict[str, bytes] = {}
    with tarfile.open(fileobj=io.BytesIO(saved)) as archive:
        for member in archive:
            content = archive.extractfile(member) if not member.isdir() else None
            if content is not None:
                files[member.name] = content.read()
    return files


def _tar(name: str, content: bytes) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        entry = tarfile.TarInfo(name)
        entry.size = len(content)
        archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
