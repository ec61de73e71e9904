"""Runs the remedies that the CLI prints, with the real git program and real servers."""

import asyncio
import os
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from contextvars import Context

import pytest

from swarmpy.gitops.git import GitProgram
from tests.gitops.servers import TOKEN, Repository, http_server, new_key, ssh_server
from tests.gitops.team import FOLLOW, simulated
from tests.gitops.test_follow import WEB
from tests.gitops.test_settings import SET, file, settings
from tests.manifest.test_sops import ENCRYPTED

pytestmark = pytest.mark.long

NOW = f"{SET} --now"


@contextmanager
def real_git(team):
    """Yield a repository. git runs on another event loop, while virtual time does not advance."""
    git, runner = GitProgram(team.directory / "state"), asyncio.Runner()

    def run(coroutine):
        return thread.submit(runner.run, coroutine, context=Context()).result()

    async def head(*arguments):
        return run(git.head(*arguments))

    @asynccontextmanager
    async def checkout(*arguments):
        files = run((manager := git.checkout(*arguments)).__aenter__())
        try:
            yield files
        finally:
            run(manager.__aexit__(None, None, None))

    team.git.head, team.git.checkout = head, checkout
    repository = Repository(team.directory)
    repository.commit("Add web", {"compose.yaml": WEB % 1})
    with ThreadPoolExecutor(1) as thread:
        try:
            yield repository
        finally:
            thread.submit(runner.close).result()


async def remedied(team, command, value, exit_code=1):
    """Run a command that fails. Return its remedy as a command, with `value` filled in."""
    output = await team.run(command, exit_code)
    pattern = rf"(swarmpy {SET}|repeat the command with|pass|add) ((?:http\S+ )?--\S+) [A-Z]+"
    start, flag = re.findall(pattern, output)[-1]
    return f"{SET if SET in start else command} {flag} {value}"


async def repair(team, command, value, exit_code=1):
    assert "succeeded" in await team.run(await remedied(team, command, value, exit_code))


@simulated()
async def test_tokens_and_redirects(team):
    tokens, redirects = [TOKEN], {}
    with (
        real_git(team) as repository,
        http_server(repository, tokens=tokens, redirects=redirects) as (url, _),
        http_server(repository, tokens=["other"]) as (other, _),
    ):
        await repair(team, f"{SET} {url}", file(team, TOKEN))
        tokens[:] = ["renewed"]
        await repair(team, NOW, file(team, "renewed"))
        await repair(team, f"{SET} {other} --unset token", file(team, "other"))
        assert settings(team)[0].url == other
        await repair(team, f"{SET} {url}", file(team, "renewed"), 2)
        redirects["shop"] = other
        await repair(team, NOW, file(team, "other"))
        assert settings(team)[0].url == other


@simulated()
async def test_branches_and_tags(team):
    with real_git(team) as repository:
        await repair(team, f"{SET} {repository.path} --branch master", "main")
        repository.git("branch", "-m", "trunk")
        await repair(team, NOW, "trunk")
        repository.git("tag", "v1.0")
        await repair(team, f"{SET} --tag 1.* --every 30s", "v1.*")
        spec = settings(team)[0]
        assert (spec.branch, spec.tag, spec.interval_s) == ("", "v1.*", 30)


@pytest.mark.system
@simulated()
async def test_ssh_keys(team):
    directory = team.directory
    with real_git(team) as repository, ssh_server(repository) as (url, _):
        command = await remedied(team, f"{SET} {url}", directory / "deploy", 2)
        await repair(team, command, directory / "host.pub", 2)
        for name in ("deploy", "host"):  # sshd reads both for each connection
            (directory / name).unlink()
            new_key(directory / name)
        command = await remedied(team, NOW, directory / "host.pub")
        await repair(team, command, directory / "deploy")


@pytest.mark.system
@simulated()
async def test_a_sops_key(team):
    key = "AGE-SECRET-KEY-1"
    file(team, f'#!/bin/sh\n[ "$SOPS_AGE_KEY" = {key} ] && echo A=2', "sops").chmod(0o755)
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    team.push("Encrypt the tag", WEB % "$A", _env=ENCRYPTED["dotenv"])
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(team.directory), prepend=os.pathsep)
        command = await remedied(team, NOW, file(team, key + "WRONG", "wrong"), 2)
        await repair(team, command, file(team, key), 2)
    assert team.images() == ["web:2"]
