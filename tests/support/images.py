"""Sample images, a fake image store, and a stand-in for the docker CLI that exports one image."""

import asyncio
import gzip
import hashlib
import io
import json
import os
import tarfile

from swarmpy.errors import ImageMissing
from swarmpy.images.archive import ImageArchive


def digest(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def tar(files):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return out.getvalue()


def files_in(data):
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        return {entry.name: archive.extractfile(entry).read() for entry in archive}


class SampleImage:
    """An image with one layer for each given file content."""

    def __init__(self, *contents, architecture="amd64"):
        self.layers = [tar({"file": content}) for content in contents]
        self.digests = [digest(layer) for layer in self.layers]
        rootfs = {"type": "layers", "diff_ids": self.digests}
        config = {"os": "linux", "architecture": architecture, "config": {}, "rootfs": rootfs}
        self.config = json.dumps(config).encode()
        self.content_id = digest(self.config)

    def archive(self, encode=lambda layer: layer):
        """Return what `docker save` writes. `encode` gives each layer's form in it."""
        files = {f"layer{number}": encode(layer) for number, layer in enumerate(self.layers)}
        manifest = [{"Config": "config", "Layers": list(files)}]
        return tar({**files, "config": self.config, "manifest.json": json.dumps(manifest).encode()})


class FakeImageStore:
    """Implements `ImageStore`."""

    def __init__(self):
        self.archives = {}
        self.loaded_bytes = 0
        self.docker = None
        """The directory of an `install_docker` that uses this engine, if any."""

    async def layers(self, reference):
        tag = self.docker and self.docker / "tag"
        if tag and tag.exists() and tag.read_text().strip() == reference:
            self.archives[reference] = (self.docker / "archive").read_bytes()
        if reference not in self.archives:
            return None
        return list(ImageArchive(io.BytesIO(self.archives[reference])).config.layers)

    async def tag(self, reference, new_reference):
        self.archives[new_reference] = self.archives[reference]

    async def untag(self, reference):
        self.archives.pop(reference, None)
        return True

    async def load(self, reference, archive):
        data = await asyncio.to_thread(b"".join, archive)
        self.loaded_bytes += len(data)
        data = self._completed(data)
        opened = ImageArchive(io.BytesIO(data))
        for layer in opened.config.layers:
            if digest(gzip.decompress(b"".join(one for one, _ in opened.read(layer)))) != layer:
                raise ImageMissing("the engine could not load it: wrong diff id")
        self.archives[reference] = data

    def _completed(self, data):
        """Add the layers that an archive omits, from the images that are loaded."""
        files = files_in(data)
        for name in json.loads(files["manifest.json"])[0]["Layers"]:
            holders = (one for one in map(files_in, self.archives.values()) if name in one)
            if name not in files and (holder := next(holders, None)):
                files[name] = holder[name]
            if name not in files:
                raise ImageMissing(f"the engine could not load it: no {name}")
        return tar(files)

    async def save(self, reference, path):
        path.write_bytes(self.archives[reference])


DOCKER = """#!/bin/sh
here=$(dirname "$0")
echo "$@" >>"$here/calls"
case $1 in
version) echo linux/amd64 ;;
image)
    [ -e "$here/archive" ] || { echo "No such image: $4" >&2; exit 1; }
    case $3 in
    *json*) cat "$here/inspection" ;;
    *) shift 3; for _; do echo sha256:$(printf 0123456789abcdef%048d 0); done ;;
    esac ;;
save) cat "$here/archive" ;;
tag) echo "$3" >"$here/tag" ;;
rmi) rm -f "$here/tag" ;;
esac
"""


def install_docker(directory, monkeypatch, image, encode=lambda layer: layer, driver="overlayfs"):
    """Make every name refer to `image`, or to nothing. Return the file that lists the calls.

    With the `driver` overlay2, it reports the image's content id, as the classic store does.
    """
    directory = directory / "bin"
    if not directory.exists():
        directory.mkdir()
        (directory / "docker").write_text(DOCKER)
        (directory / "docker").chmod(0o755)
        monkeypatch.setenv("PATH", f"{directory}:{os.environ['PATH']}")
        monkeypatch.setenv("XDG_CACHE_HOME", str(directory / "cache"))
    if image is not None:
        archive = image.archive(encode)
        inspection = {
            "Id": image.content_id if driver == "overlay2" else digest(archive),
            "RepoTags": ["a-name"],
            "Os": "linux",
            "Architecture": "amd64",
            "GraphDriver": {"Name": driver},
            "RootFS": {"Layers": image.digests},
            "Size": sum(map(len, image.layers)),
        }
        (directory / "archive").write_bytes(archive)
        (directory / "inspection").write_text(json.dumps(inspection))
    return directory / "calls"
