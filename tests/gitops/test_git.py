"""The git program against real servers, and what a commit may read on a manager."""

import asyncio
import os
import socket
from contextlib import nullcontext
from pathlib import Path

import pytest

from swarmpy.core.stack.git_source import title, validate
from swarmpy.errors import InvalidInput, PermissionDenied, WrongState
from swarmpy.gitops import git as git_module
from swarmpy.gitops.deployer import GitDeployer
from swarmpy.gitops.git import GitProgram
from swarmpy.gitops.versions import highest_first
from swarmpy.manifest.checkout import Checkout
from swarmpy.pb.control_pb2 import ListServicesResponse, ListStacksResponse
from swarmpy.pb.git_pb2 import GitSecrets, GitSource, GitSourceSpec
from swarmpy.pb.stack_variables_pb2 import ListStackVariablesResponse
from tests.gitops.servers import TOKEN, Repository, git_daemon, http_server, new_key, ssh_server

WEB = "services: {web: {image: web, %s}}\n"


class EmptySwarm:
    async def call(self, name, _request):
        responses = {
            "ListStacks": ListStacksResponse,
            "ListServices": ListServicesResponse,
            "ListStackVariables": ListStackVariablesResponse,
        }
        return responses[name]()


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


@pytest.fixture
def git(tmp_path):
    return GitProgram(tmp_path / "state")


def source_of(url, secrets=None, **spec):
    source = GitSource(name="shop", spec={"url": str(url), **spec}, secrets=secrets or {})
    validate(source.spec, source.secrets)
    return source


async def load(git, source):
    commit = await git.head(source, None)
    return await GitDeployer(git, asyncio.to_thread).load(source, commit, None, EmptySwarm())


@pytest.mark.parametrize("server", [git_daemon, http_server, ssh_server])
@pytest.mark.system
async def test_a_commit_is_read_also_after_a_forced_push(git, repository, server, tmp_path):
    with server(repository) as (url, secrets):
        repository.commit("First", {"compose.yaml": WEB % "labels: {c: $GIT_COMMIT}"})
        for subject in ("Second", "Rewritten \x1b[31m"):
            repository.git("commit", "-q", "--amend", "-m", subject)
            loaded = await load(git, source_of(url, secrets))
            commit = repository.git("rev-parse", "HEAD")
            assert loaded.loaded.spec.services[0].task.containers[0].labels["c"] == commit
    assert title(loaded.commit) == rf"commit {commit[:7]} (Rewritten \x1b[31m)"
    assert loaded.commit.author == "test"
    assert os.listdir(tmp_path / "state") == []  # noqa: PTH208


@pytest.mark.system
async def test_wrong_credentials_are_named_but_not_shown(git, repository, tmp_path):
    repository.commit("First", {})
    private, public = new_key(tmp_path / "other")
    with http_server(repository) as (http, _), ssh_server(repository) as (ssh, keys):
        for url, secrets, cause in (
            (http, {}, "requires a token"),
            (http, {"token": TOKEN + "x"}, "refuses the token"),
            (ssh, keys | {"ssh_key": private}, "refuses the deploy key"),
            (ssh, keys | {"host_keys": public}, "not the pinned one"),
        ):
            with pytest.raises(WrongState, match=cause) as raised:
                await git.head(source_of(url, secrets), None)
            assert TOKEN not in raised.value.message


async def test_the_highest_version_among_the_matching_tags_is_followed(git, repository):
    commits = {}
    for tag in ("v1.10.0", "v1.9.0", "v1.10.0-rc1", "v2.0.0", "old/v1.11"):
        commits[tag] = repository.commit(tag, {})
        repository.git("tag", "-a", "-m", tag, tag)
    head = await git.head(source_of(repository.path), None)
    assert (head.id, head.ref) == (commits["old/v1.11"], "refs/heads/main")
    head = await git.head(source_of(repository.path, tag="v1.*"), None)
    assert (head.id, head.ref) == (commits["v1.10.0"], "refs/tags/v1.10.0")
    source = source_of(repository.path, tag="v1.*")
    source.commits.add(id=head.id, ref=head.ref, deployed_at_ms=1)
    assert (await git.head(source, None)).holds == []
    repository.git("tag", "-d", "v1.10.0")
    [risk] = (await git.head(source, None)).holds
    assert (risk.code, risk.objects) == ("DeletedTag", ["v1.10.0"])
    with pytest.raises(WrongState, match=r"has no commit on branch mai$"):
        await git.head(source_of(repository.path, branch="mai"), None)


@pytest.mark.parametrize(
    "url",
    ["/srv/x", "file:///srv/x", "git://localhost:{}/x", "http://127.0.0.2:{}/x", "http://0:{}/x",
     "http://2130706433:{}/x", "https://[::ffff:127.0.0.1]:{}/x"],
)  # fmt: skip
async def test_a_member_cannot_make_a_manager_connect_to_itself(git, url):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with pytest.raises(PermissionDenied):
            await git.head(source_of(url.format(listener.getsockname()[1])), [])
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


@pytest.mark.parametrize(
    "url",
    ["ext::sh -c id", "-oProxyCommand=id:x", "ssh://-oX=y/x", "host:-x", "fd::3", "../x", "",
     "https://user:secret@host/x", "https://secret@host/x", "https://host/x?secret", "ftp://host/x"],
)  # fmt: skip
def test_other_urls_are_refused_without_being_quoted(url):
    with pytest.raises(InvalidInput, match="URL") as raised:
        validate(GitSourceSpec(url=url), GitSecrets())
    assert "secret" not in raised.value.message


async def test_limits_of_time_and_size(git, repository, monkeypatch):
    monkeypatch.setattr(git_module, "COMMIT_MAX_BYTES", 20_000)
    for content in ("0" * 30_000, os.urandom(30_000).hex()):  # as files, and as a download
        repository.commit("Large", {"file": content})
        with pytest.raises(InvalidInput, match="has more than"):
            await load(git, source_of(repository.path))
    monkeypatch.setattr(git_module, "POLL_TIMEOUT_S", 0.3)
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        pytest.raises(WrongState, match="no result within"),
    ):
        await git.head(source_of(f"git://127.0.0.1:{silent.getsockname()[1]}/x"), None)


READERS = (
    WEB % "env_file: '@'",
    WEB % "env_file: [{path: '@', required: false}]",
    WEB % "label_file: '@'",
    WEB % "extends: {file: '@', service: web}",
    WEB % "security_opt: ['seccomp=@']",
    WEB % "secrets: [s]" + "secrets: {s: {file: '@'}}",
    WEB % "configs: [c]" + "configs: {c: {file: '@'}}",
    WEB % "init: true" + "include: ['@']",
    WEB % "init: true" + "include: [{path: other.yaml, env_file: '@'}]",
)


async def test_a_commit_reads_nothing_outside_its_checkout(git, repository, tmp_path, monkeypatch):
    private = tmp_path / "private"
    private.write_text("A=private\n")
    monkeypatch.setenv("HOME", str(tmp_path))
    paths = (private, "../" * 20 + str(private), "./link", "./links/private", "./sub/x", "./large")
    files = {"link": private, "links": tmp_path, "large": "version https://git-lfs.github.com/"}
    texts = [text.replace("@", str(path)) for text in READERS for path in paths]
    texts += [WEB % f"volumes: ['{path}:/x:ro']" for path in (*paths[1:], "~/private")]
    texts += [WEB % "env_file: ~/private", WEB % "init: true" + "include: [with-env/a.yaml]"]
    files |= {f"{number}.yaml": text for number, text in enumerate(texts)}
    files |= {"other.yaml": "", "with-env/.env": private, "with-env/a.yaml": WEB % "user: $A"}
    repository.git("update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},sub")
    (repository.path / "sub").mkdir()
    repository.commit("Try", files)
    source = source_of(repository.path)
    commit = await git.head(source, None)
    async with git.checkout(source, commit, None) as checkout:

        class Fetched:
            def checkout(self, *_arguments):
                return nullcontext(checkout)

        deployer = GitDeployer(Fetched(), asyncio.to_thread)
        for number, text in enumerate(texts):
            source.spec.paths[:] = [f"{number}.yaml"]
            with pytest.raises(InvalidInput, match=r"outside the repo|submodule|LFS") as raised:
                await deployer.load(source, commit, None, EmptySwarm())
            assert str(checkout[0]) not in raised.value.message, text


def test_a_link_is_seen_although_its_own_path_is_too_long(tmp_path, monkeypatch):
    (root := tmp_path / "tree").mkdir()
    deep = "/".join(["d" * 250] * 16)
    monkeypatch.chdir(root)
    Path(deep).mkdir(parents=True)
    Path("deep").symlink_to(deep)
    Path("deep", "x" * 250).symlink_to(tmp_path)
    path = root / "deep" / ("x" * 250)
    assert path.samefile(tmp_path)
    assert Checkout(root, Path("/none")).refusal(path)


async def test_only_the_repository_supplies_files_and_variables(git, repository, monkeypatch):
    monkeypatch.setenv("A", "private")
    compose = WEB % "user: '${A:-none}', volumes: [/etc/passwd:/a:ro, ./link:/b:ro, ./conf:/c:ro]"
    files = {"app/link": Path("../shared"), "shared": "text", "app/conf/link": Path("/etc/passwd")}
    repository.commit("Add", {"app/compose.yaml": compose, ".gitattributes": "* filter=x", **files})
    loaded = (await load(git, source_of(repository.path, paths=["app"]))).loaded
    assert loaded.spec.services[0].task.containers[0].user == "none"
    assert [
        (one.path, [x.data for x in one.content.entries], bool(one.error), one.compose_file)
        for one in loaded.bind_sources
    ] == [
        ("/etc/passwd", [], False, ""),
        ("/var/lib/swarmpy-git/shop/app/link", [b"text"], False, ""),
        ("/var/lib/swarmpy-git/shop/app/conf", [], True, ""),
    ]


@pytest.mark.parametrize(
    ("pattern", "ascending"),
    [
        ("v*", "v1.0.1 ~v1.1.0-alpha ~v1.1.0-alpha.1 ~v1.1.0-alpha.beta ~v1.1.0rc1 v1.1.0 v1.10.0"),
        ("*", "~1.1.dev3 ~1.1a1 ~1.1b2 ~1.1.0.RC2 ~1.1.0rc10 1.1 1.1.post1 1.1.1"),
        ("v*", "~v1.0.0-0.3 ~v1.0.0-next.1 v1.0.0 v1.0.0+b-9 v1.0.0+b-10 ~v2-rc1 v2"),
        ("v*", "v1.0.0 v1.0.0.hotfix1 v1.0.1 v1.1.1 v1.1.1a v1.1.1b v1.1.2"),
        ("release-*", "release-2024-9-30 release-2024-10-01 release-2024-10-01-2"),
        ("v*-prod", "v1.9-prod ~v1.10-rc1-prod v1.10-prod"),
    ],
)
def test_tags_sort_as_versions(pattern, ascending):
    """A ~ marks a pre-release."""
    tags = ascending.replace("~", "").split()
    assert highest_first(tags, GitSourceSpec(tag=pattern)) == tags[::-1]
    releases = highest_first(tags, GitSourceSpec(tag=pattern, skip_pre_releases=True))
    assert releases[::-1] == [tag for tag in ascending.split() if tag[0] != "~"]


async def test_earlier_commits_are_on_the_branch_and_newer_than_the_deployed_one(git, repository):
    ids = [repository.commit(str(n), {"compose.yaml": WEB % f"user: u{n}"}) for n in range(4)]
    for number, commit in enumerate(ids):
        repository.git("tag", "-a", "-m", "Release", f"v{number}", commit)
    side = repository.git("commit-tree", "-p", ids[1], "-m", "Unreviewed", "HEAD^{tree}")
    repository.git("merge", "-q", "-m", "Merge", side)

    async def earlier(deployed, ref="", **spec):
        source = source_of(repository.path, **spec)
        source.commits.add(id=deployed, ref=ref, deployed_at_ms=1)
        source.commits.append(await git.head(source, None))
        return await git.earlier(source, None)

    assert [one.id for one in await earlier(ids[1])] == [ids[3], ids[2]]
    assert await earlier(side) == await earlier("1" * 40) == []
    assert await earlier(ids[1], "refs/tags/v9", tag="v*") == []
    [commit] = await earlier(ids[1], "refs/tags/v1", tag="v*")
    commit.is_earlier, commit.ref = True, "refs/heads/main"
    async with git.checkout(source_of(repository.path), commit, None) as (root, _):
        assert (commit.id, "u2" in (root / "compose.yaml").read_text()) == (ids[2], True)


@pytest.fixture
def _members_may_use_loopback(monkeypatch):
    async def loopback(*_arguments):
        return "127.0.0.1"

    monkeypatch.setattr(git_module, "_allowed_address", loopback)


@pytest.mark.system
@pytest.mark.usefixtures("_members_may_use_loopback")
@pytest.mark.parametrize("managers", [None, []])
async def test_a_redirect_is_followed_only_within_its_origin(git, repository, managers):
    expected, redirects = repository.commit("First", {"file": "text"}), {}
    with (
        http_server(repository, redirects=redirects) as (own, secrets),
        socket.create_server(("127.0.0.1", 0)) as other,
    ):
        url = own if managers is None else own.replace("127.0.0.1", "localhost")
        away = f"http://127.0.0.1:{other.getsockname()[1]}/shop"
        redirects |= {"shop1": "/shop2", "shop2": url, "shop3": away, "shop4": "/shop4"}
        commit = await git.head(source := source_of(url + "1", secrets), managers)
        async with git.checkout(source, commit, managers) as (root, _):
            assert (commit.id, (root / "file").read_text()) == (expected, "text")
        with pytest.raises(WrongState, match="301"):
            await git.head(source_of(url + "4", secrets), managers)
        with pytest.raises(WrongState, match="another origin") as raised:
            await git.head(source_of(url + "3", secrets), managers)
        assert raised.value.remedy.endswith(f"{away} --token-file FILE")
        other.setblocking(False)
        with pytest.raises(BlockingIOError):
            other.accept()


@pytest.mark.usefixtures("_members_may_use_loopback")
@pytest.mark.parametrize(
    ("scheme", "version", "managers", "error"),
    [("https", "2.34.1", [], "older than 2.37"), ("http", "2.30.2", [], "older than 2.31"),
     ("https", "2.37.0", [], "no commit"), ("https", "2.34.1", None, "no commit")],
)  # fmt: skip
async def test_a_member_needs_a_git_that_can_pin_the_address(
    git, tmp_path, monkeypatch, scheme, version, managers, error
):
    (tmp_path / "git").write_text(f'#!/bin/sh\n[ "$1" != version ] || echo git version {version}')
    (tmp_path / "git").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with pytest.raises(WrongState, match=error):
        await git.head(source_of(f"{scheme}://localhost/shop"), managers)


async def test_the_content_hash_covers_exactly_the_files_that_the_stack_uses(git, repository):
    async def hash_after(files):
        repository.commit("Edit", files)
        return (await load(git, source_of(repository.path))).commit.content_hash

    compose = WEB % "env_file: env, secrets: [s], volumes: [./a:/a:ro, ./b:/b, ./c:/c, ./data:/d]"
    used = dict.fromkeys(("env", "s", "a", "b/file"), "A=1")
    others = {"compose.yaml": compose + "secrets: {s: {file: s}}", "c/link": repository.path.parent}
    first = await hash_after(used | others)
    assert await hash_after({"README.md": "text"}) == first
    assert len({first, *[await hash_after({name: "A=2"}) for name in used]}) == 1 + len(used)
