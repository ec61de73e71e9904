"""Builds images with `docker build` on the local engine, and pushes them to their registry.

It uses the CLI instead of the engine's API because most Dockerfiles need BuildKit, which only the
CLI provides. The CLI gets no temporary files, because as a snap it has a private /tmp.

Starting buildx costs more than a cached build, so a few simple builds share one `buildx bake`.
Source: https://docs.docker.com/build/bake/reference/
"""

import contextlib
import json
import os
import re
import subprocess
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any, Protocol

from swarmpy.core.container.images import ImageBuild, repository_of
from swarmpy.core.container.platforms import parse_platform, platform_name
from swarmpy.core.stack.builds import LOCAL_DRIVER, Builder, BuildJob, emulation_remedy
from swarmpy.errors import EngineUnavailable, ImageMissing, SwarmPyError

TAG_LENGTH = 12
MAX_PARALLEL_BUILDS = 4
MAX_BAKED_BUILDS = 8
"""Bake runs all its builds at once."""
BAKE_KEYS = {"file": "dockerfile=", "target": "target=", "label": "labels."}
"""An option of `docker build` -> what precedes its value in `bake --set`."""
ARGUMENT = "build-arg"
CLI_VARIABLE = re.compile(
    r"(?!.*_(TOKEN|PASSWORD|SECRET|KEY)$)("
    r"(AWS|BASH|BUILDKIT|BUILDX|CLOUDSDK|DOCKER|DYLD|EXPERIMENTAL|GCONV|GIT|GLIBC|GRPC|JAEGER|LC|LD"
    r"|MALLOC|OTEL|RES|SNAP|SSH|SSL|XDG)_.*|(PERL|PYTHON|RUBY).*|.*(PATH|_PROXY)"
    r"|GO(DEBUG|GC|MAXPROCS|MEMLIMIT|TRACEBACK)|ENV|HOME|HOSTALIASES|IFS|KUBECONFIG|LANG|LOCALDOMAIN"
    r"|NODE_OPTIONS|PS4|PWD|SHELL|SHELLOPTS|SOURCE_DATE_EPOCH|TERM|TMPDIR|USER)",
    re.IGNORECASE,
)
"""Matches the variables that affect the docker CLI itself, or the programs that it starts."""
SECRET_VARIABLE = "SWARMPY_BUILD_SECRET_{}"  # noqa: S105
STDERR = 2
SEE_OUTPUT = "see its output above"


class BuildOutput(Protocol):
    """Receives the output of build commands, from one thread for each.

    `service` tells the commands apart. It is "" if there is only one.
    """

    def write(self, service: str, data: bytes) -> None:
        """Take one line."""

    def end(self, service: str, *, has_failed: bool) -> None:
        """Take note that the command has exited."""


class _ToStderr:
    def write(self, service: str, data: bytes) -> None:
        os.write(STDERR, f"{service} | ".encode() + data if service else data)

    def end(self, service: str, *, has_failed: bool) -> None:
        """Nothing is held back."""


TO_STDERR: BuildOutput = _ToStderr()
"""With this output, a single build draws its own progress on a terminal."""


def docker_output(*arguments: str) -> str:
    """Return the output of a docker command, or "" if it fails."""
    with contextlib.suppress(OSError):
        result = subprocess.run(
            ["docker", *arguments], stdin=subprocess.DEVNULL, capture_output=True, check=False
        )
        return "" if result.returncode else result.stdout.decode(errors="replace").strip()
    return ""


def inspect_builder() -> Builder:
    """Describe the builder. If it does not respond, the build will report that."""
    with ThreadPoolExecutor(1, "builder") as pool:
        # Unlike `docker buildx inspect`, this selects the builder that `docker build` uses.
        inspection = pool.submit(docker_output, "builder", "inspect")
        native = os.environ.get("DOCKER_DEFAULT_PLATFORM") or docker_output(
            "version", "--format={{.Server.Os}}/{{.Server.Arch}}"
        )
    return parse_builder(native, inspection.result())


def inspect_builder_in_background() -> Future[Builder]:
    """Start `inspect_builder` in a thread."""
    pool = ThreadPoolExecutor(1, "builder")
    builder = pool.submit(inspect_builder)
    pool.shutdown(wait=False)
    return builder


def parse_builder(native: str, inspection: str) -> Builder:
    """Parse the output of `docker builder inspect`."""
    listed = " ".join(re.findall(r"^Platforms:(.*)$", inspection, re.MULTILINE))
    platforms = [platform_name(parse_platform(one)) for one in re.findall(r"[\w/]+", listed)]
    driver, name = (
        next(iter(re.findall(rf"^{key}:\s*(\S+)", inspection, re.MULTILINE)), "")
        for key in ("Driver", "Name")
    )
    if driver not in {"", LOCAL_DRIVER}:
        native = name = ""  # it may run on another machine than the engine
    native = native and platform_name(parse_platform(native))
    return Builder(native, frozenset(platforms), driver, name)


def read_dockerfile(build: ImageBuild) -> str | None:
    """Return the text of a build's Dockerfile, or None if it is remote or cannot be read.

    Raises:
        ImageMissing: the build lacks its local context or the Dockerfile that it names.
    """
    if not Path(build.context).is_absolute():  # a URL
        return build.dockerfile or None
    named = build.options.get("file", ())
    for path in (build.context, *named):
        if not Path(path).exists():
            raise ImageMissing(
                f"cannot build image {build.image}: {path} does not exist",
                remedy="correct build.context or build.dockerfile",
            )
    file = Path(named[0]) if named else Path(build.context, "Dockerfile")
    with contextlib.suppress(OSError):
        return build.dockerfile or (file.read_text(errors="replace") if file.is_file() else None)
    return None


def build_images(
    jobs: Sequence[BuildJob],
    builder: Builder,
    until: Future[None] | None = None,
    output: BuildOutput | None = None,
) -> dict[str, str]:
    """Run the jobs, and return image -> the reference for containers.

    The first failure stops all builds, and so does the end of `until`. The default `output` is
    stderr.

    Raises:
        EngineUnavailable: the docker CLI is not installed.
        ImageMissing: a build failed.
    """
    is_baked = builder.name and 1 < len(jobs) <= MAX_BAKED_BUILDS and all(map(_can_bake, jobs))
    builds = _Builds(builder, output or TO_STDERR, labels_output=len(jobs) > 1 and not is_baked)
    if until:
        until.add_done_callback(lambda _: builds.stop(CancelledError()))
    return builds.run([jobs] if is_baked else [[job] for job in jobs])


def _can_bake(job: BuildJob) -> bool:
    build = job.builds[0]
    is_simple = build.options.keys() <= {*BAKE_KEYS, ARGUMENT} and Path(build.context).is_absolute()
    has_target_name = bool(re.fullmatch(r"(?!default$)\w[\w-]*", build.service, re.ASCII))
    return is_simple and has_target_name and not (job.after or build.secrets or build.dockerfile)


class _Builds:
    """Runs each group of jobs as one command, as soon as the jobs that it needs have succeeded."""

    def __init__(self, builder: Builder, output: BuildOutput, *, labels_output: bool) -> None:
        self._builder = builder
        self._output = output
        self._labels_output = labels_output
        self._slots = threading.Semaphore(MAX_PARALLEL_BUILDS)
        self._lock = threading.Lock()
        self._processes: list[subprocess.Popen[bytes]] = []
        self._failure: BaseException | None = None
        self._references: dict[str, str] = {}

    def run(self, groups: Sequence[Sequence[BuildJob]]) -> dict[str, str]:
        futures: list[Future[None]] = []
        with ThreadPoolExecutor(len(groups) or 1, "build") as pool:
            try:
                for jobs in groups:
                    needed = [futures[index] for index in jobs[0].after]
                    futures.append(pool.submit(self._run, jobs, needed))
                wait(futures)
            except BaseException as error:  # noqa: BLE001  such as Ctrl-C; raised below
                self.stop(error)
        if self._failure is not None:
            raise self._failure
        return self._references

    def stop(self, error: BaseException) -> None:
        with self._lock:
            self._failure = self._failure or error
            for process in self._processes:
                process.terminate()

    def _run(self, jobs: Sequence[BuildJob], needed: Sequence[Future[None]]) -> None:
        wait(needed)
        with self._slots:
            try:
                if self._failure is None:
                    self._build(jobs)
            except Exception as error:  # noqa: BLE001  raised again in the caller's thread
                self.stop(error)

    def _build(self, jobs: Sequence[BuildJob]) -> None:
        build, builds = jobs[0].builds[0], [one for job in jobs for one in job.builds]
        if len(jobs) > 1:
            argv = bake_argv(jobs, self._builder)
            text, variables = bake_file(jobs), {}
        else:
            argv, text = build_argv(jobs[0], self._builder, self._references), build.dockerfile
            variables = _private_arguments(build)
        is_piped = self._output is not TO_STDERR or self._labels_output or not os.isatty(STDERR)
        with self._lock:
            if self._failure is not None:
                return
            process = _start(
                build,
                argv,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if is_piped else STDERR,
                stderr=subprocess.STDOUT,
                env=_environment(build, is_piped=is_piped) | variables,
                cwd=_bake_directory(builds) if len(jobs) > 1 else None,
            )
            self._processes.append(process)
        label = build.service if self._labels_output else ""
        with process:
            assert process.stdin is not None, "it is a pipe"
            with contextlib.suppress(BrokenPipeError), process.stdin:
                process.stdin.write(text.encode())
            for line in process.stdout or ():
                self._output.write(label, line)
        self._output.end(label, has_failed=bool(process.returncode))
        if process.returncode:
            images = " or ".join(job.builds[0].image for job in jobs)
            raise _failed(images, "build", process.returncode, _remedy(jobs, self._builder))
        self._references |= {one.image: one.image for one in builds if one.is_named}
        if unnamed := [one for one in builds if not one.is_named]:
            self._references |= _tag_by_content(unnamed)


def bake_argv(jobs: Sequence[BuildJob], builder: Builder) -> list[str]:
    """Return the command for several jobs. Its stdin must be their `bake_file`."""
    argv = ["docker", "buildx", "bake", f"--builder={builder.name}", "--file=-"]
    for job in jobs:
        build, default = job.builds[0], os.environ.get("DOCKER_DEFAULT_PLATFORM", "")
        settings = [f"context={build.context}"]
        settings += (f"tags={tag}" for one in job.builds for tag in (one.image, *one.tags))
        settings += (f"platform={name}" for name in job.platforms or default.split())
        settings += (
            BAKE_KEYS[key] + one for key in BAKE_KEYS for one in build.options.get(key, ())
        )
        argv += (*(f"--set={build.service}.{one}" for one in settings), build.service)
    return argv


def bake_file(jobs: Sequence[BuildJob]) -> str:
    """Return the targets with their arguments, which every user could read in the process list."""
    targets = {}
    for build in (job.builds[0] for job in jobs):
        pairs = (one.partition("=") for one in build.options.get(ARGUMENT, ()))
        # Bake would expand these two sequences.
        escaped = {name: text.replace("${", "$${").replace("%{", "%%{") for name, _, text in pairs}
        targets[build.service] = {"args": escaped} if escaped else {}
    return json.dumps({"target": targets})


def _private_arguments(build: ImageBuild) -> dict[str, str]:
    """Return the arguments that `docker build` gets in its environment, and not in its argv."""
    pairs = (one.partition("=") for one in build.options.get(ARGUMENT, ()))
    return {
        name: text
        for name, equals, text in pairs
        if name and equals and not CLI_VARIABLE.fullmatch(name)
    }


def _bake_directory(builds: Sequence[ImageBuild]) -> str:
    """Bake reads only below its working directory, and older versions lack `--allow` to add one."""
    paths = (path for one in builds for path in (one.context, *one.options.get("file", ())))
    return os.path.commonpath([os.path.realpath(path) for path in (os.curdir, *paths)])


def build_argv(job: BuildJob, builder: Builder, references: Mapping[str, str]) -> list[str]:
    """Return the build command. `references` has the results of the job's bases."""
    build, argv = job.builds[0], ["docker", "build"]
    if builder.name:  # the alias would start the plugin once more, only to find it
        argv = ["docker", "buildx", "build", f"--builder={builder.name}"]
    argv += (f"--tag={tag}" for one in job.builds for tag in (one.image, *one.tags))
    if job.platforms:
        argv.append(f"--platform={','.join(job.platforms)}")
    if builder.driver not in {"", LOCAL_DRIVER}:
        argv.append("--load")
    for name, image in job.bases.items():
        argv.append(f"--build-context={name}=docker-image://{references[image]}")
    for number, (name, secret) in enumerate(build.secrets.items()):
        is_file = isinstance(secret, Path)
        source = f"src={secret!s}" if is_file else f"env={SECRET_VARIABLE.format(number)}"
        argv.append(f"--secret=id={name},{source}")
    private = _private_arguments(build)
    for option, values in build.options.items():
        for value in values:
            name = value.partition("=")[0]
            argv.append(f"--{option}={name if option == ARGUMENT and name in private else value}")
        if not values:
            argv.append(f"--{option}")
    return [*argv, *(["--file", "-"] if build.dockerfile else []), build.context]


def _environment(build: ImageBuild, *, is_piped: bool) -> dict[str, str]:
    # The default attestation has a timestamp, so every build would have a new digest.
    environment = {"BUILDX_NO_DEFAULT_ATTESTATIONS": "1", **os.environ}
    if is_piped and environment.get("BUILDKIT_PROGRESS") == "tty":  # it fails without a terminal
        environment["BUILDKIT_PROGRESS"] = "plain"
    if build.secrets or "ssh" in build.options:  # older CLIs use BuildKit only on request
        environment.setdefault("DOCKER_BUILDKIT", "1")
    for number, secret in enumerate(build.secrets.values()):
        if isinstance(secret, bytes):
            environment[SECRET_VARIABLE.format(number)] = os.fsdecode(secret)
    return environment


def _remedy(jobs: Sequence[BuildJob], builder: Builder) -> str:
    job = jobs[0]  # several jobs run together only with buildx
    needs_buildx = job.bases or len(job.platforms) > 1 or "build-context" in job.builds[0].options
    if needs_buildx and not builder.driver:
        return "install the docker CLI's buildx plugin, which this build needs"
    known = {builder.native, *builder.platforms} - {""}  # empty if the engine does not respond
    for name in (name for one in jobs for name in one.platforms):
        if known and platform_name(parse_platform(name)) not in known:
            return f"{SEE_OUTPUT}; for an 'exec format error', {emulation_remedy(name)}"
    return SEE_OUTPUT


def _tag_by_content(builds: Sequence[ImageBuild]) -> dict[str, str]:
    template = "--format={{.Id}}{{range .RepoTags}} {{.}}{{end}}"
    found = run_docker(builds[0], "image", "inspect", template, *(one.image for one in builds))
    references = {}
    for build, line in zip(builds, found.splitlines(), strict=True):
        image_id, *tags = line.split()
        references[build.image] = _content_tag(build.image, image_id)
        if references[build.image] not in tags:
            run_docker(build, "tag", image_id, references[build.image])
    return references


def _content_tag(repository: str, image_id: str) -> str:
    return f"{repository}:{image_id.removeprefix('sha256:')[:TAG_LENGTH]}"


def content_tags(repositories: Sequence[str]) -> set[str]:
    """Return the repositories' tags that match the id of their image; none if the engine fails."""
    filters = (f"--filter=reference={name}" for name in repositories)
    listed = docker_output("images", "--format={{.Repository}}:{{.Tag}} {{.ID}}", *filters)
    rows = (line.partition(" ") for line in listed.splitlines())
    return {tag for tag, _, image_id in rows if tag == _content_tag(repository_of(tag), image_id)}


def push_to_registry(build: ImageBuild, output: BuildOutput | None = None) -> None:
    """Push a built image to the registry in its name. Raises as `build_images`."""
    output = output or TO_STDERR
    output.write("", run_docker(build, "push", "--quiet", build.image).encode())
    output.end("", has_failed=False)


def registry_digest(build: ImageBuild) -> str:
    """Return the digest that `push_to_registry` would give an image. Raises as `build_images`.

    An engine may know it only for content that it has pushed. New content gets the image's id,
    which like its future digest differs from that of any other content.
    """
    template = "--format={{.Id}}{{range .RepoDigests}} {{.}}{{end}}"
    image_id, *references = run_docker(build, "image", "inspect", template, build.image).split()
    own = (one for one in references if repository_of(one) == repository_of(build.image))
    return next((reference.partition("@")[2] for reference in own), image_id)


def run_docker(build: ImageBuild, *arguments: str) -> str:
    argv = ["docker", *arguments]
    pipe = subprocess.PIPE
    with _start(build, argv, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe) as process:
        output, errors = process.communicate()
    os.write(STDERR, errors)
    if process.returncode:
        raise _failed(build.image, arguments[0], process.returncode, SEE_OUTPUT)
    return output.decode(errors="replace")


def _start(build: ImageBuild, argv: list[str], **options: Any) -> subprocess.Popen[bytes]:
    try:
        return subprocess.Popen(argv, **options)
    except OSError as error:
        is_missing = isinstance(error, FileNotFoundError)
        reason = "was not found" if is_missing else f"did not start: {error.strerror}"
        raise EngineUnavailable(
            f"cannot build image {build.image}: the docker command {reason}",
            remedy="install the Docker CLI, or build the image elsewhere and set `image`",
            fields={"cause": f"the docker command {reason}"},
        ) from None


def _failed(image: str, command: str, exit_code: int, remedy: str) -> SwarmPyError:
    cause = f"`docker {command}` failed with exit code {exit_code}"
    return ImageMissing(f"image {image}: {cause}", remedy=remedy, fields={"cause": cause})
