"""The node configuration file: what it changes, what it refuses, and where its errors point."""

import json
import socket
from dataclasses import fields, replace
from typing import get_type_hints

import pytest

from swarmpy.cli.flags.node import NodeFlags
from swarmpy.daemon import config, config_keys
from swarmpy.daemon.config_reader import read_value
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.settings import Settings, load, save
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.yaml_tree import read_yaml
from swarmpy.raft.storage.disk import LocalDisk


@pytest.fixture
def settings(tmp_path):
    initial = Settings(
        tmp_path, "10.0.0.1", "127.0.0.1", http_port=8000, socket_path=tmp_path / "s.sock"
    )
    save(initial, LocalDisk())
    return initial


def start_with(settings, text):
    """Apply a file as the daemon does, and return what other commands load afterwards."""
    config.config_file(settings.state_dir).write_text(text)
    applied = config.apply(load(settings.state_dir, LocalDisk()), LocalDisk())
    assert load(settings.state_dir, LocalDisk()) == applied
    return applied


def test_the_file_overrides_the_initial_settings(settings):
    text = """
    metrics_port: 9323
    http_port: 443     # the two are swapped
    https_port: "8000"
    proxy_protocol_from: [10.0.0.0/8]
    generic_resources: {gpu: 2}
    hostname: 007
    kubernetes_port:
    """
    assert replace(start_with(settings, text), overridden={}) == replace(
        settings,
        metrics_port=9323,
        http_port=443,
        https_port=8000,
        proxy_protocol_from=["10.0.0.0/8"],
        generic_resources={"gpu": 2},
        hostname="007",
    )


def test_a_removed_key_goes_back_to_its_initial_value(settings):
    start_with(settings, "http_port: 28081\nmetrics_port: 9323")
    start_with(settings, "http_port: 28082\nmetrics_port: 9323")
    assert start_with(settings, "metrics_port: 9323").http_port == 8000
    assert start_with(settings, "# nothing\n") == settings


def test_a_removed_file_goes_back_to_the_initial_settings(settings):
    changed = start_with(settings, "http_port: 28081")
    config.config_file(settings.state_dir).unlink()
    assert config.apply(changed, LocalDisk()) == settings


def test_node_json_keeps_the_keys_of_the_first_release(settings):
    start_with(settings, "http_port: 28081")
    stored = json.loads((settings.state_dir / "node.json").read_text())
    assert (stored["http_port"], stored["overridden"]) == (28081, {"http_port": 8000})


def test_an_override_that_a_newer_version_recorded_is_dropped(settings):
    assert config.configured(replace(settings, overridden={"new_setting": 1})) == settings


def test_a_manager_finds_itself_at_its_new_api_port(settings):
    known = KnownManagers(LocalDisk(), settings.state_dir)
    known.replace(["10.0.0.1:2378", "10.0.0.2:2378"], {})
    start_with(settings, "api_port: 3000")
    assert known.api_addresses() == ["10.0.0.1:3000", "10.0.0.2:2378"]


def test_every_setting_accepts_its_own_value(settings):
    values = {name: getattr(settings, name) for name in config_keys.setting_names()}
    applied = start_with(settings, json.dumps(values, default=str))
    assert replace(applied, overridden={}) == settings
    assert {*config_keys.FIXED, *config_keys.INTERNAL} <= {field.name for field in fields(Settings)}
    assert get_type_hints(Settings).keys() - config_keys.INTERNAL == values.keys()


@pytest.mark.parametrize(
    ("key", "kind", "text", "value"),
    [
        ("age_s", float, "1h30m", 5400),
        ("age_s", float, "90", 90),
        ("size_bytes", int, "2m", 2 << 20),
        ("share", float, "0.5", 0.5),
        ("enabled", bool, "false", False),
        ("name", str | None, "x", "x"),
        ("names", list[str], "one", ["one"]),
    ],
)
def test_values_are_parsed_by_type_and_unit(key, kind, text, value):
    reader = Reader(read_yaml(f"{key}: {text}", "f"), "", Problems())
    assert read_value(reader, key, kind) == value


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (
            "metrics-port: 1",
            "1:1 top level: unknown key 'metrics-port', did you mean 'metrics_port'",
        ),
        ("overridden: {}", "1:1 top level: unknown key 'overridden'"),
        ("x-port: 1", "1:1 top level: unknown key 'x-port'"),
        ("\nmetrics_port: on", "2:15 metrics_port: found 'on', expected a whole number"),
        ("metrics_port: [1]", "1:15 metrics_port: found a list, expected a whole number"),
        ("metrics_port: 70000\nhostname: a", "1:15 metrics_port: invalid metrics_port 70000"),
        ("hostname: a\nmetrics_port: 2377", "2:15 metrics_port: cluster_port and metrics_port"),
        ("data_plane: ebpf", "1:13 data_plane: invalid data_plane 'ebpf': expected one of"),
        ("proxy_protocol_from: [x]", "1:22 proxy_protocol_from: invalid address range 'x'"),
        ("generic_resources: {gpu: x}", "1:26 generic_resources.gpu: found 'x'"),
        ("generic_resources: {gpu: }", "generic_resources.gpu: has no value"),
        ("generic_resources: gpu=2", "1:20 generic_resources: found 'gpu=2', expected a mapping"),
        ("advertise_address: 10.0.0.2", "in this file: use swarmpy start --advertise-addr"),
        ("runtime: process", "1:1 runtime: cannot be changed in this file"),
        ("metrics_port = 9323", "1:1 top level: found 'metrics_port = 9323', expected a mapping"),
        ("http_port: 1\nhttp_port: 2", "config.yaml:2:1"),
        ("http_port: [", "config.yaml:"),
    ],
)
def test_an_error_has_a_position_and_changes_nothing(settings, text, error):
    with pytest.raises(InvalidInput) as caught:
        start_with(settings, text)
    [line] = caught.value.message.splitlines()
    assert line.startswith(f"{settings.state_dir}/config.yaml:")
    assert error in line
    assert load(settings.state_dir, LocalDisk()) == settings


def test_all_errors_are_reported_at_once(settings):
    with pytest.raises(InvalidInput) as caught:
        start_with(settings, "api_port: 0\nportt: 1\nhostname: a\nipvs_scheduler: x\n")
    assert [line.split(":")[1] for line in caught.value.message.splitlines()] == ["1", "2", "4"]


def test_a_misnamed_file_is_not_ignored(settings):
    (settings.state_dir / "config.yml").write_text("metrics_port: 9323")
    with pytest.raises(InvalidInput, match=r"config\.yml is not read"):
        config.configured(settings)


def test_a_new_port_must_be_free_unless_the_node_has_it(settings):
    with socket.create_server(("127.0.0.1", 0)) as holder:
        port = holder.getsockname()[1]
        config.config_file(settings.state_dir).write_text(f"metrics_port: {port}\nhttp_port: 0")
        with pytest.raises(WrongState, match=f"cannot change metrics_port to {port}: it is in use"):
            config.check(settings)
        assert config.check(replace(settings, http_port=port)).metrics_port == port


def test_only_a_new_node_has_a_system_reserve_by_default(settings):
    stored = json.loads((path := settings.state_dir / "node.json").read_text())
    del stored["system_reserved_memory_bytes"]
    path.write_text(json.dumps(stored))
    assert load(settings.state_dir, LocalDisk()).system_reserved_memory_bytes == 0

    flags = NodeFlags(state_dir=settings.state_dir, advertise_addr="10.0.0.1", socket=path)
    save(flags.settings(), LocalDisk())
    text = "system_reserved_memory_bytes: 2g"
    assert start_with(settings, text).system_reserved_memory_bytes == 2 << 30
    assert start_with(settings, "{}").system_reserved_memory_bytes is None
    for invalid in ("512", "-1g", "10%"):
        with pytest.raises(InvalidInput, match=r"system.reserved.memory"):
            replace(flags, system_reserved_memory=invalid).settings()


@pytest.mark.parametrize(
    "content", [b"htp_port: 81", b"http_port: [", b"\xff\0", b"api_port: 2377"]
)
def test_a_daemon_keeps_the_last_valid_settings_if_the_file_has_errors(settings, content):
    valid = start_with(settings, "hostname: web")
    config.config_file(settings.state_dir).write_bytes(content)
    kept, [fault] = config.apply_or_keep(load(settings.state_dir, LocalDisk()), LocalDisk())
    assert (kept, fault.reason) == (valid, "InvalidConfiguration")
    assert "config.yaml" in fault.cause


@pytest.mark.parametrize(("text", "gib"), [("auto", 5), ("20g", 20), ("2.5%", 25), ("0", 0)])
def test_min_free_disk_is_a_size_or_a_percentage(settings, text, gib):
    threshold = start_with(settings, f"min_free_disk: {text}").disk_threshold()
    assert threshold.bytes_of(1000 << 30) == gib << 30


@pytest.mark.parametrize("text", ["10", "0.1", "-1g", "-1%", "90%", "nan%", "%", "", "much"])
def test_an_invalid_min_free_disk_is_refused(settings, text):
    flags = NodeFlags(state_dir=settings.state_dir, advertise_addr="10.0.0.1", min_free_disk=text)
    with pytest.raises(InvalidInput, match="invalid min_free_disk"):
        flags.settings()
