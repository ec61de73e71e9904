"""The child process that runs a BuildRequest with the builder of `stack deploy`.

Its arguments are its directory and that of the docker CLI's plugins. It writes a BuildResult to
stdout. When stdin is closed, also by the daemon's death, it stops building and cleans up.
"""

import base64
import hashlib
import json
import os
import re
import secrets
import shutil
import signal
import sys
import tarfile
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

from swarmpy.core.container.images import DOCKER_HUB, ImageBuild, registry_name
from swarmpy.core.container.pushed_images import ENGINE_HOST
from swarmpy.core.stack.builds import BuildJob
from swarmpy.errors import SwarmPyError
from swarmpy.images.archive import ImageArchive
from swarmpy.pb.builds_pb2 import BuildRequest, BuildResult
from swarmpy.runtime.docker.build import (
    SEE_OUTPUT,
    build_images,
    docker_output,
    inspect_builder,
    run_docker,
)

CACHE_REPOSITORY: Final = f"{ENGINE_HOST}/build-cache"


def main(work: Path, plugins: str) -> None:
    request, result = BuildRequest.FromString((work / "request").read_bytes()), BuildResult()
    # Nodes may share an engine, so each has its own prefix.
    prefix = f"{ENGINE_HOST}/upload:{hashlib.sha256(bytes(work.parent)).hexdigest()[:8]}"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt):
        threading.Thread(target=_terminate_with_stdin, daemon=True).start()
        try:
            _prepare(work, request, plugins)
            _build(work, request, prefix, result)
        except SwarmPyError as error:
            result.error = error.fields.get("cause", error.message)
            result.remedy = error.remedy.removeprefix(SEE_OUTPUT).lstrip("; ")
        except OSError as error:
            result.error, result.remedy = str(error.strerror), "check the node's state directory"
        with os.fdopen(sys.stdout.fileno(), "wb") as output:
            output.write(result.SerializeToString())
        threading.Event().wait()
    try:
        if tags := _tags(f"{prefix}*"):
            docker_output("rmi", *tags)
        _limit_cache((work / "log").read_text(errors="replace"), request.cache_max_bytes)
    finally:
        shutil.rmtree(work, ignore_errors=True)


def _terminate_with_stdin() -> None:
    os.read(sys.stdin.fileno(), 1)
    os.killpg(os.getpid(), signal.SIGTERM)


def _prepare(work: Path, request: BuildRequest, plugins: str) -> None:
    auths = {}
    for login in request.logins:
        host, pair = registry_name(login.registry), f"{login.username}:".encode() + login.password
        address = "https://index.docker.io/v1/" if host == DOCKER_HUB else host
        auths[address] = {"auth": base64.b64encode(pair).decode()}
    (work / "config.json").write_text(
        json.dumps({"auths": auths, "cliPluginsExtraDirs": [plugins]})
    )
    with tarfile.open(work / "tree.tar") as tar:
        tar.extraction_filter = lambda member, _path: member  # a context may have absolute links
        tar.extractall(work / "tree")  # noqa: S202  the leader has packed nothing below a link
    (work / "tree.tar").unlink()
    os.chdir(work / "tree")


def _build(work: Path, request: BuildRequest, prefix: str, result: BuildResult) -> None:
    builder = inspect_builder()
    # From version 23, the CLI has BuildKit only with buildx.
    has_buildkit = builder.driver or re.search(r" 20\.\d+\.", docker_output("--version"))
    os.environ["DOCKER_BUILDKIT"] = "1" if has_buildkit else "0"
    for step in request.steps:
        tag, options = prefix + secrets.token_hex(12), {x.name: (*x.values,) for x in step.options}
        added = [
            ("build-context", f"{name}=docker-image://{result.offers[index].engine_tag}")
            for name, index in step.bases.items()
        ]
        own_cache_mounts = "build-arg", f"BUILDKIT_CACHE_MOUNT_NS={request.namespace}"
        for name, value in (*added, own_cache_mounts if has_buildkit else ("force-rm", "true")):
            options[name] = (*options.get(name, ()), value)
        files = {name: work / f"secret-{index}" for index, name in enumerate(step.secrets)}
        for name, path in files.items():
            path.write_bytes(step.secrets[name])
        build = ImageBuild(tag, True, step.context, options, step.dockerfile, files)
        build_images([BuildJob([build], tuple(step.platforms), {}, set())], builder)
        run_docker(build, "save", f"--output={work}/image.tar", tag)
        with (work / "image.tar").open("rb") as file:
            archive = ImageArchive(file)
            sizes = map(archive.max_size, archive.config.layers)
            result.offers.add(config=archive.config_data, layer_sizes=sizes, engine_tag=tag)
        (work / "image.tar").unlink()


def _tags(pattern: str) -> list[str]:
    """Return the engine's matching tags, newest first."""
    return docker_output("images", "--format={{.Repository}}:{{.Tag}}", pattern).split()


def _limit_cache(log: str, max_bytes: int) -> None:
    """Without BuildKit, the cache consists of unnamed images, whose ids the builder prints."""
    if os.environ.get("DOCKER_BUILDKIT") == "1":
        for flag in ("--keep-storage", "--reserved-space"):  # it was renamed
            if docker_output("builder", "prune", "--all", "--force", f"{flag}={max_bytes}"):
                return
    for image_id in docker_output("images", "--quiet", "--filter=dangling=true").split():
        if f"---> {image_id}" in log:
            docker_output("tag", image_id, f"{CACHE_REPOSITORY}:{image_id}")
    for tag in _tags(CACHE_REPOSITORY):
        max_bytes -= int(docker_output("image", "inspect", "--format={{.Size}}", tag) or 0)
        if max_bytes < 0:
            docker_output("rmi", tag)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
