"""Runs the `git` program without this host's configuration, credentials, hooks or filters.

No clone is kept. Each commit is fetched alone into a new directory, so that neither a forced push
nor a damaged file affects the next one.
"""

from __future__ import annotations

import asyncio
import base64
import ipaddress
import os
import re
import shlex
import shutil
import signal
import socket
import tempfile
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from fnmatch import fnmatchcase
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final

from swarmpy.core.auth.audit import printable
from swarmpy.core.findings.catalogue.git import DELETED_TAG
from swarmpy.core.stack.git_source import (
    PATH_MAX_BYTES,
    Remote,
    followed_ref,
    host_keys,
    last_deployed,
    parse_url,
)
from swarmpy.errors import InvalidInput, PermissionDenied, WrongState
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import GitCommit, GitSource
from swarmpy.rpc.address import join_address, source_address
from swarmpy.task_group import TaskGroup

POLL_TIMEOUT_S: Final = 30.0
FETCH_TIMEOUT_S: Final = 180.0
COMMIT_MAX_BYTES: Final = 500 << 20
"""For the download, and for the files of a commit together."""
FILES_MAX: Final = 100_000
OUTPUT_MAX_BYTES: Final = 32 << 20
MEMORY_MAX_BYTES: Final = 2 << 30
SUBJECT_MAX_CHARS: Final = 100
FETCHES_MAX: Final = 4
"""Checkouts at a time, which limits the disk space in use."""

_INHERITED: Final = frozenset({"PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "GIT_SSL_CAINFO"})
_CONFIG: Final = {
    "core.hooksPath": os.devnull,
    "fetch.unpackLimit": "1",  # one file, which the size limit then applies to
    "gc.auto": "0",
    "maintenance.auto": "false",
    "http.followRedirects": "false",
    "pack.threads": "1",
    "versionsort.suffix": "-",  # v2.0-rc1 precedes v2.0
}
_SSH_OPTIONS: Final = (
    "BatchMode=yes", "IdentitiesOnly=yes", "IdentityAgent=none", "CheckHostIP=no",
    "StrictHostKeyChecking=yes", "GlobalKnownHostsFile=/dev/null", "HostKeyAlias=repository",
    "PreferredAuthentications=publickey", "LogLevel=ERROR",
)  # fmt: skip


class GitProgram:
    """Implements `Repositories`. `directory` is private to it, and is emptied at first use."""

    def __init__(self, directory: Path) -> None:
        shutil.rmtree(directory, ignore_errors=True)
        self._directory = directory.resolve()
        self._fetches = asyncio.Semaphore(FETCHES_MAX)

    async def head(self, source: GitSource, managers: Collection[str] | None) -> GitCommit:
        spec = source.spec
        pattern = (
            f"refs/tags/{spec.tag}"
            if spec.tag
            else f"refs/heads/{spec.branch}"
            if spec.branch
            else "HEAD"
        )
        async with self._session(source, managers, POLL_TIMEOUT_S) as git:
            kinds = ["--tags"] if spec.tag else ["--heads"] if spec.branch else ["--symref"]
            output = await git.run(
                "ls-remote", *kinds, "--sort=-v:refname", "--", git.url, pattern, pattern + "^{}"
            )
        ids = dict(line.split("\t")[::-1] for line in output.decode(errors="replace").splitlines())
        if default := re.match(rb"ref: (refs/heads/[!-~]+)\tHEAD\n", output):
            pattern = default[1].decode()
            ids = {pattern: ids["HEAD"]}
        for ref, commit_id in ids.items():
            if fnmatchcase(ref, pattern) and not ref.endswith("^{}"):
                head = GitCommit(id=ids.get(ref + "^{}", commit_id), ref=ref)
                head.holds.extend(_deleted_tag(source, pattern, ids))
                return head
        raise WrongState(
            f"{spec.url} has no commit on {followed_ref(spec)}",
            remedy=f"push one, or: swarmpy stack follow {source.name} --branch NAME",
        )

    @asynccontextmanager
    async def checkout(
        self, source: GitSource, commit: GitCommit, managers: Collection[str] | None
    ) -> AsyncIterator[tuple[Path, list[str]]]:
        async with self._fetches, self._session(source, managers, None) as git:
            async with git.time_limit(FETCH_TIMEOUT_S):
                submodules = await _fetch(git, commit)
            yield git.directory / "tree", submodules

    @asynccontextmanager
    async def _session(
        self, source: GitSource, managers: Collection[str] | None, timeout_s: float | None
    ) -> AsyncIterator[_Session]:
        try:
            self._directory.mkdir(mode=0o700, exist_ok=True)
            directory = Path(tempfile.mkdtemp(dir=self._directory))
            try:
                git = _Session(source, directory)
                async with git.time_limit(POLL_TIMEOUT_S):
                    await git.prepare(managers)
                async with git.time_limit(timeout_s):
                    yield git
            finally:
                await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)
        except OSError as error:
            remedy = "check the free space of the leader's state directory"
            raise WrongState(f"cannot run git: {error.strerror}", remedy=remedy) from None


def _deleted_tag(source: GitSource, pattern: str, refs: Collection[str]) -> list[Finding]:
    """Return a warning if the deployed tag is gone, because the highest one may now be older."""
    ref = (last_deployed(source) or GitCommit()).ref
    is_deleted = source.spec.tag and fnmatchcase(ref, pattern) and ref not in refs
    return [DELETED_TAG(ref.removeprefix("refs/tags/"))] if is_deleted else []


async def _fetch(git: _Session, commit: GitCommit) -> list[str]:
    """Write a commit's files to "tree", set its subject, and return the paths of its submodules."""
    kind = "sha256" if len(commit.id) == 64 else "sha1"
    await git.run("init", "--quiet", "--bare", "--template=", f"--object-format={kind}")
    await git.run("fetch", "--quiet", "--depth=1", "--no-tags", "--", git.url, commit.ref)
    found = await git.run("log", "-1", "--format=%H %s", "FETCH_HEAD^{commit}")
    commit.id, _, subject = (
        found.decode(errors="replace").strip().partition(" ")
    )  # it may have moved
    commit.subject = printable(subject[:SUBJECT_MAX_CHARS])
    listing = await git.run("ls-tree", "-r", "-t", "-l", "-z", commit.id)
    entries = [entry.split(None, 4) for entry in listing.split(b"\0")[:-1]]
    size_bytes = sum(int(size) for _, _, _, size, _ in entries if size.isdigit())
    if len(entries) > FILES_MAX or size_bytes > COMMIT_MAX_BYTES:
        raise _too_large()
    if any(len(entry[-1]) > PATH_MAX_BYTES for entry in entries):
        raise InvalidInput(f"it has a path of more than {PATH_MAX_BYTES} bytes", remedy="rename it")
    (git.directory / "tree").mkdir()
    try:
        await git.run(f"--work-tree={git.directory}/tree", "read-tree", "-u", "--reset", commit.id)
    except WrongState as error:
        if "invalid path" not in error.message:
            raise
        raise InvalidInput(error.message, remedy="remove that file") from None
    return [os.fsdecode(entry[4]) for entry in entries if entry[1] == b"commit"]


def _too_large() -> InvalidInput:
    return InvalidInput(
        f"it has more than {COMMIT_MAX_BYTES >> 20} MiB or {FILES_MAX} files",
        remedy="keep the stack's files in a repository of their own",
    )


class _Session:
    """The environment for one repository. Secrets are in it and in files, never in arguments."""

    def __init__(self, source: GitSource, directory: Path) -> None:
        self._source = source
        self._environment: dict[str, str] = {}
        self.directory = directory
        self.url = source.spec.url

    async def prepare(self, managers: Collection[str] | None) -> None:
        remote, secrets = parse_url(self.url), self._source.secrets
        for program in ("git", "prlimit", *(["ssh"] if remote.scheme == "ssh" else [])):
            if not shutil.which(program):
                raise WrongState(
                    f"{program} is not installed on the leader",
                    remedy="install it on every manager",
                )
        config, options = [*_CONFIG.items(), ("safe.directory", "*")], [*_SSH_OPTIONS]
        if managers is not None:  # connect to the address that was checked, whatever DNS says next
            address = await _allowed_address(remote, managers)
            options.append(f"HostName={address}")
            endpoint = join_address(address, remote.port)
            if remote.scheme == "https" and ":" not in remote.host:
                config.append(
                    (
                        "http.curloptResolve",
                        f"{remote.host}:{remote.port}:{endpoint.rpartition(':')[0]}",
                    )
                )
            elif remote.scheme in {"http", "git"}:
                config.append(("http.extraHeader", f"Host: {self.url.split('/')[2]}"))
                self.url = f"{remote.scheme}://{endpoint}{remote.path}"
        if secrets.token:
            pair = f"{secrets.username or 'git'}:{secrets.token}".encode()
            config.append(
                ("http.extraHeader", f"Authorization: Basic {base64.b64encode(pair).decode()}")
            )
        known = "".join(f"repository {key}\n" for key in host_keys(secrets))
        for name, text in (("key", secrets.ssh_key.strip() + "\n"), ("hosts", known)):
            (self.directory / name).touch(mode=0o600)
            (self.directory / name).write_text(text.replace("\r", ""), encoding="utf-8")
        options += ("IdentityFile=key", "UserKnownHostsFile=hosts")
        ssh = ["ssh", "-F", os.devnull, *(f"-o{option}" for option in options)]
        self._environment = {
            **{name: value for name, value in os.environ.items() if name.upper() in _INHERITED},
            **{f"GIT_CONFIG_KEY_{index}": key for index, (key, _) in enumerate(config)},
            **{f"GIT_CONFIG_VALUE_{index}": value for index, (_, value) in enumerate(config)},
            "GIT_CONFIG_COUNT": str(len(config)),
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_ATTR_NOSYSTEM": "1",
            "GIT_ALLOW_PROTOCOL": remote.scheme,
            "GIT_DIR": str(self.directory / "git"),
            "GIT_SSH_COMMAND": shlex.join(ssh),
            "GIT_SSH_VARIANT": "ssh",
            "GIT_TERMINAL_PROMPT": "0",
            "HOME": str(self.directory),
        }

    @asynccontextmanager
    async def time_limit(self, timeout_s: float | None) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(timeout_s):
                yield
        except TimeoutError:
            raise self._failure(f"no result within {timeout_s:g} s") from None

    async def run(self, *arguments: str) -> bytes:
        """Return the output of a git command. Raises WrongState, or InvalidInput past a limit."""
        limits = f"--fsize={COMMIT_MAX_BYTES}", f"--data={MEMORY_MAX_BYTES}", "--core=0"
        process = await asyncio.create_subprocess_exec(
            *("prlimit", *limits, "git", *arguments),
            stdin=DEVNULL, stdout=PIPE, stderr=PIPE, cwd=self.directory, env=self._environment,
            start_new_session=True, umask=0o022,
        )  # fmt: skip

        def kill() -> None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        async def read(stream: asyncio.StreamReader | None) -> bytes:
            assert stream is not None, "it is a pipe"
            data = bytearray()
            while chunk := await stream.read(1 << 16):
                data += chunk
                if len(data) > OUTPUT_MAX_BYTES:
                    kill()
            return bytes(data)

        try:
            async with TaskGroup() as group:
                output, errors = (
                    group.create_task(read(x)) for x in (process.stdout, process.stderr)
                )
            await process.wait()
        finally:
            if process.returncode is None:
                kill()
                await process.wait()
        if not process.returncode:
            return output.result()
        packs = (self.directory / "git/objects/pack").glob("tmp_pack*")
        is_cut = arguments[0] == "ls-tree" and len(output.result()) > OUTPUT_MAX_BYTES
        if is_cut or any(pack.stat().st_size >= COMMIT_MAX_BYTES for pack in packs):
            raise _too_large()
        raise self._failure(errors.result()[:4096].decode(errors="replace"))

    def _failure(self, output: str) -> WrongState:
        source, token = self._source, self._source.secrets.token
        text = output.replace(token, "(token)") if token else output
        text = " ".join(text.replace("@", "").split()).partition(" Please make sure")[0]
        command = f"swarmpy stack follow {source.name}"
        remedy = "check the URL, which must not redirect, and that every manager can reach it"
        if "could not read Username" in text or "Authentication failed" in text:
            text = "the server refuses the token" if token else "the server requires a token"
            remedy = f"pass one that may read the repository: {command} --token-file FILE"
        elif "Host key verification failed" in text:
            text = "the server's host key is not the pinned one"
            remedy = f"if it has really changed, pass the new one: {command} --host-key FILE"
        elif "Permission denied (" in text:
            text = "the server refuses the deploy key"
            remedy = (
                f"register it there, or pass another without a passphrase: {command} --ssh-key FILE"
            )
        cause = printable(text.replace("fatal: ", "")) or "git failed"
        return WrongState(f"cannot read {source.spec.url}: {cause}", remedy=remedy)


async def _allowed_address(remote: Remote, managers: Collection[str]) -> str:
    """Return the address at which a member's repository is read. Raises PermissionDenied."""
    found: list[str] = []
    if remote.host:
        try:
            loop = asyncio.get_running_loop()
            results = await loop.getaddrinfo(remote.host, remote.port, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError):
            raise WrongState(f"cannot resolve {remote.host}", remedy="check the URL") from None
        found = [str(result[4][0]) for result in results]
    if not found or any(_is_local(address, managers) for address in found):
        raise PermissionDenied(
            "only a cluster administrator may follow a repository that is on a manager, or at a "
            "loopback or link-local address",
            remedy="use another Git server, or ask an administrator to run this command",
        )
    return found[0]


def _is_local(text: str, managers: Collection[str]) -> bool:
    address = ipaddress.ip_address(text)
    address = getattr(address, "ipv4_mapped", None) or address
    if (
        address.is_loopback
        or address.is_link_local
        or address.is_unspecified
        or address.is_multicast
    ):
        return True
    return str(address) in {*managers, source_address(str(address), to_advertise=False)}
