from pathlib import Path

import pytest

from swarmpy.daemon import systemd
from swarmpy.daemon.settings import Settings
from swarmpy.daemon.systemd import unit
from swarmpy.security import systemd_credential


def test_stopping_the_unit_leaves_containers_and_processes_running() -> None:
    text = unit(Settings(state_dir=Path("/var/lib/swarmpy"), advertise_address="10.0.0.1"))
    assert "KillMode=process" in text
    assert "swarmpy.daemon /var/lib/swarmpy" in text
    assert "RestartPreventExitStatus=2" in text


def test_the_unit_loads_the_credential_that_was_made_for_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = Settings(state_dir=tmp_path, advertise_address="10.0.0.1")
    monkeypatch.setattr(systemd_credential, "STORE", tmp_path / "swarmpy-key")
    assert "LoadCredential" not in unit(settings)
    systemd_credential.STORE.touch()
    assert f"LoadCredentialEncrypted=swarmpy-key:{tmp_path}/swarmpy-key\n" in unit(settings)


@pytest.fixture
def units(tmp_path, monkeypatch):
    monkeypatch.setattr(systemd, "UNIT", tmp_path / "swarmpy.service")
    return tmp_path


def write_unit(state_dir):
    path = systemd.unit_of(state_dir)
    path.write_text(unit(Settings(state_dir=state_dir, advertise_address="10.0.0.1")))
    return path


@pytest.mark.parametrize("name", ["node", 'my "node" 100% $HOME', "back\\slash", "nœud"])
def test_each_state_directory_keeps_its_own_unit(units, name):
    directories = [Path("/srv/a") / name, Path("/srv/b") / name, Path("/var/lib/swarmpy")]
    paths = [write_unit(directory) for directory in directories]
    assert paths[0] == units / "swarmpy.service"
    assert len(set(paths)) == 3
    assert [systemd.unit_of(directory) for directory in directories] == paths
    paths[0].unlink()
    assert [systemd.unit_of(directory) for directory in directories[1:]] == paths[1:]


def test_the_unit_of_the_first_release_is_recognized(units):
    systemd.UNIT.write_text("[Service]\nExecStart=/venv/bin/python -m swarmpy.daemon /srv/node\n")
    (units / "link").symlink_to("/srv/node")
    assert systemd.unit_of(Path("/srv/node")) == systemd.unit_of(units / "link") == systemd.UNIT
    assert systemd.unit_of(Path("/srv/node2")) != systemd.UNIT


def test_a_rewritten_unit_keeps_the_passphrase_file_but_not_the_python_path():
    settings = Settings(state_dir=Path("/srv/node"), advertise_address="10.0.0.1")
    given = {"SWARMPY_PASSPHRASE": "my 100% secret", "PYTHONPATH": "/old", "SWARMPY_TOKEN": "x"}
    first = systemd.unit_environment("", given)
    kept = {"SWARMPY_PASSPHRASE": str(Path.cwd() / "my 100% secret")}
    assert first == {**kept, "PYTHONPATH": "/old"}
    assert systemd.unit_environment(unit(settings, first), {}) == kept
    assert systemd.unit_environment(unit(settings, first), {"SWARMPY_PASSPHRASE": ""}) == {}
