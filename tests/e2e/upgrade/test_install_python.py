"""Two managers of 0.7 on Debian 12's Python get this version and its Python, while they serve."""

import json
import subprocess
import zipfile

import pytest

from swarmpy import __version__
from tests.e2e.cluster import until
from tests.e2e.host_updates.site import (
    ENGINE_API,
    WEB,
    copy_into,
    load_images,
    no_request_fails,
    serves,
)
from tests.e2e.paths import REPO_ROOT
from tests.e2e.remote.systemd_hosts import systemd_hosts
from tests.e2e.upgrade.installer import copy_checkout, edit, offline_pip
from tests.e2e.upgrade.portable_python import PINNED, download_list, tool
from tests.release.checkout import LATEST, RELEASES, environment_for, release_tree

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1800)]

WAIT_S = 120
NEXT_PIN = PINNED.rpartition(".")[0] + ".99"
QUICK = ("--no-compile", "--monitor=1s")
DOWNLOADS = {"UV_PYTHON_DOWNLOADS_JSON_URL": "/srv/downloads.json"}
TWO_COMMANDS = "./install.sh\nswarmpy upgrade"
"""The changelog's steps for a host of 0.7, in a checkout."""
PLAIN_DEBIAN = """
rm -f /usr/local/bin/python3* /usr/bin/python3.15
rm -rf /root/.config/pip /root/.pip    # they would override /etc/pip.conf
rm -f /usr/bin/cc    # compiling the ingress takes minutes
"""


def create_files(files):
    """Create the sources and wheels. Return pip's settings for the release, and for the hosts."""
    copy_checkout(files / "checkout")
    moved = copy_checkout(files / "moved") / "swarmpy/daemon/install/install.sh"
    edit(moved, f"PINNED_PYTHON={PINNED}", f"PINNED_PYTHON={NEXT_PIN}")
    (files / "old").mkdir()
    old = offline_pip(files / "old", release_tree(LATEST), tool("release-packages"))
    release = subprocess.check_output(["git", "-C", REPO_ROOT, "archive", RELEASES[LATEST]])
    subprocess.run(
        [
            "tar",
            "xC",
            files / "old",
        ],
        input=release,
        check=True,
    )
    links = f"{offline_pip(files)['PIP_FIND_LINKS']} {tool('uv-wheel')}"
    return old, f"[global]\nno-index = yes\nfind-links = {links}\n[install]\ncompile = no\n"


def start_release(site, files, image_file):
    old_pip, pip_conf = create_files(files)
    for box in site.boxes.values():
        copy_into(box, str(files), "tar", "cC", files, ".")
        box.write("/etc/pip.conf", pip_conf)
        box.run("sh", "-ec", PLAIN_DEBIAN)
        box.run(f"{files}/old/install.sh", "--no-apt", **old_pip)
        load_images(box, image_file)
    first, second = site.boxes.values()
    first.run("swarmpy", "init")
    token = first.run("swarmpy", "token", "create", "--role=manager", "-q").stdout.strip()
    second.run("swarmpy", "join", f"{site.address('h1')}:2377", "--token", token)
    stack = json.dumps({"services": {"web": WEB | {"deploy": {"mode": "global"}}}})
    first.run("swarmpy", "stack", "deploy", "-c", "-", "shop", stdin=stack)
    for name, box in site.boxes.items():
        until(lambda box=box, name=name: serves(box, site.address(name)), WAIT_S, "it serves")
    site.swarmpy("machine", "init", "root@h1")
    site.environment["SWARMPY_CONTEXT"] = "h1"
    site.swarmpy("machine", "add", "root@h2")


def containers(box):
    """Return the process ID of each container, by its ID."""

    def get(path):
        return json.loads(box.run(*ENGINE_API, f"docker/containers/{path}").stdout)

    return {one["Id"]: get(f"{one['Id']}/json")["State"]["Pid"] for one in get("json?all=1")}


def running(box):
    """Return the version directory and the Python of the daemon."""
    [pid] = box.pids(r"^[^ ]*/python[^ ]* -m swarmpy\.daemon ")
    program = box.run("cat", f"/proc/{pid}/cmdline").stdout.partition("\0")[0]
    return program.split("/")[4], box.run("readlink", f"/proc/{pid}/exe").stdout.strip()


def installed(box):
    return box.run("find", "/opt/swarmpy", "-maxdepth", "2", "-printf", r"%p %l\n").stdout


def doctor(box):
    findings = json.loads(box.run("swarmpy", "doctor", "--format=json", code=None).stdout)
    return next(finding["what"] for finding in findings if finding["name"] == "python")


def upgrade_by_hand_and_go_back(site, files):
    box = site.boxes["h2"]
    before, listing = running(box), installed(box)
    assert before == (LATEST, "/usr/bin/python3.11")
    refused = box.run("swarmpy", "upgrade", f"{files}/checkout", code=1).stderr
    assert "requires a different Python" in refused

    box.write("/srv/downloads.json", download_list(PINNED, sha256="0" * 64))
    failed = box.run(f"{files}/checkout/install.sh", code=1, **DOWNLOADS).stderr
    assert "Hash mismatch" in failed
    assert "--python-archive" in failed.splitlines()[-1]
    assert (running(box), installed(box)) == (before, listing)

    box.write("/srv/downloads.json", download_list(PINNED, NEXT_PIN))
    for command in TWO_COMMANDS.splitlines():
        box.run("env", "-C", f"{files}/checkout", *command.split(), **DOWNLOADS)
    version, python = running(box)
    assert version == __version__
    assert python.startswith(f"/opt/swarmpy/uv-python/cpython-{PINNED}-")
    assert f"({python}); an upgrade of SwarmPy updates it" in doctor(box)
    old_client = {**environment_for(files / "old"), "SWARMPY_HOST": "ssh://root@h2"}
    assert site.swarmpy("version", **old_client).startswith(LATEST)
    assert "shop_web" in site.swarmpy("service", "ls", **old_client)

    box.run("swarmpy", "upgrade", *QUICK, LATEST)
    assert running(box) == before


def upgrade_from_the_client(site, files):
    archive = ("--python-archive", str(tool("python.tar.gz")))
    site.swarmpy("machine", "upgrade", "h1", *QUICK, *archive, f"--wheelhouse={files}/wheels")
    output = site.swarmpy("machine", "upgrade", "--all", "--no-backup", *QUICK)
    assert "downloading Python" not in output
    first, second = site.boxes.values()
    assert running(first)[0] == __version__
    assert "a newer --python-archive" in doctor(first)
    assert f"/cpython-{PINNED}-" in running(second)[1]


def upgrade_to_another_pin(box, files):
    _, previous = running(box)
    box.run("swarmpy", "upgrade", *QUICK, f"{files}/moved", **DOWNLOADS)
    assert f"/cpython-{NEXT_PIN}-" in running(box)[1]
    box.run(previous, "-V")  # the way back needs it


def test_a_swarm_gets_a_new_python_without_a_restarted_container(tmp_path, image_file):
    if subprocess.check_output(["/usr/bin/python3", "-V"]).split()[1][:5] != b"3.11.":
        pytest.skip("needs Debian 12's Python")
    files = tmp_path / "files"
    with systemd_hosts(2, tmp_path / "hosts") as site:
        start_release(site, files, image_file)
        before = [containers(box) for box in site.boxes.values()]
        assert all(before)
        addresses = map(site.address, site.boxes)
        targets = [f"shop.example@{address}:{port}" for address in addresses for port in (80, 8080)]
        with no_request_fails(site, *targets):
            upgrade_by_hand_and_go_back(site, files)
            upgrade_from_the_client(site, files)
            upgrade_to_another_pin(site.boxes["h2"], files)
        assert [containers(box) for box in site.boxes.values()] == before


@pytest.mark.parametrize("architecture", ["x86_64", "aarch64"])
def test_the_pinned_uv_knows_the_pinned_python(tmp_path, architecture):
    [wheel] = tool("uv-wheel").glob("uv-*.whl")
    with zipfile.ZipFile(wheel) as files:
        [name] = [name for name in files.namelist() if name.endswith("/scripts/uv")]
        (tmp_path / "uv").write_bytes(files.read(name))
    (tmp_path / "uv").chmod(0o755)
    options = ["--offline", "--no-cache", "--only-downloads", "--all-arches"]
    listed = subprocess.check_output([tmp_path / "uv", "python", "list", *options, PINNED], env={})
    assert f"cpython-{PINNED}-linux-{architecture}-gnu " in listed.decode()
