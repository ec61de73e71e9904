"""Selects the restic that a test runs: the system's, or the current one from scripts/test."""

import os
import shutil
from pathlib import Path

import pytest

from tests.e2e.kubernetes.real_clients import tool

VERSIONS = ["system", pytest.param("current", marks=pytest.mark.long)]


def use_restic(version, monkeypatch):
    if version == "current":
        monkeypatch.setenv("PATH", str(Path(tool("SWARMPY_TEST_RESTIC")).parent), os.pathsep)
    if not shutil.which("restic"):
        pytest.skip("restic is not installed")
