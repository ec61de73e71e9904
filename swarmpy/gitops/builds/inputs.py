"""Checks the builds of a commit, identifies each by its inputs, and packs those that have no image.

All of it blocks, and runs while `CHECKOUT` is set.
"""

import hashlib
import os
import re
import tarfile
import tempfile
import weakref
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import IO, Final

from swarmpy.core.container.images import ImageBuild, replace_image
from swarmpy.core.container.pushed_images import validate_name
from swarmpy.core.stack.builds import named_bases
from swarmpy.core.stack.git_source import how_to_set
from swarmpy.errors import InvalidManifest
from swarmpy.manager.git.interface import BuildInputs
from swarmpy.manifest.checkout import Checkout
from swarmpy.manifest.dockerignore import context_files
from swarmpy.manifest.load import LoadedStack
from swarmpy.manifest.text_file import decode_text, name_of, read_bytes, system_path
from swarmpy.pb.git_pb2 import GitCommit, GitSource

ALLOWED_KEYS: Final = frozenset(
    {
        "additional_contexts", "args", "context", "dockerfile", "dockerfile_inline", "labels",
        "network", "no_cache", "no_cache_filter", "platforms", "pull", "secrets", "shm_size",
        "target",
    }
)  # fmt: skip
TEXT_MAX_BYTES: Final = 1 << 20
HASH_LENGTH: Final = 32
_NAME: Final = re.compile(r"[\w./:@-]+")
"""Of a secret or a context. With "," or "=", it could add a path to the option that has it."""
_DOCUMENT: Final = re.compile(
    r"(README|CHANGELOG|CONTRIBUTING|LICEN[CS]E)|"
    r"(?i:(readme|changelog|contributing|licen[cs]e)([._-].*)?\.(md|rst|txt|adoc))"
)


def without_documents(image: str) -> str:
    """Return the part of an unbuilt image's name that neither a README nor a rebuild affects."""
    return re.sub(rf"(:[0-9a-f]{{{HASH_LENGTH}}})-[0-9a-f]{{{HASH_LENGTH}}}$", r"\1", image)


def resolve_builds(
    source: GitSource,
    commit: GitCommit,
    checkout: Checkout,
    loaded: LoadedStack,
    stored_values: Iterable[str],
    built: Mapping[str, str],
) -> BuildInputs | None:
    """Name each image in `loaded.spec` after its inputs. Return those that are not `built`.

    Raises:
        InvalidManifest: a build has a key that is not allowed, or reads outside the checkout.
    """
    if commit.is_rebuild and not (source.spec.build and loaded.builds):
        raise InvalidManifest(
            f"{source.name} builds no image, so there is nothing to rebuild",
            remedy="to update an image that is pulled, commit a new tag or pull_policy: always",
        )
    if not source.spec.build:
        for build in (one for one in loaded.builds if not one.is_named):
            if not build.shared_image:
                raise InvalidManifest(
                    f"service {build.service} has no image, and {source.name} does not build",
                    remedy=f"add `image`, or build it: {how_to_set(source)} --build",
                )
            replace_image(loaded.spec, build.image, build.shared_image)
        return None
    reader, missing = _Reader(source, commit, checkout, loaded.builds), []
    for build in loaded.builds:
        hashed = reader.read(build, ())
        replace_image(loaded.spec, build.image, hashed.image)
        missing += [] if hashed.image.rpartition(":")[2] in built else [hashed]
    if not missing:
        return None
    # Hiding a value that the build does not get would confirm a guess of it.
    private = {x for x in stored_values if any(x in text for text in reader.texts)}
    archive = tempfile.TemporaryFile(dir=checkout.root.parent)  # noqa: SIM115  closed below
    inputs = BuildInputs(
        loaded.spec, missing, reader.dockerfiles, archive, private | reader.secrets
    )
    weakref.finalize(inputs, archive.close)
    reader.pack(missing, archive)
    return inputs


class _Reader:
    def __init__(
        self, source: GitSource, commit: GitCommit, checkout: Checkout, builds: list[ImageBuild]
    ) -> None:
        self._source = source
        self._commit = commit
        self._checkout = checkout
        self._builds = builds
        self._stored = {(checkout.root / system_path(x)).resolve() for x in source.secrets.files}
        self._results: dict[str, ImageBuild] = {}
        self._contexts: dict[tuple[Path, str], tuple[list[Path], tuple[str, str]]] = {}
        self._files: dict[str, set[Path]] = {}
        """By image, including those of its bases."""
        self._ignore_files: set[Path] = set()
        self.dockerfiles: dict[str, str] = {}
        self.texts: list[str] = []
        """What the builds get from the Compose file."""
        self.secrets: set[str] = set()

    def read(self, build: ImageBuild, dependents: tuple[str, ...]) -> ImageBuild:
        """Return the build with relative paths, named STACK-SERVICE:IDENTITY-VERSION."""
        if build.image not in self._results:
            self._check_keys(build)
            self._results[build.image] = self._read(build, (*dependents, build.image))
        return self._results[build.image]

    def _check_keys(self, build: ImageBuild) -> None:
        refused = sorted(x for x in build.keys - ALLOWED_KEYS if not x.startswith("x-"))
        networks = set(build.options.get("network", ())) - {"default", "none"}
        refused += (f"network: {name}" for name in networks)
        names = (*build.secrets, *build.bases)
        refused += (f"the name {name!r}" for name in names if not _NAME.fullmatch(name))
        if refused:
            raise InvalidManifest(
                f"service {build.service}: a build from Git may not use {', '.join(refused)}",
                remedy="remove that from `build`, or pull the service's image: "
                f"{how_to_set(self._source)} --no-build",
            )

    def _read(self, build: ImageBuild, dependents: tuple[str, ...]) -> ImageBuild:
        options, files, text = dict(build.options), set[Path](), build.dockerfile
        context = self._path(build, build.context)
        ignore_files = [context / ".dockerignore"]
        if "file" in options or not text:
            default = min(context.glob("[Dd]ockerfile"), default=context / "Dockerfile")
            file = self._path(build, options.get("file", [str(default)])[0])
            options["file"], text = (self._relative(file),), text or _text(file)
            files.add(file)
            ignore_files.append(Path(f"{file}.dockerignore"))
        hashes, contexts = [self._add_context(build, context, ignore_files, files)], []
        for name, _, location in (x.partition("=") for x in options.pop("build-context", ())):
            if location.startswith("docker-image://"):
                contexts.append(f"{name}={location}")
            else:
                path = self._path(build, location)
                hashes.append(self._add_context(build, path, [path / ".dockerignore"], files))
                contexts.append(f"{name}={self._relative(path)}")
        options |= {"build-context": tuple(contexts)} if contexts else {}
        others = [one for one in self._builds if one.image not in dependents]
        wanted = {**named_bases(build, text, others), **build.bases}
        bases = {name: self.read(one, dependents) for name, one in wanted.items()}
        if bases:
            options.pop("pull", None)  # no registry has them
        repository = f"{self._source.name}-{build.service}".lower()
        validate_name(self._source.name, repository)
        named = sorted((name, one.image) for name, one in bases.items())
        identity = _hash(
            repository, text, [code for code, _ in hashes], sorted(options.items()), build.platform,
            build.platforms, sorted(build.secrets), [(x, without_documents(y)) for x, y in named],
        )  # fmt: skip
        version = _hash(hashes, named)
        if self._commit.rebuilt_at_ms:
            version = _hash(version, self._commit.rebuilt_at_ms)
            # Later builds pull too: BuildKit does not update the engine's tag of a base image,
            # and they may run on another node.
            if not bases:
                options["pull"] = ()
        if self._commit.is_rebuild:
            options["no-cache"] = ()
            options.pop("no-cache-filter", None)  # buildx refuses both together
        image = f"{repository}:{identity}-{version}"
        self._files[image] = files.union(*(self._files[one.image] for one in bases.values()))
        self.dockerfiles[image] = text
        return replace(
            build, image=image, is_named=False, context=self._relative(context), options=options,
            secrets=self._read_secrets(build), bases=bases,
        )  # fmt: skip

    def _read_secrets(self, build: ImageBuild) -> dict[str, bytes]:
        """Return the build's secrets, and note what its log must not show."""
        found = {k: v if isinstance(v, bytes) else read_bytes(v) for k, v in build.secrets.items()}
        self.secrets.update(data.decode(errors="replace") for data in found.values())
        self.texts += (build.dockerfile, *(x for values in build.options.values() for x in values))
        if self._stored or self._source.secrets.sops_key:  # such a file can set variables too
            self.secrets.update(x.partition("=")[2] for x in build.options.get("build-arg", ()))
        return found

    def _add_context(
        self, build: ImageBuild, directory: Path, ignore_files: list[Path], files: set[Path]
    ) -> tuple[str, str]:
        """Add a context to `files`. Hash its code and its documents, by the last ignore file."""
        if not directory.is_dir():
            raise _unreadable(build, name_of(directory), "is not a directory")
        ignore_files = list(filter(os.path.lexists, ignore_files))
        rules = ["", *(_text(self._path(build, str(path))) for path in ignore_files)][-1]
        if (directory, rules) not in self._contexts:
            paths = [path for path in context_files(directory, rules) if path not in self._stored]
            for path in paths:
                if not path.is_symlink() and (refusal := self._checkout.refusal(path)):
                    raise _unreadable(build, name_of(path), refusal, "list it in .dockerignore")
            code = _hash_files(directory, (x for x in paths if not _DOCUMENT.fullmatch(x.name)))
            documents = _hash_files(directory, (x for x in paths if _DOCUMENT.fullmatch(x.name)))
            self._contexts[directory, rules] = paths, (code + rules, documents)
        paths, digest = self._contexts[directory, rules]
        files.update(paths, ignore_files, [directory])
        self._ignore_files.update(ignore_files)
        return digest

    def _path(self, build: ImageBuild, text: str) -> Path:
        """Return a committed path without links."""
        if not (path := Path(text)).is_absolute():
            raise _unreadable(build, "a remote context", "is outside the repository")
        if refusal := self._checkout.refusal(path):
            raise _unreadable(build, name_of(path), refusal)
        if not path.exists() or path.resolve() in self._stored:
            raise _unreadable(build, name_of(path), "is not in the commit")
        return path.resolve()

    def _relative(self, path: Path) -> str:
        """With "./", no name is taken for an option or a URL."""
        return f"./{self._checkout.relative(path)}"

    def pack(self, builds: Iterable[ImageBuild], archive: IO[bytes]) -> None:
        """The files keep their times, by which BuildKit finds the changed ones."""
        with tarfile.open(fileobj=archive, mode="w") as tar:
            for path in sorted({path for one in builds for path in self._files[one.image]}):
                actual = path.resolve() if path in self._ignore_files else path
                tar.add(actual, self._relative(path), recursive=False)


def _hash(*parts: object) -> str:
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:HASH_LENGTH]


def _hash_files(root: Path, paths: Iterable[Path]) -> str:
    """Return a hash of the names, modes and contents, which does not depend on `root`."""
    digest = hashlib.sha256()
    for path in paths:
        content = ""
        if path.is_symlink():
            content = f"-> {path.readlink()}"
        elif path.is_file():
            with path.open("rb") as file:
                content = hashlib.file_digest(file, "sha256").hexdigest()
        is_executable = bool(path.lstat().st_mode & 0o100)
        digest.update(ascii((str(path.relative_to(root)), is_executable, content)).encode())
    return digest.hexdigest()


def _text(path: Path) -> str:
    return decode_text(read_bytes(path, TEXT_MAX_BYTES), name_of(path), strict=False)


def _unreadable(
    build: ImageBuild, name: str, reason: str, remedy: str = "commit it, or correct `build`"
) -> InvalidManifest:
    return InvalidManifest(f"cannot build service {build.service}: {name} {reason}", remedy=remedy)
