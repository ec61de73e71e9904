"""Validates the settings of a stack that follows a Git repository, and names its commits."""

import hashlib
import posixpath
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from google.protobuf.message import Message

from swarmpy.core.release.composition import reported_release
from swarmpy.core.release.history import is_same_deployment
from swarmpy.errors import InvalidInput
from swarmpy.pb.git_pb2 import (
    COMMIT_STATE_FAILED,
    COMMIT_STATE_HELD,
    COMMIT_STATE_SUCCEEDED,
    COMMIT_STATE_SUPERSEDED,
    COMMIT_STATE_WAITING,
    CommitState,
    GitCommit,
    GitSecrets,
    GitSource,
    GitSourceSpec,
)
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, StackRevision

FORMAT: Final = 1
INTERVAL_S: Final = 60
INTERVAL_MIN_S: Final = 5
INTERVAL_MAX_S: Final = 24 * 3600
PATH_MAX_BYTES: Final = 1000
SETTINGS_MAX_BYTES: Final = 512 << 10
CREDENTIALS: Final = ("token", "username", "ssh_key", "host_keys")
"""The fields of GitSecrets that belong to the URL, and not to what is deployed."""

_HOST = r"(?P<host>[A-Za-z0-9_][A-Za-z0-9_.-]*|\[[0-9A-Fa-f:.]+\])"
_USER = r"(?:(?P<user>[A-Za-z0-9_][A-Za-z0-9_.+-]*)@)?"
_PATH = r"[\w~/%.+=,][\w~/%.+=,@:-]*"
_URL = re.compile(
    rf"(?P<scheme>https?|ssh|git)://{_USER}{_HOST}(?::(?P<port>\d{{1,5}}))?(?P<path>/{_PATH})"
)
_SCP_URL = re.compile(rf"{_USER}{_HOST}:(?!//)(?P<path>{_PATH})")
_PORTS: Final = {"http": 80, "https": 443, "ssh": 22, "git": 9418}
_REF = re.compile(r"(?!-)[^\x00-\x20\x7f~^:\\]{1,200}")
_HOST_KEY = re.compile(r"\b(?:ssh|ecdsa|sk)-[\w@.-]+ AAAA[A-Za-z0-9+/]+=*")


class Remote(NamedTuple):
    """The parts of a URL. A path on the managers has the scheme "file" and no host."""

    scheme: str
    host: str = ""
    port: int = 0
    path: str = ""


def parse_url(url: str) -> Remote:
    """Raises InvalidInput, which does not quote the URL: it may contain a password."""
    if url.startswith(("/", "file:///")) and url.isprintable():
        return Remote("file")
    if re.match(r"(https?|git)://[^/]*@|ssh://[^/@]*:[^/@]*@", url):
        raise InvalidInput(
            "the URL contains a user or a password, which histories and logs would show",
            remedy="remove it, and pass --token-file FILE, with --username if the server needs one",
        )
    match = _URL.fullmatch(url) or _SCP_URL.fullmatch(url)
    if match is None or int(match.groupdict().get("port") or 0) > 65535:
        raise InvalidInput(
            "invalid repository URL",
            remedy="write https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH",
        )
    scheme = match.groupdict().get("scheme", "ssh")
    port = int(match.groupdict().get("port") or _PORTS[scheme])
    return Remote(scheme, match["host"].strip("[]"), port, match["path"])


def host_keys(secrets: GitSecrets) -> list[str]:
    """Return each pinned key as "TYPE BASE64"."""
    return _HOST_KEY.findall(secrets.host_keys)


def validate(spec: GitSourceSpec, secrets: GitSecrets) -> None:
    """Raise InvalidInput for the first invalid setting. No message quotes a secret."""
    remote, identities = parse_url(spec.url), re.findall(r"(?m)^\s*([^#\s].*)", secrets.sops_key)
    is_ssh, is_http = remote.scheme == "ssh", remote.scheme.startswith("http")
    outside = [path for path in (*spec.paths, *secrets.files) if not _is_inside(path)]
    checks = (
        (
            spec.ByteSize() + secrets.ByteSize() > SETTINGS_MAX_BYTES,
            f"the variables, files and keys are larger than {SETTINGS_MAX_BYTES >> 10} KiB",
            "create large ones with swarmpy secret create, and declare them as external",
        ),
        (spec.branch and spec.tag, "both a branch and a tag were given", "give only one"),
        (
            not _REF.fullmatch(spec.branch or spec.tag or "HEAD")
            or re.search(r"[*?[]", spec.branch),
            f"invalid branch or tag {spec.branch or spec.tag!r}",
            "write --branch main, or a pattern such as --tag 'v1.*'",
        ),
        (
            outside,
            f"the path {''.join(outside[:1])!r} is not in the repository",
            "write it from the repository's root, such as deploy/compose.yaml",
        ),
        (
            not INTERVAL_MIN_S <= (spec.interval_s or INTERVAL_S) <= INTERVAL_MAX_S,
            f"the interval is {spec.interval_s} s",
            f"choose between {INTERVAL_MIN_S}s and {INTERVAL_MAX_S // 3600}h",
        ),
        (secrets.token and not is_http, "a token needs an HTTP URL", "use https://, or --ssh-key"),
        (
            (secrets.ssh_key or secrets.host_keys) and not is_ssh,
            "a deploy key needs an SSH URL",
            "use ssh://, or --token-file",
        ),
        (
            not (secrets.token + secrets.username).isprintable(),
            "the token or the username has more than one line",
            "pass a file that contains only the token",
        ),
        (
            is_ssh and "PRIVATE KEY-----" not in secrets.ssh_key,
            "an SSH URL needs the private part of a deploy key",
            "create one with ssh-keygen -N '' -f FILE, register FILE.pub, and pass --ssh-key FILE",
        ),
        (
            is_ssh and not host_keys(secrets),
            "an SSH URL needs the server's host key",
            f"save the output of ssh-keyscan -p {remote.port} {remote.host}, compare it with the "
            "published keys, and pass --host-key FILE",
        ),
        (
            not all(line.startswith("AGE-SECRET-KEY-") for line in identities),
            "the sops key is not an age key",
            "pass the file that age-keygen wrote",
        ),
    )
    for is_invalid, message, remedy in checks:
        if is_invalid:
            raise InvalidInput(message, remedy=remedy)


def _is_inside(path: str) -> bool:
    first = posixpath.normpath(path).partition("/")[0]
    return 0 < len(path) <= PATH_MAX_BYTES and path.isprintable() and first not in {"", "..", "~"}


def followed_ref(spec: GitSourceSpec) -> str:
    """Return "branch main", "tags v1.*" or "the default branch"."""
    if spec.tag:
        return f"tags {spec.tag}"
    return f"branch {spec.branch}" if spec.branch else "the default branch"


def short_id(commit: GitCommit) -> str:
    return commit.id[:7]


def title(commit: GitCommit) -> str:
    """Return "commit 1a2b3c4 (Fix the cart)"."""
    name = f"commit {short_id(commit)}" + (f" ({commit.subject})" if commit.subject else "")
    if commit.is_rebuild:
        return f"rebuild of {name}"
    return f"{name} with a new {', '.join(commit.moved_images)}" if commit.moved_images else name


def content_hash(*parts: Message | bytes) -> bytes:
    data = (x if isinstance(x, bytes) else x.SerializeToString(deterministic=True) for x in parts)
    return hashlib.sha256(b"".join(hashlib.sha256(one).digest() for one in data)).digest()


def is_named_in(commit: GitCommit, image: str) -> bool:
    """Return whether an image is tagged with the commit's id or its Git tag."""
    return short_id(commit) in image or commit.ref.removeprefix("refs/tags/") in image


def state_name(commit: GitCommit) -> str:
    return CommitState.Name(commit.state).removeprefix("COMMIT_STATE_").replace("_", " ").lower()


def last_deployed(source: GitSource) -> GitCommit | None:
    return next((commit for commit in reversed(source.commits) if commit.deployed_at_ms), None)


def last_release(source: GitSource) -> GitCommit | None:
    """Like `last_deployed`, but skip the commits that left the stack unchanged."""
    return next((x for x in reversed(source.commits) if x.deployed_at_ms and not x.unchanged), None)


def all_commits(source: GitSource) -> list[GitCommit]:
    """Return the commits, and after them a rebuild that has not been deployed."""
    return [*source.commits, source.rebuild] if source.HasField("rebuild") else [*source.commits]


def live_revision(revisions: Sequence[StackRevision]) -> StackRevision | None:
    """Return the last successful deployment or rollback. `revisions` are oldest first."""
    for row in reversed(revisions):
        if row.outcome == REVISION_OUTCOME_SUCCEEDED:
            return row
        # A restore supersedes earlier revisions, even the one that a rollback has returned to.
        if row.has_restored_data and row.rollback.restored:
            return reported_release(row, revisions).revision
    return None


def live_commit(source: GitSource, revisions: Sequence[StackRevision]) -> GitCommit | None:
    """Return the newest commit with the content of the live revision."""
    live = live_revision(revisions)
    numbers = {row.number for row in revisions if live and is_same_deployment(row, live)}
    for commit in reversed(source.commits):
        if commit.revision in numbers:
            if commit.state in {COMMIT_STATE_SUCCEEDED, COMMIT_STATE_SUPERSEDED}:
                return commit
        elif not commit.revision and commit.state == COMMIT_STATE_SUCCEEDED:
            return commit  # Kubernetes manifests have no revision
    return None


def freshest_release(source: GitSource) -> GitCommit:
    """Return the deployed commit whose `rebuilt_at_ms` new commits inherit, or an empty one."""
    deployed = (one for one in reversed(source.commits) if one.deployed_at_ms)
    good = (one for one in deployed if one.state != COMMIT_STATE_FAILED)
    return max(good, key=lambda one: one.rebuilt_at_ms, default=GitCommit())


def is_newest(source: GitSource, head: GitCommit) -> bool:
    return any((one.id, one.ref) == (head.id, head.ref) for one in source.commits[-1:])


def approval(source: GitSource) -> str:
    """Return the command that deploys the newest commit as it is."""
    return how_to_deploy(source.name, GitCommit(id=source.commits[-1].id))


def how_to_deploy(stack: str, commit: GitCommit) -> str:
    """Return the command that deploys the newest commit or a rebuild as it is, or again."""
    command = f"swarmpy stack follow {stack}"
    if not commit.is_rebuild:
        return f"{command} --approve {short_id(commit)}"
    if commit.state in {COMMIT_STATE_HELD, COMMIT_STATE_WAITING}:
        return f"{command} --rebuild --approve {short_id(commit)}"
    return f"{command} --rebuild"


def how_to_set(source: GitSource) -> str:
    """Return what precedes a flag in a remedy. A first command that fails stores nothing."""
    return f"swarmpy stack follow {source.name}" if source.version else "repeat the command with"
