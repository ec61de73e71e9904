"""Runs the `git` program without this host's configuration, credentials, hooks or filters.

No clone is kept. Each commit is fetched alone into a new directory, so that neither a forced push
nor a damaged file affects the next one.
"""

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
from collections import deque
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from fnmatch import fnmatchcase
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final, NamedTuple
from urllib.parse import urljoin

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.auth.audit import printable
from swarmpy.core.findings.catalogue.git import DELETED_TAG
from swarmpy.core.stack.git_source import (
    PATH_MAX_BYTES,
    Remote,
    followed_ref,
    host_keys,
    how_to_set,
    last_deployed,
    parse_url,
)
from swarmpy.errors import InvalidInput, PermissionDenied, SwarmPyError, WrongState
from swarmpy.gitops.submodules import settings_by_path, submodule_url
from swarmpy.gitops.versions import highest_first
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import GitCommit, GitSource
from swarmpy.rpc.address import join_address, source_address

POLL_TIMEOUT_S: Final = 30.0
FETCH_TIMEOUT_S: Final = 180.0
COMMIT_MAX_BYTES: Final = 500 << 20
"""For the downloads of a commit and its submodules together, and for their files."""
SUBMODULES_MAX: Final = 100
FILES_MAX: Final = 100_000
OUTPUT_MAX_BYTES: Final = 32 << 20
MEMORY_MAX_BYTES: Final = 2 << 30
SUBJECT_MAX_CHARS: Final = 100
REDIRECTS_MAX: Final = 3
HISTORY_DEPTH: Final = 50
FETCHES_MAX: Final = 4
"""Checkouts at a time, which limits the disk space in use."""

_INHERITED: Final = frozenset({"PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "GIT_SSL_CAINFO"})
_CONFIG: Final = {
    "core.hooksPath": os.devnull,
    "fetch.unpackLimit": "1",  # one file, which the size limit then applies to
    "gc.auto": "0",
    "maintenance.auto": "false",
    "http.followRedirects": "false",  # git would send the token to any host
    "pack.threads": "1",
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
        for head in await self._refs(source, managers):
            return head
        flag = "--tag PATTERN" if source.spec.tag else "--branch NAME"
        raise WrongState(
            f"{source.spec.url} has no commit on {followed_ref(source.spec)}",
            remedy=f"push one, or: {how_to_set(source)} {flag}",
        )

    async def earlier(self, source: GitSource, managers: Collection[str] | None) -> list[GitCommit]:
        head, last = source.commits[-1], last_deployed(source)
        if source.spec.tag:
            tags = await self._refs(source, managers)
            ranks = {one.ref: rank for rank, one in enumerate(tags)}
            return tags[
                ranks.get(head.ref, len(tags)) + 1 : ranks.get(last.ref, 0) if last else None
            ]
        async with self._fetches, self._session(source, managers, FETCH_TIMEOUT_S) as git:
            await git.init(head.id)
            await git.fetch(head.ref, depth=HISTORY_DEPTH)
            output = await git.run("rev-list", "--topo-order", "--reverse", "--parents", head.id)
        first_parents: dict[str, str] = {}  # of the deployed commit's descendants
        for child, *parents in map(str.split, output.decode().splitlines()):
            if not last or any(one == last.id or one in first_parents for one in parents):
                first_parents[child] = "".join(parents[:1])
        found, commit_id = [], head.id
        while (commit_id := first_parents.get(commit_id, "")) in first_parents:
            found.append(GitCommit(id=commit_id, ref=head.ref))
        return found

    async def _refs(self, source: GitSource, managers: Collection[str] | None) -> list[GitCommit]:
        """Return the commit of the branch, or those of the tags with the highest version first."""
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
            output = await git.run("ls-remote", *kinds, "--", git.url, pattern, pattern + "^{}")
        ids = dict(line.split("\t")[::-1] for line in output.decode(errors="replace").splitlines())
        if default := re.match(rb"ref: (refs/heads/[!-~]+)\tHEAD\n", output):
            pattern = default[1].decode()
            ids = {pattern: ids["HEAD"]}
        refs = [ref for ref in ids if fnmatchcase(ref, pattern) and not ref.endswith("^{}")]
        holds = _deleted_tag(source, pattern, ids)
        return [
            GitCommit(id=ids.get(ref + "^{}", ids[ref]), ref=ref, holds=holds)
            for ref in (highest_first(refs, spec) if spec.tag else refs)
        ]

    @asynccontextmanager
    async def checkout(
        self, source: GitSource, commit: GitCommit, managers: Collection[str] | None
    ) -> AsyncIterator[tuple[Path, dict[Path, SwarmPyError]]]:
        async with self._fetches, self._session(source, managers, None) as git:
            tree = _Tree(git)
            await tree.fetch(commit)
            yield tree.root, tree.missing_submodules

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


class _Submodule(NamedTuple):
    directory: Path
    commit_id: str
    parent_url: str
    settings: dict[str, str]


class _Tree:
    """Writes the files of a commit and of its submodules, which share all limits."""

    def __init__(self, git: _Session) -> None:
        self._git = git
        self._pending: deque[_Submodule] = deque()
        self._submodules = 0
        self._files = 0
        self._size_bytes = 0
        self.root = git.directory / "tree"
        self.missing_submodules: dict[Path, SwarmPyError] = {}

    async def fetch(self, commit: GitCommit) -> None:
        """Also sets the commit's subject and author, and its id if its ref has moved."""
        now_s = asyncio.get_running_loop().time
        start_s = now_s()
        async with self._git.time_limit(FETCH_TIMEOUT_S):
            await self._fetch_root(commit)
        while self._pending:
            submodule = self._pending.popleft()
            try:
                async with self._git.time_limit(FETCH_TIMEOUT_S, spent_s=now_s() - start_s):
                    await self._fetch_submodule(submodule)
            except (InvalidInput, WrongState) as error:
                name = printable(str(submodule.directory.relative_to(self.root)))
                named = type(error)(f"submodule {name}: {error.message}", remedy=error.remedy)
                self.missing_submodules[submodule.directory] = named

    async def _fetch_root(self, commit: GitCommit) -> None:
        git = self._git
        await git.init(commit.id)
        if commit.is_earlier or commit.is_rebuild:
            await _fetch_by_id(git, commit.id)
            revision = commit.id
        else:
            await git.fetch(commit.ref, depth=1)
            revision = "FETCH_HEAD^{commit}"
        found = await git.run("log", "-1", "--format=%H%n%an%n%s", revision)
        commit.id, *texts = found.decode(errors="replace").split("\n")[:3]
        commit.author, commit.subject = (printable(text[:SUBJECT_MAX_CHARS]) for text in texts)
        self.root.mkdir()
        await self._write(commit.id, self.root)

    async def _fetch_submodule(self, submodule: _Submodule) -> None:
        url = submodule_url(submodule.parent_url, submodule.settings)
        self._submodules += 1
        if self._submodules > SUBMODULES_MAX:
            raise InvalidInput(
                f"the commit has more than {SUBMODULES_MAX} submodules",
                remedy="set `update = none` in .gitmodules for those that the stack does not read",
            )
        if not _is_real_directory(submodule.directory):  # a malformed tree can have a name twice
            raise InvalidInput("its path is also a file or a link", remedy="remove one of them")
        await self._git.switch_to(url)
        await self._git.init(submodule.commit_id)
        await _fetch_by_id(self._git, submodule.commit_id)
        await self._write(submodule.commit_id, submodule.directory)

    async def _write(self, commit_id: str, directory: Path) -> None:
        """Write the files of a fetched commit, and add its submodules to the pending ones."""
        git = self._git
        listing = await git.run("ls-tree", "-r", "-t", "-l", "-z", commit_id)
        entries = listing.split(b"\0")[:-1]
        prefix_bytes = len(bytes(directory)) - len(bytes(self.root))
        size_bytes = self._size_bytes
        submodules = {}
        for entry in entries:
            details, _, path = entry.partition(b"\t")
            _, kind, object_id, size = details.split()
            if prefix_bytes + len(path) > PATH_MAX_BYTES:
                message = f"it has a path of more than {PATH_MAX_BYTES} bytes"
                raise InvalidInput(message, remedy="rename it")
            if kind == b"commit":
                submodules[os.fsdecode(path)] = object_id.decode()
            elif size.isdigit():
                size_bytes += int(size)
        if self._files + len(entries) > FILES_MAX or size_bytes > COMMIT_MAX_BYTES:
            raise _too_large()
        self._files += len(entries)
        self._size_bytes = size_bytes
        try:
            await git.run(f"--work-tree={directory}", "read-tree", "-u", "--reset", commit_id)
        except WrongState as error:
            if "invalid path" not in error.message:
                raise
            raise InvalidInput(error.message, remedy="remove that file") from None
        settings = await _gitmodules(git, commit_id) if submodules else {}
        self._pending += (
            _Submodule(directory / name, pinned, git.configured_url, settings.get(name, {}))
            for name, pinned in submodules.items()
        )


def _is_real_directory(path: Path) -> bool:
    return path.is_dir() and path.resolve() == path


async def _gitmodules(git: _Session, commit_id: str) -> dict[str, dict[str, str]]:
    """Return the settings of each submodule; none if the file is missing or invalid."""
    blob = f"--blob={commit_id}:.gitmodules"
    try:
        return settings_by_path(await git.run("config", blob, "--no-includes", "--list", "--null"))
    except WrongState:
        return {}


async def _fetch_by_id(git: _Session, commit_id: str) -> None:
    try:
        await git.fetch(commit_id, depth=1)
    except WrongState as error:
        if not re.search("unadvertised object|not our ref", error.message):
            raise
        # Without protocol version 2, as with a default sshd, a server sends only what a ref names.
        await git.fetch("refs/heads/*:refs/heads/*", "refs/tags/*:refs/tags/*", depth=None)
        if not await git.run("rev-list", "--ignore-missing", "-1", commit_id):
            message = f"{git.configured_url} has no commit {commit_id[:7]}"
            raise WrongState(message, remedy="push that commit") from None


def _too_large() -> InvalidInput:
    return InvalidInput(
        f"the commit has more than {COMMIT_MAX_BYTES >> 20} MiB or {FILES_MAX} files in total",
        remedy="keep the stack's files in a repository of their own",
    )


class _Session:
    """The environment for one origin. Secrets are in it and in files, never in arguments."""

    def __init__(self, source: GitSource, directory: Path) -> None:
        self._source = source
        self._environment: dict[str, str] = {}
        self._redirects = 0
        self._downloaded_bytes = 0
        self.directory = directory
        self.configured_url = source.spec.url
        self.url = source.spec.url
        """The same with the checked address, and after redirects."""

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
            "GIT_TRACE_CURL": str(self.directory / "headers"),  # git redacts the token
            "GIT_TRACE_CURL_NO_DATA": "1",
            "HOME": str(self.directory),
        }
        if managers is not None and remote.scheme.startswith("http"):
            # An older git silently ignores this option, or all options in the environment.
            needed = (2, 37) if "http.curloptResolve" in dict(config) else (2, 31)
            if tuple(map(int, re.findall(rb"\d+", await self.run("version")))) < needed:
                raise WrongState(
                    f"the leader's git is older than {needed[0]}.{needed[1]}, so it cannot "
                    "restrict a member's repository to the address that was checked",
                    remedy="upgrade git on every manager, or use an SSH URL",
                )

    async def switch_to(self, url: str) -> None:
        """Discard what was downloaded, and continue with another repository of the same origin."""
        await asyncio.to_thread(shutil.rmtree, self.directory / "git", ignore_errors=True)
        remote = parse_url(url)
        if remote.scheme == "ssh":  # an option has the checked address
            self.url = url
        else:
            self._set_path(remote.path)
        self.configured_url = url
        self._redirects = 0

    def _set_path(self, path: str) -> None:
        self.url = self.url.removesuffix(parse_url(self.url).path) + path

    async def init(self, commit_id: str) -> None:
        kind = "sha256" if len(commit_id) == 64 else "sha1"
        await self.run("init", "--quiet", "--bare", "--template=", f"--object-format={kind}")

    async def fetch(self, *wanted: str, depth: int | None) -> None:
        """All downloads of a session share the size limit, including those that fail."""
        options = ["--quiet", "--no-tags", "--no-recurse-submodules"]
        if depth is not None:
            options.append(f"--depth={depth}")
        remaining_bytes = COMMIT_MAX_BYTES - self._downloaded_bytes
        if remaining_bytes <= 0:
            raise _too_large()
        try:
            await self.run(
                "fetch", *options, "--", self.url, *wanted, file_max_bytes=remaining_bytes
            )
        finally:
            packs = (self.directory / "git/objects/pack").glob("*pack*")
            self._downloaded_bytes += sum(pack.stat().st_size for pack in packs)

    @asynccontextmanager
    async def time_limit(self, timeout_s: float | None, spent_s: float = 0) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(None if timeout_s is None else timeout_s - spent_s):
                yield
        except TimeoutError:
            raise self._failure(f"no result within {timeout_s:g} s") from None

    async def run(self, *arguments: str, file_max_bytes: int = COMMIT_MAX_BYTES) -> bytes:
        """Return the output of a git command. Raises WrongState, or InvalidInput past a limit."""
        (self.directory / "headers").write_bytes(b"")
        limits = f"--fsize={file_max_bytes}", f"--data={MEMORY_MAX_BYTES}", "--core=0"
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
        if is_cut or any(pack.stat().st_size >= file_max_bytes for pack in packs):
            raise _too_large()
        if (url := self.url) in arguments and self._follow_redirect():
            redirected = (self.url if one == url else one for one in arguments)
            return await self.run(*redirected, file_max_bytes=file_max_bytes)
        raise self._failure(errors.result()[:4096].decode(errors="replace"))

    def _follow_redirect(self) -> bool:
        """Change `url` if the last command was redirected. Raises WrongState for another origin."""
        with (self.directory / "headers").open(errors="replace") as file:
            match = re.search(r"(?i)<= Recv header: location: *(\S+)/info/refs", file.read(1 << 20))
        if match is None or self._redirects == REDIRECTS_MAX:
            return False
        own = self.configured_url
        try:
            target = parse_url(url := urljoin(f"{own}/info/refs", match[1]))
        except InvalidInput, ValueError:
            return False
        if target[:3] != parse_url(own)[:3]:
            token = " --token-file FILE" if self._source.secrets.token else ""
            remedy = f"if you trust it: {how_to_set(self._source)} {url}{token}"
            if own != self._source.spec.url:
                remedy = "keep the submodule on the same server as the repository"
            raise WrongState(
                f"{own} redirects to another origin, which must not get its credentials",
                remedy=remedy,
            )
        self._set_path(target.path)
        self._redirects += 1
        return True

    def _failure(self, output: str) -> WrongState:
        source, token = self._source, self._source.secrets.token
        text = output.replace(token, "(token)") if token else output
        text = " ".join(text.replace("@", "").split()).partition(" Please make sure")[0]
        command = how_to_set(source)
        remedy = "check the URL, that every manager can reach it, and that the login may read it"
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
        return WrongState(f"cannot read {self.configured_url}: {cause}", remedy=remedy)


async def _allowed_address(remote: Remote, managers: Collection[str]) -> str:
    """Return the address at which a member's repository is read. Raises PermissionDenied."""
    found: list[str] = []
    if remote.host:
        try:
            loop = asyncio.get_running_loop()
            results = await loop.getaddrinfo(remote.host, remote.port, type=socket.SOCK_STREAM)
        except OSError, UnicodeError:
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
