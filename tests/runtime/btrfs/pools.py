"""Helpers for tests with real pools."""

import subprocess
from contextlib import closing
from pathlib import Path

import docker

from swarmpy.core.model.volumes import engine_name
from swarmpy.runtime.storage.btrfs.pool import Pool
from swarmpy.runtime.storage.btrfs.support import POOLS_DIRECTORY


class EnginePools:
    """The pools of the test engine, as an administrator sees them."""

    def __init__(self, docker_host: str) -> None:
        self.docker_host = docker_host
        with closing(docker.APIClient(docker_host)) as client:
            self.root = Path(client.info()["DockerRootDir"], POOLS_DIRECTORY)

    def docker(self, *argv: str) -> str:
        return subprocess.check_output(["docker", "-H", self.docker_host, *argv], text=True)

    def data(self, volume) -> Path:
        with closing(docker.APIClient(self.docker_host)) as client:
            return Path(client.inspect_volume(engine_name(volume))["Options"]["device"])

    def pool(self, volume) -> Pool:
        return Pool(self.data(volume).parents[3])

    def write(self, _runtime, volume, files) -> None:
        for name, content in files.items():
            (self.data(volume) / name).write_bytes(content)

    def read(self, _runtime, directory: Path) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in directory.iterdir()}

    def remove(self, prefix: str) -> None:
        """Remove the pools of the volumes whose ids start with `prefix`."""
        for path in self.root.glob(f"{prefix}*"):
            Pool(path).destroy()
