"""A portable Python, and the list with which the real uv downloads it from a file."""

import hashlib
import json
import platform
import re

import pytest

from swarmpy.daemon.install.layout import INSTALLER
from tests.e2e.paths import REPO_ROOT

TOOLS = (REPO_ROOT / ".tools").resolve()
[PINNED] = re.findall(r"^PINNED_PYTHON=(.*)", INSTALLER.read_text(), re.MULTILINE)


def tool(name):
    if not (TOOLS / name).exists():
        pytest.skip(f".tools/{name} is missing: run scripts/install-test-tools long")
    return TOOLS / name


def download_list(*versions, sha256=""):
    """Return a file for UV_PYTHON_DOWNLOADS_JSON_URL that offers the archive as each version."""
    archive, machine = tool("python.tar.gz"), platform.machine()
    common = {
        "name": "cpython",
        "arch": {"family": machine, "variant": None},
        "os": "linux",
        "libc": "gnu",
        "prerelease": "",
        "url": archive.as_uri(),
        "sha256": sha256 or hashlib.sha256(archive.read_bytes()).hexdigest(),
    }
    downloads = {}
    for version in versions:
        major, minor, patch = map(int, version.split("."))
        numbers = {"major": major, "minor": minor, "patch": patch}
        downloads[f"cpython-{version}-linux-{machine}-gnu"] = common | numbers
    return json.dumps(downloads)
