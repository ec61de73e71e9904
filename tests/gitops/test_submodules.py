"""Submodules, fetched by the git program from real servers."""

import asyncio
import os
import socket

import pytest

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.gitops import git as git_module
from swarmpy.gitops.submodules import submodule_url
from swarmpy.pb.git_pb2 import GitCommit
from tests.gitops import test_git
from tests.gitops.servers import Repository, git_daemon, http_server, ssh_server
from tests.gitops.test_git import WEB, load, source_of

git = test_git.git
repository = test_git.repository
_members_may_use_loopback = test_git._members_may_use_loopback
HTTPS = "https://git.example/team/shop.git"
SSH = "git@git.example:team/shop.git"


def add_submodule(repository, path, url, commit_id):
    (repository.path / path).mkdir(parents=True, exist_ok=True)
    repository.git("update-index", "--add", "--cacheinfo", f"160000,{commit_id},{path}")
    for key, value in (("path", path), ("url", url)):
        repository.git("config", "--file=.gitmodules", f"submodule.the.{path}.{key}", value)
    return repository.commit(f"Add {path}", {})


async def missing_submodules(git, source):
    async with git.checkout(source, await git.head(source, None), None) as (_, missing):
        return [error.message for error in missing.values()]


@pytest.mark.parametrize(
    ("parent", "url", "expected"),
    [
        (HTTPS, "../lib.git", "https://git.example/team/lib.git"),
        (HTTPS + "/", "./lib", HTTPS + "/lib"),
        (HTTPS, "../../../other.example/lib", "https://git.example/other.example/lib"),
        (HTTPS, "https://GIT.example:443/lib", "https://GIT.example:443/lib"),
        (SSH, "../../other/lib.git", "git@git.example:other/lib.git"),
        (SSH, "ssh://git@git.example/lib", "ssh://git@git.example/lib"),
    ],
)
def test_a_url_on_the_same_origin_is_resolved(parent, url, expected):
    assert submodule_url(parent, {"url": url}) == expected


@pytest.mark.parametrize(
    ("parent", "settings"),
    [
        (HTTPS, {"url": "https://other.example/lib"}),
        (HTTPS, {"url": "https://git.example:8443/lib"}),
        (HTTPS, {"url": "http://git.example:443/lib"}),
        (HTTPS, {"url": "https://user:secret@git.example/lib"}),
        (HTTPS, {"url": SSH}),
        (HTTPS, {"url": "/srv/lib"}),
        (HTTPS, {"url": "../lib", "update": "none"}),
        (HTTPS, {}),
        (SSH, {"url": "root@git.example:lib"}),
        (SSH, {"url": "../../-lib"}),
        ("/srv/shop", {"url": "../lib"}),
    ],
)
def test_any_other_is_refused(parent, settings):
    with pytest.raises(InvalidInput) as raised:
        submodule_url(parent, settings)
    assert "secret" not in raised.value.message


@pytest.mark.system
@pytest.mark.usefixtures("_members_may_use_loopback")
@pytest.mark.parametrize(
    "server", [git_daemon, http_server, pytest.param(ssh_server, marks=pytest.mark.long)]
)
async def test_nested_submodules_have_their_recorded_commits(git, repository, tmp_path, server):
    (tmp_path / "group").mkdir()
    theme = Repository(tmp_path, "group/theme")
    icons = Repository(tmp_path, "group/icons")
    theme_id = add_submodule(theme, "icons", "../icons", icons.commit("First", {"a": "recorded"}))
    icons.commit("Second", {"a": "newer"})
    with server(repository) as (numeric_url, secrets):
        url = numeric_url.replace("127.0.0.1", "localhost")
        theme_url = url.removesuffix("shop") + "group/theme"
        live = add_submodule(repository, "web/my theme", theme_url, theme_id)
        repository.commit("Newer", {})
        commit = GitCommit(id=live, ref="refs/heads/main", is_rebuild=True)
        async with git.checkout(source_of(url, secrets), commit, []) as (root, missing):
            assert (commit.id, missing) == (live, {})
            assert (root / "web/my theme/icons/a").read_text() == "recorded"
            assert not list(root.rglob(".git"))


@pytest.mark.system
@pytest.mark.parametrize(
    ("url", "error", "cause"),
    [
        ("{away}", InvalidInput, "submodule lib: .* has another origin"),
        ("../moved", WrongState, "submodule lib: .* redirects to another origin"),
        ("../shop", WrongState, "submodule lib: .* has no commit"),
        ("../lib", InvalidInput, "LFS"),
    ],
)
async def test_a_submodule_is_an_error_only_if_it_is_read(git, repository, url, error, cause):
    lib = Repository(repository.path.parent, "lib")
    lib_id = lib.commit("First", {"env": "version https://git-lfs.github.com/"})
    with socket.create_server(("127.0.0.1", 0)) as other:
        away = f"http://127.0.0.1:{other.getsockname()[1]}/lib"
        add_submodule(repository, "lib", url.format(away=away), lib_id)
        with http_server(repository, redirects={"moved": away}) as (own, secrets):
            repository.commit("Do not read it", {"compose.yaml": WEB % "init: true"})
            await load(git, source_of(own, secrets))
            repository.commit("Read it", {"compose.yaml": WEB % "env_file: lib/env"})
            with pytest.raises(error, match=cause):
                await load(git, source_of(own, secrets))
        other.setblocking(False)
        with pytest.raises(BlockingIOError):
            other.accept()


@pytest.mark.system
@pytest.mark.parametrize(
    ("limit", "value", "message_bytes", "file_bytes"),
    [
        ("COMMIT_MAX_BYTES", 50_000, 1, 30_000),
        ("COMMIT_MAX_BYTES", 50_000, 30_000, 1),
        ("FILES_MAX", 4, 1, 1),
        ("SUBMODULES_MAX", 1, 1, 1),
    ],
)
async def test_the_limits_apply_to_the_sum(
    git, repository, monkeypatch, limit, value, message_bytes, file_bytes
):
    monkeypatch.setattr(git_module, limit, value)
    lib = Repository(repository.path.parent, "lib")
    lib_id = lib.commit(os.urandom(message_bytes).hex(), {"file": "0" * file_bytes})
    for path in "ab":
        add_submodule(repository, path, "../lib", lib_id)
    with git_daemon(repository) as (url, _):
        [message] = await missing_submodules(git, source_of(url))
    assert message.startswith("submodule b: the commit has more than")


@pytest.mark.system
async def test_the_time_limit_applies_to_the_sum(git, repository, monkeypatch):
    loop = asyncio.get_running_loop()
    real_time = loop.time
    fetches = []

    class SlowSession(git_module._Session):
        async def fetch(self, *wanted, depth):
            fetches.append(0.4 * git_module.FETCH_TIMEOUT_S)
            await super().fetch(*wanted, depth=depth)

    monkeypatch.setattr(git_module, "_Session", SlowSession)
    monkeypatch.setattr(loop, "time", lambda: real_time() + sum(fetches))
    first = repository.commit("First", {})
    for path in "ab":
        add_submodule(repository, path, "../shop", first)
    with git_daemon(repository) as (url, _):
        [message] = await missing_submodules(git, source_of(url))
    assert message.startswith("submodule b:")
    assert "no result within" in message


@pytest.mark.system
async def test_a_submodule_is_not_written_through_a_link(git, repository, tmp_path):
    (outside := tmp_path / "outside").mkdir()
    first = repository.commit("First", {"file": "text", "link": outside})
    add_submodule(repository, "sub", "../shop", first)
    link = repository.git("rev-parse", "HEAD:link")
    entries = f"{repository.git('ls-tree', 'HEAD')}\n120000 blob {link}\tsub\n"
    tree = repository.git("mktree", stdin=entries)
    repository.git("update-ref", "HEAD", repository.git("commit-tree", "-m", "Twice", tree))
    with git_daemon(repository) as (url, _):
        [message] = await missing_submodules(git, source_of(url))
    assert ("also a file or a link" in message, list(outside.iterdir())) == (True, [])
