"""Writes images into the storage directory of a docker-registry, and serves it on a test host."""

import hashlib
import json
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.e2e.cluster import until
from tests.e2e.hosts import Host, run, run_detached

ADDRESS = "127.0.0.1:5000"
Descriptor = dict[str, Any]


class Registry:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._root = directory / "docker/registry/v2"
        self._upload = directory / "upload"

    def add_layer(self, files: Path) -> Descriptor:
        """Store a directory without compression, which would only cost processor time."""
        self.directory.mkdir(parents=True, exist_ok=True)
        options = ("--owner=0", "--group=0", "--mode=a+rX", f"--directory={files}")
        run("tar", "--create", f"--file={self._upload}", *options, ".", timeout_s=600)
        return self._store_upload("layer.v1.tar")

    def add_image(self, name: str, layers: Sequence[Descriptor], config: Mapping[str, Any]) -> None:
        """Store an image as REPOSITORY:TAG. `config` has the settings of a Dockerfile."""
        image = {
            "os": "linux",
            "architecture": run("dpkg", "--print-architecture").strip(),
            "config": config,
            "rootfs": {"type": "layers", "diff_ids": [layer["digest"] for layer in layers]},
        }
        self._upload.write_text(json.dumps(image))
        config_blob = self._store_upload("config.v1+json")
        manifest = {"schemaVersion": 2, "config": config_blob, "layers": layers}
        self._upload.write_text(json.dumps(manifest))
        digest = self._store_upload("manifest.v1+json")["digest"]

        repository, tag = name.split(":")
        for blob in (config_blob, *layers):
            self._link(f"{repository}/_layers/{blob['digest']}", blob["digest"])
        self._link(f"{repository}/_manifests/revisions/{digest}", digest)
        self._link(f"{repository}/_manifests/tags/{tag}/current", digest)

    def add_variant(self, name: str, new_tag: str) -> None:
        """Store an image again with another label, which gives it another digest."""
        self.derive(name, f"{name.partition(':')[0]}:{new_tag}", {"Labels": {"version": new_tag}})

    def derive(
        self,
        name: str,
        new_name: str,
        settings: Mapping[str, Any],
        layers: Sequence[Descriptor] = (),
    ) -> None:
        """Store an image under another name, with other settings and more layers."""
        repository, tag = name.split(":")
        link = self._root / "repositories" / repository / "_manifests/tags" / tag / "current/link"
        manifest = json.loads(self._blob(link.read_text()).read_text())
        config = json.loads(self._blob(manifest["config"]["digest"]).read_text())["config"]
        self.add_image(new_name, [*manifest["layers"], *layers], {**config, **settings})

    def include(self, other: Registry) -> None:
        """Add another registry's images. A later push to this one does not change the other."""

        def link(source: str, target: str) -> None:
            Path(target).symlink_to(source)

        for name, copy in (("blobs", link), ("repositories", shutil.copy)):
            source, target = other._root / name, self._root / name
            shutil.copytree(source, target, copy_function=copy, dirs_exist_ok=True)

    def serve(self, host: Host) -> None:
        """Listen on the host's loopback address until it is powered off."""
        settings = {
            "version": 0.1,
            "http": {"addr": ADDRESS},
            "storage": {"filesystem": {"rootdirectory": str(self.directory)}},
        }
        file = host.root / "registry.yaml"
        file.write_text(json.dumps(settings))
        run_detached(host.inside("docker-registry", "serve", str(file)), host.root / "registry.log")
        probe = ("curl", "-sf", "--noproxy", "*", f"http://{ADDRESS}/v2/")
        until(lambda: host.exec(*probe, check=False), 60, "the registry answers")

    def _store_upload(self, kind: str) -> Descriptor:
        with self._upload.open("rb") as file:
            checksum = hashlib.file_digest(file, "sha256").hexdigest()
        blob = self._blob(checksum)
        blob.parent.mkdir(parents=True, exist_ok=True)
        self._upload.rename(blob)
        return {
            "mediaType": f"application/vnd.oci.image.{kind}",
            "digest": f"sha256:{checksum}",
            "size": blob.stat().st_size,
        }

    def _blob(self, digest: str) -> Path:
        checksum = digest.removeprefix("sha256:")
        return self._root / "blobs/sha256" / checksum[:2] / checksum / "data"

    def _link(self, path: str, digest: str) -> None:
        directory = self._root / "repositories" / path.replace(":", "/")
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "link").write_text(digest)
