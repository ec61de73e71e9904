"""Gives the docker CLI the buildx plugin, whose path is SWARMPY_TEST_BUILDX."""

import os
from pathlib import Path

import pytest


def buildx_config(directory: Path) -> str:
    """Return a value for DOCKER_CONFIG, or skip the test."""
    program = os.environ.get("SWARMPY_TEST_BUILDX") or pytest.skip(
        "SWARMPY_TEST_BUILDX is not set: run scripts/test --ci as root"
    )
    plugins = directory / "docker-config" / "cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-buildx").symlink_to(program)
    return str(plugins.parent)
