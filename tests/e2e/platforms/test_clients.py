"""A member deploys a project with the client for Windows, under Wine, and for arm64, under QEMU.

Both run this checkout with that platform's Python and wheels.
"""

import os
import subprocess

import pytest
import yaml

from tests.e2e.command_line import SWARMPY
from tests.e2e.paths import REPO_ROOT
from tests.e2e.remote.ssh_hosts import make_files_private, wait_for, write

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

TOOLS = (REPO_ROOT / ".tools").resolve()
CLIENT = """
import asyncio, site, sys
site.addsitedir({packages!r})
sys.path.insert(0, {checkout!r})
if sys.platform == "win32":  # under Wine, the default event loop fails with WinError 996
    asyncio.set_event_loop_policy(asyncio.WindowsSelectorEventLoopPolicy())
from swarmpy.cli.main import main
main()
"""
PROJECT = {
    "compose.yaml": """
services:
  app:
    image: swarmpy/hello:1
    command: /app/run
    stop_grace_period: 0s
    secrets: [token]
    volumes:
      - /opt/of-the-node:/node:ro
      - ./app/bin:/app:ro
      - $PROJECT/app.conf:/app.conf:ro
      - ./data:/data
secrets: {token: {file: app/token}}
""",
    "app/bin/run": "#!/bin/sh\ncat /node /app.conf /run/secrets/token | tee /data/out; sleep 999\n",
    "app/token": "secret\n",
    "app.conf": "→ settings,",
}
OUTPUT = "node,→ settings,secret\n"


def tool(name):
    if not (TOOLS / name).is_dir():
        pytest.skip(f"{name} is missing: run scripts/install-test-tools long")
    return TOOLS / name


def on_drive(path):
    return f"Z:{path}".replace("/", "\\")


def windows(home):
    """Return the command that runs Python, its packages, and how it spells a path."""
    wine, python = tool("wine"), tool("windows")
    # As Debian's package does when it is installed, mark MinGW's zlib as one of Wine's libraries.
    zlib = (wine / "usr/x86_64-w64-mingw32/lib/zlib1.dll").read_bytes()
    libraries = home / "usr/lib/x86_64-linux-gnu/wine/x86_64-windows"
    libraries.mkdir(parents=True)
    marked = zlib[:64] + b"Wine builtin DLL".ljust(32, b"\0") + zlib[96:]
    (libraries / "zlib1.dll").write_bytes(marked)
    overlay = f'mount -t overlay overlay -o lowerdir={home}/usr:{wine}/usr:/usr /usr && exec "$@"'
    command = [
        *("unshare", "--mount", "sh", "-c", overlay, "sh", "env"),
        *("WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree,mshtml="),
        f"WINEPATH={on_drive(python / 'Library/bin')}",
        *("wine64-stable", str(python / "python.exe")),
    ]
    return command, tool("x86_64-pc-windows-msvc"), on_drive


def arm64(home):
    system = tool("arm64") / "usr"
    (home / "lib").symlink_to(system / "lib")
    qemu = [f"{tool('qemu-user')}/usr/bin/qemu-aarch64", "-cpu", "cortex-a72", "-L", str(home)]
    python = tool("arm64-python")
    command = ["env", f"PYTHONHOME={python}", *qemu, str((python / "bin/python3").resolve())]
    return command, tool("aarch64-manylinux_2_34"), str


@pytest.fixture(scope="module")
def manager(make_hosts):
    [host] = make_hosts(1)
    make_files_private(host, [host])
    write(host, "/opt/of-the-node", "node,")
    host.exec("env", f"DOCKER_HOST={host.docker_host}", SWARMPY, "init", timeout_s=300)
    return host


@pytest.mark.parametrize("platform", [windows, arm64])
def test_a_member_deploys_a_project_with_bind_mounts(manager, platform, tmp_path):
    python, packages, spelled = platform(tmp_path)
    stack, project = platform.__name__, tmp_path / "my project"
    for name, text in PROJECT.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    (project / "app/bin/run").chmod(0o755)
    manager.exec("mount", "-t", "tmpfs", "tmpfs", str(tmp_path))  # the node has no copy
    program = CLIENT.format(packages=spelled(packages), checkout=spelled(REPO_ROOT))
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "PROJECT": spelled(project)}

    def swarmpy(*args):
        result = subprocess.run(
            ["nsenter", f"--net={manager.namespace_files[0]}", *python, "-c", program, *args],
            cwd=project,
            env=environment,
            input=b"",
            capture_output=True,
            timeout=400,
            check=False,
        )
        assert result.returncode == 0, (result.stdout + result.stderr).decode(errors="replace")
        return result.stdout.decode(errors="replace").replace("\r\n", "\n")

    def containers():
        return manager.docker("ps", "-q", "--filter", f"name={stack}_app").split()

    config = yaml.safe_load(swarmpy("stack", "config", "-c", "compose.yaml"))
    assert "/opt/of-the-node" in str(config)
    assert "\\" not in str(config["services"]["app"]["volumes"])

    role = ("--role=edit", f"--namespace={stack}", "--pod-security=privileged")
    invitation = manager.exec(SWARMPY, "user", "add", "alice", *role, "--quiet").strip()
    accepted = swarmpy("user", "accept", invitation)
    assert all(f"{client}: context" in accepted for client in ("swarmpy", "kubectl", "docker"))

    swarmpy("stack", "deploy", "-c", "compose.yaml", stack)
    [container] = containers()
    wait_for(lambda: manager.docker("exec", container, "cat", "/data/out") == OUTPUT)
    assert OUTPUT in swarmpy("stack", "logs", stack)

    project = project.rename(tmp_path / "another checkout")
    environment["PROJECT"] = spelled(project)
    swarmpy("stack", "deploy", "-c", "compose.yaml", stack)
    assert containers() == [container]
