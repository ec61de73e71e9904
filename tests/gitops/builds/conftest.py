import pytest

from swarmpy.testing.fake_runtime import FakeRuntime


@pytest.fixture(autouse=True)
def _engines(monkeypatch):
    monkeypatch.setattr(FakeRuntime, "engine", "docker fake")
