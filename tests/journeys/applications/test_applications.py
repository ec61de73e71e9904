"""Runs each row of the applications' table on its own hosts."""

import shutil

import pytest

from tests.journeys.applications import images
from tests.journeys.applications.clients import BUSYBOX
from tests.journeys.applications.table import JOURNEYS
from tests.journeys.registry import Registry
from tests.journeys.test_journeys import check_journey, require_sandbox, row

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1500)]


@pytest.mark.parametrize("journey", [row(journey) for journey in JOURNEYS])
def test_application(journey, tmp_path, monkeypatch):
    require_sandbox()
    if not shutil.which("docker-registry"):
        pytest.skip("docker-registry is not installed: run scripts/test --ci as root")
    registry = Registry(tmp_path / "registry")
    if journey.application is BUSYBOX:
        images.add_busybox(registry)
        registry.add_variant("busybox:latest", "2")
    elif images.CACHE.exists():
        registry.include(Registry(images.CACHE))
    else:
        pytest.skip("the images are not built: run scripts/install-test-tools applications as root")
    check_journey(journey, registry, tmp_path, monkeypatch)
