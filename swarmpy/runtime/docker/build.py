"""Builds images with `docker build` on this machine's engine, and pushes them to their registry.

The program rather than the engine's API: it alone has BuildKit, which most Dockerfiles ask for.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

from swarmpy.core.container.images import ImageBuild, has_registry
from swarmpy.errors import EngineUnavailable, ImageMissing

TAG_LENGTH = 12
ID_FILE = "id"


def build_image(build: ImageBuild) -> str:
    """Build an image and return what containers are to call it. It says how far it is on stderr.

    Raises:
        EngineUnavailable: there is no docker program.
        ImageMissing: the build failed, or the registry did not take the image.
    """
    with tempfile.TemporaryDirectory() as directory:  # nobody else reads it
        for name, path in _secret_files(build, Path(directory)).items():
            path.write_bytes(build.secrets[name])
        _run(build, build_argv(build, Path(directory)), build.dockerfile)
        digest = Path(directory, ID_FILE).read_text().strip().removeprefix("sha256:")
    if build.is_named:
        if has_registry(build.image):
            _run(build, ["docker", "push", "--quiet", build.image])
        return build.image
    reference = f"{build.image}:{digest[:TAG_LENGTH]}"
    _run(build, ["docker", "tag", digest, reference])
    return reference


def _secret_files(build: ImageBuild, directory: Path) -> dict[str, Path]:
    return {name: directory / f"secret-{number}" for number, name in enumerate(build.secrets)}


def build_argv(build: ImageBuild, directory: Path) -> list[str]:
    """Return the command that builds an image, with its secrets' files and that of its id."""
    argv = ["docker", "build", "--iidfile", str(directory / ID_FILE), "--tag", build.image]
    for name, path in _secret_files(build, directory).items():
        argv.append(f"--secret=id={name},src={path}")
    for option, values in build.options.items():
        argv.extend(f"--{option}={value}" for value in values)
        if not values:
            argv.append(f"--{option}")
    return [*argv, *(["--file", "-"] if build.dockerfile else []), build.context]


def _run(build: ImageBuild, argv: list[str], typed: str = "") -> None:
    environment = dict(os.environ)
    if build.secrets or "ssh" in build.options:  # older programs use it when they are told to
        environment.setdefault("DOCKER_BUILDKIT", "1")
    try:
        done = subprocess.run(argv, input=typed.encode(), stdout=2, env=environment, check=False)
    except FileNotFoundError:
        raise EngineUnavailable(
            f"image {build.image} is to be built, and there is no docker program here",
            remedy="install it, or build the image elsewhere and name it under image",
        ) from None
    if done.returncode:
        raise ImageMissing(
            f"image {build.image}: `{' '.join(argv[:2])}` ended with {done.returncode}",
            remedy="its own message is above",
        )
