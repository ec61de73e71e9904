"""Describes where a revision came from. The client states its origin, so it grants nothing."""

import posixpath
import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_RECORDED,
    DeploymentOrigin,
    StackRevision,
)

ORIGIN_MAX_BYTES = 64 << 10
COMMIT_PATTERN = "[0-9a-f]{40}|[0-9a-f]{64}"
_HOST = r"(?P<host>\[[^\]]*\]|[^/\\:@]{2,})"
"""A single letter is a drive of Windows."""


class RepositoryName(NamedTuple):
    """What the HTTPS and SSH addresses of a repository have in common."""

    host: str
    """Empty for a local directory."""
    path: str


def without_credentials(url: str) -> str:
    """Return a Git URL without user, password and query. Each of them can be a token."""
    scheme, separator, rest = url.partition("://")
    if separator and scheme != "file":
        return f"{scheme}://{re.split('[?#]', _after_user(rest))[0]}"
    if helper := re.match(r"\w+::", url):  # a remote helper takes arbitrary arguments
        return helper[0]
    return re.sub(r"^[^/]*@(?=[^/]*:)", "", url)


def _after_user(address: str) -> str:
    """Return a URL's text from its host on. An `@` after a valid host belongs to the path."""
    authority = re.split("[/?#]", address)[0]
    user, separator, host = authority.rpartition("@")
    if re.fullmatch(rf"{_HOST}(:\d+)?", host):
        return address.removeprefix(user + separator)
    return address.rpartition("@")[2]  # the password has a character that should be escaped


def repository_name(url: str) -> RepositoryName:
    """Parse the URL forms of git-clone(1). The scheme, port, case and `.git` do not count."""
    url = without_credentials(url).removeprefix("file://").lower()
    url = url.rstrip("/").removesuffix(".git").rstrip("/")
    with_scheme = re.fullmatch(rf"[\w+]+://{_HOST}(?::\d*)?(?P<path>.*)", url)
    if match := with_scheme or re.fullmatch(rf"{_HOST}:(?P<path>.*)", url):
        return RepositoryName(match["host"], match["path"].lstrip("/"))
    return RepositoryName("", url)


def validate_origin(origin: DeploymentOrigin) -> None:
    """Raise InvalidInput if an origin cannot be stored."""
    if origin.ByteSize() > ORIGIN_MAX_BYTES:
        raise InvalidInput(f"the deployment's origin is larger than {ORIGIN_MAX_BYTES} bytes")
    if origin.commit and not re.fullmatch(COMMIT_PATTERN, origin.commit):
        raise InvalidInput("invalid commit in the deployment's origin: expected a full commit ID")


def is_rejected(revision: StackRevision) -> bool:
    return revision.rolled_back or revision.outcome == REVISION_OUTCOME_FAILED


def running_revision(revisions: Sequence[StackRevision]) -> StackRevision | None:
    """Return the newest release that has an origin, and has neither failed nor been undone."""
    for row in reversed(revisions):
        is_record = row.outcome == REVISION_OUTCOME_RECORDED
        if row.HasField("origin") and not (is_record or is_rejected(row)):
            return row
    return None


def describe_project(origin: DeploymentOrigin) -> str:
    """Return "git.example.com/shop/deploy", or a local directory."""
    name = repository_name(origin.repository)
    repository = posixpath.join(name.host, name.path) if name.host else origin.repository
    return "/".join(filter(None, (repository, origin.path)))


def describe_files(origin: DeploymentOrigin) -> str:
    """Return "compose.yaml, live.env, profile prod"."""
    profiles = (f"profile {name}" for name in origin.profiles.split(",") if name)
    return ", ".join((*origin.compose_files, *origin.env_files, *profiles))


def recorded_profiles(profiles: Iterable[str]) -> str:
    """Return the value of `DeploymentOrigin.profiles`."""
    return ",".join(sorted(filter(None, profiles)))


def has_other_profiles(previous: DeploymentOrigin, current: DeploymentOrigin) -> bool:
    """Return whether both origins have recorded their profiles, and these differ."""
    are_recorded = previous.HasField("profiles") and current.HasField("profiles")
    return are_recorded and previous.profiles != current.profiles


def describe_commit(origin: DeploymentOrigin) -> str:
    """Return the short ID, with the suffix of `git describe --dirty`."""
    suffix = "-dirty" if origin.commit and origin.has_changes else ""
    return origin.commit[:7] + suffix


def describe_origin(origin: DeploymentOrigin) -> str:
    """Return "git.example.com/shop at 1a2b3c4 with compose.yaml, local user ann", or ""."""
    text = describe_project(origin)
    if origin.commit:
        text += f" at {describe_commit(origin)}"
    if origin.compose_files:
        text += f" with {describe_files(origin)}"
    if origin.user:
        text += f", local user {origin.user}"
    return text


def describe_deployer(revision: StackRevision) -> str:
    """Return the authenticated user, and the local one, because people can share a credential."""
    local = revision.origin.user
    return f"{revision.deployed_by} ({local})" if local else revision.deployed_by
