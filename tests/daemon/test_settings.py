import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from swarmpy.core.cluster.capabilities import CAPABILITIES, Capability
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.settings import Settings, is_member, load, record_capabilities, save
from swarmpy.errors import InvalidInput, StorageCorrupt, WrongState
from swarmpy.raft.storage.disk import LocalDisk

GOLDEN = Path(__file__).parent / "golden"
RELEASED = Settings(
    state_dir=Path("/var/lib/swarmpy"),
    advertise_address="203.0.113.7",
    cluster_port=7000,
    runtime="docker",
    data_plane="nftables",
    http_port=8000,
    proxy_protocol_from=["10.1.0.0/16"],
    hostname="one",
    generic_resources={"gpu": 2},
)
"""The settings that the first release saved as node-first-release.json."""
FORMAT_2 = replace(
    RELEASED,
    metrics_tls_port=9324,
    local_addresses=[],
    address_change_pending=True,
    overridden={"http_port": 80, "metrics_tls_port": 0},
    private_address="10.0.0.7",
)
CURRENT = replace(FORMAT_2, transfer_port=7951)


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    return Settings(
        state_dir=tmp_path, advertise_address="10.0.0.1", socket_path=tmp_path / "s.sock"
    )


def test_settings_come_back_as_they_were_saved(settings: Settings) -> None:
    disk = LocalDisk()
    changed = replace(settings, runtime="process", hostname="one", cluster_port=7000)
    changed = replace(changed, generic_resources={"gpu": 2})
    assert not is_member(settings.state_dir)
    save(changed, disk)
    assert load(settings.state_dir, disk) == changed
    assert is_member(settings.state_dir)


def test_unknown_settings_from_a_newer_version_are_ignored(settings: Settings) -> None:
    disk = LocalDisk()
    save(settings, disk)
    path = settings.state_dir / "node.json"
    path.write_text(path.read_text().replace("{", '{"from_the_future": 1,', 1))
    assert load(settings.state_dir, disk) == settings


@pytest.mark.parametrize("text", ["", "{", "[]", "{}", '{"state_dir": 1}'])
def test_a_damaged_file_is_reported(settings: Settings, text: str) -> None:
    (settings.state_dir / "node.json").write_text(text)
    with pytest.raises(StorageCorrupt, match=r"node\.json"):
        load(settings.state_dir, LocalDisk())


def test_loading_from_an_empty_directory_fails(tmp_path: Path) -> None:
    with pytest.raises(WrongState, match="no node found in"):
        load(tmp_path, LocalDisk())


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"advertise_address": "0.0.0.0"}, "cannot reach"),
        ({"advertise_address": "host.example"}, "expected an IP address"),
        ({"listen_address": ""}, "expected an IP address"),
        ({"cluster_port": 0}, "from 1 to 65535"),
        ({"api_port": 2377}, "are both 2377"),
        ({"socket_path": Path("/" + 107 * "x")}, "at most 107 bytes"),
        ({"cluster_domain": "two..dots"}, "expected labels"),
        ({"cluster_domain": "a" * 64}, "expected labels"),
        ({"runtime": "lxc"}, "expected one of auto, docker, process"),
    ],
)
def test_an_invalid_setting_is_reported(
    settings: Settings, change: dict[str, str | int | Path], message: str
) -> None:
    with pytest.raises(InvalidInput, match=message):
        replace(settings, **change).checked()  # type: ignore[arg-type]


def test_managers_are_remembered_and_members_kept(tmp_path: Path) -> None:
    known = KnownManagers(LocalDisk(), tmp_path)
    assert known.api_addresses() == []
    known.replace(["a:1"], {"n1": "a:2"})
    known.update_addresses(["b:1", "a:1"])
    known.update_addresses([])
    again = KnownManagers(LocalDisk(), tmp_path)
    assert again.api_addresses() == ["b:1", "a:1"]
    assert again.members() == {"n1": "a:2"}


@pytest.mark.parametrize("resources", [{"gpu": 0}, {"a b": 1}, {"gpu": 1_000_001}, {"": 1}])
def test_generic_resources_are_names_and_counts(
    settings: Settings, resources: dict[str, int]
) -> None:
    with pytest.raises(InvalidInput, match="expected a name and a count from 1 to 1000000"):
        replace(settings, generic_resources=resources).checked()


def test_ipv6_addresses_are_bracketed(settings: Settings) -> None:
    ipv6 = replace(settings, advertise_address="fd00::1")
    assert (ipv6.raft_address, ipv6.api_address) == ("[fd00::1]:2377", "[fd00::1]:2378")


def test_state_that_a_newer_version_has_converted_is_refused(settings: Settings) -> None:
    save(settings, LocalDisk())
    path = settings.state_dir / "node.json"
    path.write_text(path.read_text().replace("{", '{"state_format": 99,', 1))
    with pytest.raises(WrongState, match="to format 99"):
        load(settings.state_dir, LocalDisk())


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("node-first-release.json", RELEASED),
        ("node-format-2.json", FORMAT_2),
        ("node-format-2-transfer-port.json", CURRENT),
    ],
)
def test_golden_files_open(tmp_path: Path, name: str, expected: Settings) -> None:
    shutil.copy(GOLDEN / name, tmp_path / "node.json")
    assert load(tmp_path, LocalDisk()) == expected


def test_every_key_of_the_current_format_is_still_written(tmp_path: Path) -> None:
    save(replace(CURRENT, state_dir=tmp_path), LocalDisk())
    written = json.loads((tmp_path / "node.json").read_bytes())
    golden = json.loads((GOLDEN / "node-format-2-transfer-port.json").read_bytes())
    golden["state_dir"] = str(tmp_path)
    assert {key: written[key] for key in golden} == golden


def test_format_3_names_the_capabilities_that_a_version_needs(tmp_path, monkeypatch):
    path, disk = tmp_path / "node.json", LocalDisk()
    shutil.copy(GOLDEN / "node-format-2-transfer-port.json", path)
    record_capabilities(tmp_path, disk, ["example"])
    assert path.read_text() == (GOLDEN / "node-format-3.json").read_text()
    settings = replace(CURRENT, state_dir=tmp_path)
    save(settings, disk)  # this keeps the record
    with pytest.raises(WrongState, match="this version of SwarmPy lacks: example"):
        load(tmp_path, disk)
    monkeypatch.setitem(CAPABILITIES, "example", Capability("example", "be an example"))
    assert load(tmp_path, disk) == settings
