import pytest

from tests.support.fakes.runtime.runtime import FakeRuntime


@pytest.fixture(autouse=True)
def _engines(monkeypatch):
    monkeypatch.setattr(FakeRuntime, "engine", "docker fake")
