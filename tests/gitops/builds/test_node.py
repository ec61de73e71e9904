"""A node's build process, with a script in place of the docker CLI."""

import os

import pytest

from tests.runtime.test_git_builds import Node

pytestmark = pytest.mark.long


@pytest.fixture
def node(tmp_path, monkeypatch):
    """Its Dockerfiles are shell scripts."""
    (tmp_path / "docker").write_text('#!/bin/sh\n[ "$1" != build ] || exec sh Dockerfile')
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/unused")
    return Node(tmp_path)


async def test_the_log_arrives_while_the_build_runs(node):
    node.is_low_on_memory = lambda: "working" in node.log
    async with node.build({"Dockerfile": "echo working; sleep 600"}) as result:
        assert ("memory" in result.error, result.log) == (True, "working\n")
