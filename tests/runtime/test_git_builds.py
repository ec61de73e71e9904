"""A node builds with a real engine: with buildx, and with what the system's CLI has without it."""

import asyncio
import io
import json
import os
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from swarmpy.core.stack.builds import Builder, plan_builds
from swarmpy.core.stack.git_builds import build_request
from swarmpy.daemon.clock import SystemClock
from swarmpy.gitops.builds.node import NodeBuilder
from swarmpy.pb.builds_pb2 import BuildResult
from swarmpy.pb.git_pb2 import GitCommit
from swarmpy.rpc.transfer_stream import FramedStream, in_background, receive_file, send_file
from tests.e2e.kubernetes.real_clients import tool
from tests.gitops.builds.project import WEB, inputs_of
from tests.runtime.docker import test_build
from tests.runtime.docker.test_build import output_of
from tests.support.buildx import buildx_config
from tests.support.servers.docker_registry import docker_registry

pytestmark = [pytest.mark.engine, pytest.mark.long, pytest.mark.timeout(300)]

engine = test_build.engine
BASE = "FROM swarmpy/hello:1\n"
SLEEP = b"sleep\x00987\x00"


def is_sleeping():
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if path.read_bytes() == SLEEP:
                return True
        except OSError:  # it has exited
            continue
    return False


class Node:
    def __init__(self, directory):
        self.directory, self.is_low_on_memory = directory, lambda: False
        self.log = ""
        self.builder = NodeBuilder(
            directory / "builds",
            os.environ["DOCKER_HOST"],
            SystemClock(),
            lambda: (0 if self.is_low_on_memory() else 1 << 30, 1 << 30),
        )

    @asynccontextmanager
    async def build(self, files, commit=None, **limits):
        inputs = inputs_of(self.directory, files, commit=commit, TOKEN="s3cret")
        jobs = plan_builds(inputs.builds, inputs.spec, [], Builder(), inputs.dockerfiles)
        request = build_request("shop", jobs, [], [])
        for name, value in limits.items():
            setattr(request, name, value)
        leader, node = FramedStream("node"), FramedStream("leader")
        up, down = asyncio.Queue(), asyncio.Queue()
        async with (
            in_background(leader.run(up.get, down.put)),
            in_background(node.run(down.get, up.put)),
            in_background(self.builder.serve(node, "shop")),
        ):
            for file in (io.BytesIO(request.SerializeToString()), inputs.archive):
                await send_file(leader, file, asyncio.to_thread)
            self.log = ""
            result = BuildResult(is_partial=True)
            while result.is_partial:
                await receive_file(leader, answer := io.BytesIO(), asyncio.to_thread)
                result = BuildResult.FromString(answer.getvalue())
                self.log += result.log
            result.log = self.log
            yield result
        await self.builder.wait_for_cleanup()


@pytest.fixture(params=["buildx", "current CLI", "system CLI"])
def node(request, engine, tmp_path, monkeypatch):
    config = Path(buildx_config(tmp_path)) if request.param == "buildx" else tmp_path
    proxies = {"default": {"ftpProxy": "of-the-host"}}
    (config / "config.json").write_text(json.dumps({"proxies": proxies}))
    cli = Path("/usr/bin/docker" if "system" in request.param else tool("SWARMPY_TEST_DOCKER_CLI"))
    monkeypatch.setenv("PATH", f"{cli.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("DOCKER_CONFIG", str(config))
    monkeypatch.setenv("DOCKER_DEFAULT_PLATFORM", "linux/s390x")
    return Node(tmp_path)


async def test_a_build_inherits_nothing_uses_its_cache_and_leaves_nothing(node, engine):
    def images():
        return {(one["Id"], *(one["RepoTags"] or ())) for one in engine.images()}

    steps = "RUN env > /env && cat /proc/sys/kernel/random/uuid > /id\n"
    files = {"Dockerfile": f"{BASE}{steps}{BASE}COPY --from=0 /env /id /\nCOPY page /\n"}
    before, ids = images(), []
    for page, cache_max_bytes in (("one", 1 << 30), ("two", 1), ("six", 1)):
        async with node.build(files | {"page": page}, cache_max_bytes=cache_max_bytes) as result:
            assert not result.error, result.log
            lines = output_of(engine, result.offers[0].engine_tag, "cat", "/id", "/env", "/page")
        assert lines[-1] == page.encode()
        assert b"of-the-host" not in b"".join(lines)
        ids.append(lines[0])
    assert ids[0] == ids[1] != ids[2]
    assert images() == before


async def test_a_build_fails_with_its_log_or_is_stopped_at_a_limit(node):
    async with node.build({"Dockerfile": BASE + "RUN echo $((6 * 7))nd && false"}) as result:
        assert ("exit code" in result.error, "42nd" in result.log) == (True, True), result
    async with node.build({"Dockerfile": BASE + "RUN --network=host true"}) as result:
        assert ("exit code" in result.error, "network" in result.log) == (True, True), result
    files = {"Dockerfile": BASE + "RUN echo $((6 * 7))nd; sleep 987"}
    node.is_low_on_memory = lambda: is_sleeping() and "42nd" in node.log
    async with node.build(files) as result:
        assert "memory" in result.error
    async with asyncio.timeout(60):
        while is_sleeping():
            await asyncio.sleep(0.1)
    node.is_low_on_memory = lambda: False
    async with node.build(files, timeout_s=1) as result:
        assert "more than 1 s" in result.error


@pytest.mark.parametrize("node", ["buildx"], indirect=True)
async def test_a_build_uses_a_secret_a_context_and_another_image(node, engine):
    web = "{secrets: [a], additional_contexts: {more: base}}}, base: {build: base"
    files = {
        "compose.yaml": WEB % web + "\nsecrets: {a: {environment: TOKEN}}",
        "base/Dockerfile": BASE + "RUN echo base > /a",
        "base/b": "more\n",
        "Dockerfile": "FROM shop-base\nCOPY --from=more b /\n"
        "RUN --mount=type=secret,id=a cat /b /run/secrets/a >> /a",
    }
    async with node.build(files) as result:
        assert not result.error, result.log
        lines = output_of(engine, result.offers[1].engine_tag, "cat", "/a")
    assert lines == [b"base", b"more", b"s3cret"]


async def test_a_rebuild_and_later_builds_use_the_newest_base_image(node, engine, tmp_path):
    async def build(page, commit):
        step = "RUN cat /proc/sys/kernel/random/uuid > /id"
        files = {"Dockerfile": f"FROM {base}\n{step}\nCOPY page /", "page": page}
        async with node.build(files, commit) as result:
            assert not result.error, result.log
            return output_of(engine, result.offers[0].engine_tag, "cat", "/version", "/id")

    async def tag_base(version):
        async with node.build({"Dockerfile": f"{BASE}RUN echo {version} > /version"}) as result:
            engine.tag(result.offers[0].engine_tag, base)

    async def publish_base(version):
        await tag_base(version)
        assert "error" not in engine.push(base, "latest")

    with docker_registry(tmp_path) as (address, _):
        base = f"{address}/base"
        await publish_base("old")
        try:
            first = await build("one", GitCommit())
            await publish_base("new")
            await tag_base("old")  # as if another machine had pushed
            rebuilt = await build("one", GitCommit(is_rebuild=True, rebuilt_at_ms=1))
            again = await build("one", GitCommit(is_rebuild=True, rebuilt_at_ms=2))
            later = await build("two", GitCommit(rebuilt_at_ms=2))
        finally:
            engine.remove_image(base, force=True)
    assert (first[0], rebuilt[0], again[0], later[0]) == (b"old", b"new", b"new", b"new")
    # No layer is from before the last rebuild. Without BuildKit, the later build repeats the step.
    assert rebuilt not in (again, later)
