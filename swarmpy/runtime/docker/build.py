"""Builds images with `docker build` on the local engine, and pushes them to their registry.

It uses the CLI instead of the engine's API because most Dockerfiles need BuildKit, which only the
CLI provides.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

from swarmpy.core.container.images import ImageBuild, repository_of
from swarmpy.errors import EngineUnavailable, ImageMissing

TAG_LENGTH = 12
ID_FILE = "id"


def build_image(build: ImageBuild) -> str:
    """Build an image and return the reference for containers to use. Progress goes to stderr.

    Raises:
        EngineUnavailable: the docker CLI is not installed.
        ImageMissing: the build failed.
    """
    with tempfile.TemporaryDirectory() as directory:  # readable only by this user
        for name, path in _secret_files(build, Path(directory)).items():
            path.write_bytes(build.secrets[name])
        _run(build, build_argv(build, Path(directory)), build.dockerfile)
        digest = Path(directory, ID_FILE).read_text().strip().removeprefix("sha256:")
    if build.is_named:
        return build.image
    reference = f"{build.image}:{digest[:TAG_LENGTH]}"
    _run(build, ["docker", "tag", digest, reference])
    return reference


def push_to_registry(build: ImageBuild) -> None:
    """Push a built image to the registry in its name. Raises as `build_image`."""
    _run(build, ["docker", "push", "--quiet", build.image])


def registry_digest(build: ImageBuild) -> str:
    """Return the digest that `push_to_registry` would give a built image. Raises as `build_image`.

    An engine may know it only for content that it has pushed. New content gets the image's id,
    which like its future digest differs from that of any other content.
    """
    template = "{{.Id}}{{range .RepoDigests}} {{.}}{{end}}"
    argv = ["docker", "image", "inspect", f"--format={template}", build.image]
    image_id, *references = _run(build, argv, output=subprocess.PIPE).split()
    own = (one for one in references if repository_of(one) == repository_of(build.image))
    return next((reference.partition("@")[2] for reference in own), image_id)


def check_build(build: ImageBuild) -> None:
    """Raise ImageMissing if the build lacks its local context or the Dockerfile that it names."""
    if not Path(build.context).is_absolute():  # a URL
        return
    for path in (build.context, *build.options.get("file", ())):
        if not Path(path).exists():
            raise ImageMissing(
                f"cannot build image {build.image}: {path} does not exist",
                remedy="correct build.context or build.dockerfile",
            )


def _secret_files(build: ImageBuild, directory: Path) -> dict[str, Path]:
    return {name: directory / f"secret-{number}" for number, name in enumerate(build.secrets)}


def build_argv(build: ImageBuild, directory: Path) -> list[str]:
    """Return the build command. The secret files and the image id file are in `directory`."""
    argv = ["docker", "build", "--iidfile", str(directory / ID_FILE), "--tag", build.image]
    for name, path in _secret_files(build, directory).items():
        argv.append(f"--secret=id={name},src={path}")
    for option, values in build.options.items():
        argv.extend(f"--{option}={value}" for value in values)
        if not values:
            argv.append(f"--{option}")
    return [*argv, *(["--file", "-"] if build.dockerfile else []), build.context]


def _run(build: ImageBuild, argv: list[str], stdin: str = "", *, output: int = 2) -> str:
    environment = dict(os.environ)
    if build.secrets or "ssh" in build.options:  # older CLIs use BuildKit only on request
        environment.setdefault("DOCKER_BUILDKIT", "1")
    try:
        result = subprocess.run(
            argv, input=stdin.encode(), stdout=output, env=environment, check=False
        )
    except FileNotFoundError:
        raise EngineUnavailable(
            f"cannot build image {build.image}: the docker command was not found",
            remedy="install the Docker CLI, or build the image elsewhere and set `image`",
        ) from None
    if result.returncode:
        raise ImageMissing(
            f"image {build.image}: `{' '.join(argv[:2])}` failed "
            f"with exit code {result.returncode}",
            remedy="see its output above",
        )
    return (result.stdout or b"").decode(errors="replace")
