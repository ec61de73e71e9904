"""How install.sh obtains Python and system packages.

The package managers, Python and uv are stand-ins, except in the tests of apt's locks, which run
the real apt-get on private directories.
"""

import fcntl
import re
import shutil
import subprocess
import tarfile

import pytest

from swarmpy.daemon.install.layout import INSTALLER

TOOLS = ("cat", "chmod", "cp", "env", "grep", "mkdir", "realpath", "sed", "sleep", "tail", "tr")
FILE_TOOLS = ("cut", "flock", "gzip", "mv", "rm", "rmdir", "sha256sum", "sync", "tar")
PYTHON = """
case $* in
-V) echo Python 3.{minor}.0 ;;
*'< (3, 15)'*) [ {minor} -ge 15 ] ;;
*realpath*) realpath "$0" ;;
*releaselevel*) [ {level} = final ] ;;
*python%d*) echo python3.{minor} ;;
*'-m venv'*) mkdir -p "$4/bin" && cp "$0" "$4/bin/python" ;;
*'-m pip'*' uv=='*) cp "$ROOT/index/uv" "${{0%/*}}/uv" ;;
esac
"""
PACKAGE_MANAGER = """
for name; do :; done
case " $* " in
*' list '*) [ -e "$ROOT/packages/$name" ]; exit ;;
*' update '*) exit ;;
esac
echo "${0##*/} $*" >>"$ROOT/log"
case $1 in
install) cp "$ROOT/packages/$name" "$ROOT/bin/$name" ;;
config-manager) cp "$ROOT/index/docker-ce" "$ROOT/packages" ;;
esac
"""
APT_CACHE = """
if [ -e "$ROOT/packages/$2" ]; then name=$2 version=$(cat "$ROOT/packages/$2.version")
else name=lib$2-other version=9.0-1; fi
printf '%s:\\n  Installed: (none)\\n  Candidate: %s\\n' "$name" "$version"
"""
UV = """
echo "uv $*" >>"$ROOT/log"
directory=$UV_PYTHON_INSTALL_DIR/cpython-$3-linux-x86_64-gnu/bin
mkdir -p "$directory" && cp "$ROOT/index/python3" "$directory"
"""
[PINNED] = re.findall(r"^PINNED_PYTHON=(.*)", INSTALLER.read_text(), re.MULTILINE)
MANAGED = f"opt/uv-python/cpython-{PINNED}-linux-x86_64-gnu/bin/python3"
STEPS = """
staging='' incomplete=''; mkdir "$work"; trap clean_up EXIT
detect_system; check_snap_docker; obtain_python; install_system_packages
echo "${python#$ROOT/}"
"""
MINIMAL_APT = "apt-get install -y --no-install-recommends"
MINIMAL_DNF = "dnf install -y --setopt=install_weak_deps=False"


def python(minor, level="final"):
    return PYTHON.format(minor=minor, level=level)


class System:
    """A directory with a host's programs, its distribution's packages and its downloads."""

    def __init__(self, root, distribution, manager, minor):
        self.root = root
        self.program("bin/id", "echo 0")
        self.program("bin/uname", "echo 5.14.0-570.el9.x86_64")
        self.program("bin/python3", python(minor))
        self.program("bin/systemctl", 'echo "systemctl $*" >>"$ROOT/log"')
        self.program(f"bin/{manager}", PACKAGE_MANAGER)
        self.program("bin/apt-cache", APT_CACHE)
        self.program("index/uv", UV)
        self.program("index/python3", python(15))
        self.program("index/docker-ce", "")
        self.offer("nftables")
        for tool in (*TOOLS, *FILE_TOOLS):
            (root / "bin" / tool).symlink_to(shutil.which(tool))
        (root / "os-release").write_text(f'VERSION_ID="1"\nID="{distribution}"\n')
        (root / "log").touch()

    def program(self, name, body):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh\n{body}\n")
        path.chmod(0o755)

    def offer(self, package, version="1.0-1", body=""):
        self.program(f"packages/{package}", body)
        (self.root / "packages" / f"{package}.version").write_text(version)

    def start(self, *arguments, steps=STEPS):
        """Run the installer's first steps, with this directory in place of the host's files."""
        functions, main, _ = INSTALLER.read_text().rpartition('main "$@"')
        assert main
        functions = functions.replace("/usr/bin/python3", f"{self.root}/bin/python3")
        functions = functions.replace("/etc/", f"{self.root}/")
        functions = functions.replace("/snap/", f"{self.root}/snap/")
        script = f'{functions}\nwork=$ROOT/work kind=wheel; parse_arguments "$@"; {steps}'
        return subprocess.Popen(
            ["/bin/sh", "-c", script, "sh", "--prefix", self.root / "opt", *arguments],
            env={"ROOT": str(self.root), "PATH": str(self.root / "bin")},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def install(self, *arguments, code=0, **options):
        """Return the chosen Python and the messages."""
        with self.start(*arguments, **options) as process:
            chosen, messages = process.communicate()
        assert process.returncode == code, messages
        return chosen.strip(), messages

    def make_current(self, python):
        link = self.root / "opt/current/bin/python"
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(self.root / python)

    def archive(self, body, name="python/bin/python3"):
        """Return the options that name an archive with one program."""
        self.program("packed", body)
        with tarfile.open(self.root / "python.tar.gz", "w:gz") as archive:
            archive.add(self.root / "packed", name)
        return "--python-archive", self.root / "python.tar.gz"

    def commands(self):
        return (self.root / "log").read_text().splitlines()


@pytest.fixture
def jammy(tmp_path):
    system = System(tmp_path, "ubuntu", "apt-get", 10)
    system.offer("restic", "0.12.1-2ubuntu0.3")
    system.offer("btrfs-progs")
    system.offer("docker.io")
    return system


def test_ubuntu_22_04_gets_python_from_uv_and_no_outdated_restic(jammy):
    chosen, messages = jammy.install("--with-docker")
    assert chosen == MANAGED
    assert jammy.commands() == [
        f"uv python install {PINNED}",
        f"{MINIMAL_APT} nftables",
        f"{MINIMAL_APT} btrfs-progs",
        "apt-get install -y docker.io",
    ]
    assert "restic 0.14 or newer is not installed" in messages
    assert jammy.install()[0] == MANAGED
    assert jammy.commands().count(f"uv python install {PINNED}") == 1


@pytest.mark.parametrize("name", ["python3", "python3.15"])
def test_a_python_of_the_host_is_preferred_to_one_from_uv(jammy, name):
    jammy.make_current(jammy.install()[0])
    jammy.program(f"bin/{name}", python(15))
    assert jammy.install()[0] == f"bin/{name}"


@pytest.mark.parametrize(
    ("current", "minor", "chosen"),
    [
        ("opt/uv-python/cpython-3.15.0-linux-x86_64-gnu/bin/python3", 15, MANAGED),
        ("bin/python3.11", 11, MANAGED),
        ("own/python3", 15, "own/python3"),
    ],
    ids=["an earlier pin", "too old", "chosen by the user"],
)
def test_the_current_python_is_kept_unless_it_is_outdated(jammy, current, minor, chosen):
    jammy.program(current, python(minor))
    jammy.make_current(current)
    assert jammy.install()[0] == chosen
    assert (jammy.root / current).exists()


def test_a_pre_release_is_used_only_on_request(jammy):
    jammy.program("bin/python3.15", python(15, "candidate"))
    assert jammy.install()[0] == MANAGED
    chosen, messages = jammy.install("--python", "python3.15")
    assert chosen == "bin/python3.15"
    assert "is a pre-release" in messages


def test_a_suitable_restic_is_installed(jammy):
    jammy.offer("restic", "0.14.0-1+b5")
    jammy.install()
    assert f"{MINIMAL_APT} restic" in jammy.commands()


@pytest.mark.parametrize(
    ("missing", "problem"), [("uv", "cannot install uv"), ("python3", "uv cannot download")]
)
def test_a_failed_download_leaves_nothing_and_names_the_remedy(jammy, missing, problem):
    (jammy.root / "index" / missing).unlink()
    *_, error, hint = jammy.install(code=1)[1].splitlines()
    assert problem in error
    assert "--python-archive" in hint
    assert not (jammy.root / "opt").exists()
    assert not [command for command in jammy.commands() if command.startswith("apt-get")]


def test_an_unpacked_archive_is_used_again_after_the_node_has_gone_back(jammy):
    unpacked, _ = jammy.install(*jammy.archive(python(15)))
    assert jammy.install()[0] == unpacked
    assert not [command for command in jammy.commands() if command.startswith("uv")]


def test_the_python_of_an_archive_is_used_until_another_archive_is_given(jammy):
    archive = jammy.archive(python(15))
    first, _ = jammy.install(*archive)
    assert first.startswith("opt/uv-python/archive-")
    jammy.make_current(first)
    assert jammy.install()[0] == jammy.install(*archive)[0] == first
    assert jammy.install(*jammy.archive(python(16)))[0] != first
    assert not [command for command in jammy.commands() if command.startswith("uv")]


@pytest.mark.parametrize(
    ("body", "name", "lost_bytes", "problem"),
    [
        (python(14), "python/bin/python3", 0, "it contains Python 3.14.0"),
        ("exit 126", "python/bin/python3", 0, "does not run on this host"),
        (python(15), "bin/python3", 0, "does not contain python/bin/python3"),
        (python(15), "python/bin/python3", 4, "cannot unpack"),
    ],
    ids=["too old", "another architecture", "another layout", "truncated"],
)
def test_an_unusable_archive_changes_nothing(jammy, body, name, lost_bytes, problem):
    option, path = jammy.archive(body, name)
    path.write_bytes(path.read_bytes()[: path.stat().st_size - lost_bytes])
    assert problem in jammy.install(option, path, code=2)[1]
    assert not (jammy.root / "opt").exists()
    assert jammy.commands() == []


@pytest.mark.parametrize("distribution", ["rhel", "rocky"])
def test_rhel_9_gets_python_from_uv_and_dockers_repository(tmp_path, distribution):
    system = System(tmp_path, distribution, "dnf", 9)
    system.offer("dnf-plugins-core")
    chosen, messages = system.install("--with-docker")
    assert chosen == MANAGED
    assert system.commands() == [
        f"uv python install {PINNED}",
        f"{MINIMAL_DNF} nftables",
        "dnf install -y dnf-plugins-core",
        "dnf config-manager --add-repo https://download.docker.com/linux/rhel/docker-ce.repo",
        "dnf install -y docker-ce",
        "systemctl enable --now docker",
    ]
    assert "EPEL" in messages
    assert "apt" not in messages


@pytest.mark.parametrize(
    ("distribution", "engine"),
    [("fedora", "moby-engine"), ("amzn", "docker"), ("rhel", "docker-ce")],
)
def test_dnf_installs_what_its_repositories_have(tmp_path, distribution, engine):
    system = System(tmp_path, distribution, "dnf", 15)
    for package in (engine, "restic", "btrfs-progs"):
        system.offer(package)
    assert system.install("--with-docker")[0] == "bin/python3"
    assert system.commands() == [
        *(f"{MINIMAL_DNF} {package}" for package in ("nftables", "restic", "btrfs-progs")),
        f"dnf install -y {engine}",
        "systemctl enable --now docker",
    ]


@pytest.mark.parametrize(
    ("manager", "hint"),
    [
        ("apt-get", "apt-get install docker.io"),
        ("dnf", "dnf install moby-engine"),
        ("pacman", "https://docs.docker.com/engine/install/"),
    ],
)
def test_no_apt_installs_nothing_and_the_hint_fits_the_system(tmp_path, manager, hint):
    system = System(tmp_path, "fedora", manager, 15)
    assert system.install("--no-apt", "--with-docker", code=1)[1].rstrip().endswith(hint)
    assert system.commands() == []


@pytest.fixture
def apt_lock(jammy):
    """Hold the lock of the package lists of a real apt-get that has no sources."""
    if not (program := shutil.which("apt-get")):
        pytest.skip("apt-get is not installed")
    root = jammy.root / "apt"
    for directory in ("etc/apt/apt.conf.d", "var/lib/apt/lists/partial", "var/cache/apt"):
        (root / directory).mkdir(parents=True)
    for name in ("etc/apt/sources.list", "status"):
        (root / name).touch()
    (root / "config").write_text(f'Dir "{root}"; Dir::State::status "{root}/status";\n')
    jammy.program("bin/apt-get", f'PATH=/usr/bin:/bin APT_CONFIG={root}/config exec {program} "$@"')
    with (root / "var/lib/apt/lists/lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        yield lock


@pytest.mark.slow
def test_the_installer_waits_for_apts_lock(jammy, apt_lock):
    with jammy.start(steps='mkdir "$work"; update_apt') as process:
        first = process.stderr.readline()
        apt_lock.close()
        rest = process.stderr.read()
    assert first == "Waiting for another process to release apt's lock\n"
    assert (rest, process.returncode) == ("", 0)


@pytest.mark.usefixtures("apt_lock")
def test_the_wait_for_apts_lock_ends_with_an_error(jammy):
    _, messages = jammy.install(steps='mkdir "$work"; APT_LOCK_WAIT_S=0; update_apt', code=1)
    assert "error: apt is still locked after 0 s: Could not get lock" in messages


def test_buildx_is_installed_with_the_engine_if_it_is_a_separate_package(jammy):
    jammy.offer("docker-buildx")
    output, _ = jammy.install("--with-docker", steps=f'{STEPS}echo "$package"')
    assert jammy.commands()[-1] == "apt-get install -y docker-buildx"
    assert output.endswith("\npython3.15")  # repair.sh is written with this name


def test_docker_from_snap_is_named_before_anything_is_installed(jammy):
    jammy.program("snap/bin/docker", "")
    assert "snap remove docker" in jammy.install("--with-docker", code=1)[1]
    assert jammy.commands() == []
    assert "warning: Docker from Snap" in jammy.install()[1]


@pytest.mark.parametrize("has_modules", [False, True])
def test_rhel_10_gets_the_modules_of_its_running_kernel(tmp_path, has_modules):
    system, kernel = System(tmp_path, "rocky", "dnf", 15), "6.12.0-55.el10_0.x86_64"
    system.program("bin/uname", f"echo {kernel}")
    system.program("bin/modinfo", f"exit {int(not has_modules)}")
    system.offer(f"kernel-modules-extra-{kernel}")
    system.install()
    assert system.commands()[0].endswith(f"extra-{kernel}") != has_modules
