"""What `doctor` says about the engine's version."""

from pathlib import Path

import pytest

from swarmpy.daemon.diagnostics import doctor
from swarmpy.daemon.settings import Settings


@pytest.mark.parametrize(
    ("version", "warns"), [("20.10.24+dfsg1", True), ("23.0.0", False), ("dev", False)]
)
def test_an_engine_without_zstd_gets_a_warning(monkeypatch, version, warns):
    monkeypatch.setattr(doctor, "engine_version", lambda _host: f"docker {version}")
    found = doctor._engine(Settings(Path("/state"), "10.0.0.1"))
    assert found.ok
    assert version in found.what
    assert found.needs_attention == ("zstd" in found.what) == warns
