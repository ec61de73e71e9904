"""Rejected input in the Compose reference: each refusal has a line, a cause and a remedy."""

import re

import pytest

from swarmpy.core.container.templates.template import render
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack


def load(tmp_path, text):
    """Load a file whose line 5 is `text`: keys of a service or, after "/", top-level keys."""
    own, _, top = text.partition("\n/") if text[0] != "/" else ("", "", text[1:])
    lines = ["services:", "  db: {image: i}", "  web:", "    image: i"]
    lines += [f"    {own}" if own else top, top if own else ""]
    (tmp_path / "compose.yaml").write_text("\n".join(lines))
    (tmp_path / "directory").mkdir()
    (tmp_path / "latin.env").write_bytes(b"A=\xe9\n")
    (tmp_path / "nameless.env").write_text("=1\n")
    (tmp_path / "quote.env").write_text('A="1"!\n')
    return load_stack([tmp_path / "compose.yaml"], name="shop", environment={})


USED = "\njobs: {j: {image: i, triggers: {manual: true}, secrets: [s]}}"
REFUSALS = [
    ("models: [m]", "'models' is not supported", "run the model as a service"),
    ("/models: {m: {model: x}}", "'models' is not supported", "run the models as services"),
    ("provider: {type: x}", "'provider' is not supported", "declare it as external"),
    ("/jobs: {j: {image: i, triggers: {manual: true}, x-cron: '@daily'}}",
     "a schedule outside triggers", "triggers.schedule"),
    ("pre_start: [{command: a, x-swarmpy: {dta: {}}}]", "'dta'", "data"),
    ("x-swarmpy: {containers: {c: {image: i, x-swarmpy: {probes: {}}}}}", "'probes'", "unknown"),
    ("umask: '01022'", "found '01022'", "an octal mask"),
    ("umask: u=rwx", "found 'u=rwx'", "an octal mask"),
    ("volumes: [{type: cluster, target: /a}]", "'cluster' is not supported", "use a volume"),
    ("volumes: [{type: image, target: /a}]", "'image' is not supported", "copy its files"),
    ("/networks: {n: {driver: macvlan}}", "'macvlan' is not supported", "use network_mode: host"),
    ("/networks: {n: {driver: weave}}", "found 'weave'", "expected one of bridge, overlay"),
    ("/secrets: {s: {driver: vault, content: x}}", "'driver' is not supported", "use file"),
    ("deploy: {resources: {reservations: {generic_resources: [{named_resource_spec: {}}]}}}",
     "'named_resource_spec' is not supported", "use discrete_resource_spec"),
    ("post_start: [{command: a}, {command: b, user: root}]",
     "differs from the first", "the same values"),
    ("credential_spec: {file: a}", "'credential_spec' is not supported", "remove it"),
    ("volumes: [{type: npipe, target: /a}]", "'npipe' is not supported", "use a bind mount"),
    (r"volumes: ['C:\data:/data']", "nodes run Linux", "use a Linux path"),
    (r"volumes: ['./a:C:\data']", "nodes run Linux", "use a Linux path"),
    ("pid: 'service:dbs'", "service 'dbs' is not in this file", "did you mean 'db'"),
    ("ipc: 'service:web'", "circular reference: web -> web", "remove one"),
    ("ipc: 'service:db'\n    network_mode: host", "another network_mode", "give both the same"),
    ("network_mode: hots", "found 'hots'", "did you mean 'host'"),
    ("/secrets: {s: {file: gone}}" + USED, "No such file", "create it"),
    ("/secrets: {s: {file: directory}}" + USED, "Is a directory", "bind mount"),
    ("/secrets: {s: {environment: X}}" + USED, "X is not set", "set it in .env"),
    ("security_opt: ['seccomp=gone']", "No such file", "create it"),
    ("volumes: [data]", "target 'data'", "expected an absolute path"),
    ("working_dir: app", "is 'app'", "start it with /"),
    ("volumes: [{source: v, target: /a, volume: {subpath: ../b}}]\n/volumes: {v: {}}",
     "is '../b'", "expected a relative path without '..'"),
    ("hostname: a b", "is 'a b'", "expected a valid hostname"),
    ("stop_signal: SIGNOPE", "is 'SIGNOPE'", "use a name such as SIGTERM"),
    ("dns: [here]", "has 'here'", "expected an IP address"),
    ("ports: ['70000:80']", "70000", "expected"),
    ("deploy: {placement: {constraints: [manager]}}", "'manager'", "expected"),
    ("mem_limit: -2m", "found '-2m'", "expected a size such as 512m"),
    ("stop_grace_period: -1s", "found '-1s'", "expected a duration such as 1m30s"),
    ("mem_reservation: 2g\n    mem_limit: 1g", "limit", "lower"),
    ("ports: ['80:80', '80:81']", "80", "remove"),
    ("networks: {n: {ipv4_address: 10.9.0.2}}"
     "\n/networks: {n: {ipam: {config: [{subnet: 10.1.0.0/24}]}}}",
     "outside the subnet", "expected an address in 10.1.0.0/24"),
    ("environment: {A: '{{.Task.Slto}}'}", "unknown field .Task.Slto", "for literal braces"),
    ("hostname: '{{ name }}'", "function name is not available", "for literal braces"),
    ("volumes: ['/{{ dir }}:/a']", "function dir is not available", "for literal braces"),
    ("env_file: latin.env", "is not UTF-8", "save its file as UTF-8"),
    ("user: !!python a", "is not supported", "remove it"),
    ("env_file: nameless.env", "nameless.env:1:1", "expected NAME=value"),
    ("env_file: quote.env", "after the closing quote", "quote the whole value"),
    ("x-swarmpy: {updat: {}}", "unknown key 'updat'", "did you mean 'update'"),
    ("x-cron: daily", "is 'daily'", "give the minute, hour"),
]  # fmt: skip


@pytest.mark.parametrize(("text", "cause", "remedy"), REFUSALS, ids=[row[0] for row in REFUSALS])
def test_a_refusal_names_the_line_the_cause_and_a_remedy(tmp_path, text, cause, remedy):
    with pytest.raises(InvalidManifest) as raised:
        load(tmp_path, text)
    lines = [line for line in raised.value.message.splitlines() if cause in line]
    assert lines, raised.value.message
    assert re.search(r"compose\.yaml:5:\d+", lines[0]), lines[0]
    assert remedy in lines[0]


def web(tmp_path, text):
    return load(tmp_path, text).spec.services[-1].task


@pytest.mark.parametrize(
    "value",
    [
        "{{.Name}}",
        "{{range .}}{{.Message}}{{end}}",
        "{{ a | b }}",
        '{"a":{{{1}}}}',
        "{{",
        "{{x.Task}}",
    ],
)
def test_braces_that_are_no_template_of_the_swarm_reach_the_container(tmp_path, value):
    stored = web(tmp_path, f"environment: {{A: '{value}'}}").containers[0].environment["A"]
    assert render(stored, {}, {}) == value


def test_a_template_of_the_swarm_is_kept(tmp_path):
    task = web(tmp_path, "environment: {A: '{{.Task.Slot}}'}")
    assert task.containers[0].environment["A"] == "{{.Task.Slot}}"


def test_the_api_socket_is_a_bind_mount(tmp_path):
    (mount,) = web(tmp_path, "use_api_socket: true").containers[0].mounts
    assert (mount.source, mount.target) == ("/var/run/docker.sock",) * 2


@pytest.mark.parametrize(
    "device",
    ["a.com/gpu=0:1", "a.com/gpu=0:1:rwm", "{source: 'a.com/gpu=0:1', target: 'a.com/gpu=0:1'}"],
)
def test_a_cdi_name_is_a_device_request(tmp_path, device):
    container = web(tmp_path, f"devices: [/dev/fuse, {device}]").containers[0]
    assert container.devices == ["/dev/fuse"]
    assert [(one.driver, one.device_ids) for one in container.device_requests] == [
        ("cdi", ["a.com/gpu=0:1"])
    ]


def test_a_build_gets_its_ulimits_and_privileges(tmp_path):
    keys = "ulimits: {nproc: 5, nofile: {soft: 1, hard: 2}}, privileged: true"
    (build,) = load(tmp_path, f"build: {{{keys}}}").builds
    assert build.options == {"allow": ("security.insecure",), "ulimit": ("nproc=5:5", "nofile=1:2")}


def test_an_owner_name_causes_a_warning_and_dots_in_a_target_are_resolved(tmp_path):
    reference = "{source: c, target: /a/../b, uid: app, gid: root}"
    loaded = load(tmp_path, f"configs: [{reference}]\n/configs: {{c: {{content: x}}}}")
    (config,) = loaded.spec.services[-1].task.containers[0].configs
    assert (config.target, config.uid, config.gid) == ("/b", 0, 0)
    (warning,) = set(loaded.warnings) - loaded.harmless
    assert "write the numeric ID of app" in warning


@pytest.mark.parametrize(("mode", "network"), [("back", "shop_back"), ("proxy", "proxy")])
def test_network_mode_can_name_a_network(tmp_path, mode, network):
    task = web(tmp_path, f"network_mode: {mode}\n/networks: {{back: {{}}}}")
    assert [item.network for item in task.networks] == [network]
