"""Builds images of real applications from the packages that scripts/install-test-tools unpacks.

All share one Debian layer, and each adds its folder of `rootfs/`. Their entry points, volumes and
signals follow the published images. Add no setting that suits SwarmPy.
"""

import hashlib
import shutil
import tempfile
from pathlib import Path

from tests.e2e.hosts import run
from tests.e2e.paths import REPO_ROOT
from tests.journeys.registry import Descriptor, Registry

TOOLS = REPO_ROOT / ".tools"
CACHE = TOOLS / "applications"
DEBIAN = TOOLS / "applications-debian"
ROOTFS = Path(__file__).parent / "rootfs"
SYNAPSE_RELEASES = ("1.98.0", "1.163.2")
"""The first refuses a database that the second has migrated."""
STEP_TIMEOUT_S = 600
SECOND_NS = 10**9
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

USERS = {"root": 0, "www-data": 33, "rabbitmq": 997, "mysql": 998, "postgres": 999, "nobody": 65534}
LINKS = {"usr/bin/awk": "mawk", "usr/bin/php": "php8.2", "var/run": "/run"}
UNUSED = (
    "etc/mysql",
    "etc/rabbitmq",
    "usr/share/doc",
    "usr/share/locale",
    "usr/share/man",
    "usr/share/wordpress",
    "usr/lib/*/libLLVM*",
    "usr/lib/*/libz3*",
    "usr/lib/postgresql/*/lib/bitcode",
    "usr/lib/postgresql/*/lib/llvmjit*",
)

DEFAULTS = {"Entrypoint": ["/docker-entrypoint.sh"], "Env": [f"PATH={PATH}"]}
SYNAPSE = {
    "ExposedPorts": {"8008/tcp": {}},
    "Healthcheck": {
        "Test": ["CMD-SHELL", "curl -fSs http://localhost:8008/health || exit 1"],
        "Interval": 15 * SECOND_NS,
        "Timeout": 5 * SECOND_NS,
        "StartPeriod": 5 * SECOND_NS,
    },
}
IMAGES = {
    # A base for `build:`. It is Python with what `pip install -r requirements.txt` would add.
    "django:5": {"Cmd": ["python3"], "Entrypoint": None},
    "mariadb:10.11": {
        "Cmd": ["mariadbd"],
        "ExposedPorts": {"3306/tcp": {}},
        "Volumes": {"/var/lib/mysql": {}},
    },
    "postgres:15": {
        "Cmd": ["postgres"],
        "Env": [
            f"PATH=/usr/lib/postgresql/15/bin:{PATH}",
            "PGDATA=/var/lib/postgresql/data",
            "LANG=C.UTF-8",
        ],
        "ExposedPorts": {"5432/tcp": {}},
        "StopSignal": "SIGINT",
        "Volumes": {"/var/lib/postgresql/data": {}},
    },
    "rabbitmq:3-management": {
        "Cmd": ["rabbitmq-server"],
        "Env": [f"PATH=/usr/lib/rabbitmq/bin:{PATH}", "HOME=/var/lib/rabbitmq", "LANG=C.UTF-8"],
        "ExposedPorts": {"5672/tcp": {}, "15672/tcp": {}},
        "Volumes": {"/var/lib/rabbitmq": {}},
    },
    "wordpress:6": {
        "Cmd": ["apache2", "-DFOREGROUND"],
        "ExposedPorts": {"80/tcp": {}},
        "StopSignal": "SIGWINCH",
        "Volumes": {"/var/www/html": {}},
        "WorkingDir": "/var/www/html",
    },
    **{f"synapse:v{release}": SYNAPSE for release in SYNAPSE_RELEASES},
}


def add_busybox(registry: Registry) -> None:
    """Add this machine's static busybox, which needs nothing from the cache."""
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        (root / "bin").mkdir()
        shutil.copy("/bin/busybox", root / "bin")
        run("chroot", directory, "/bin/busybox", "--install", "-s", "/bin")
        _add_system_files(root)
        config = {"Cmd": ["sh"], "Env": [f"PATH={PATH}"]}
        registry.add_image("busybox:latest", [registry.add_layer(root)], config)


def update_cache() -> None:
    """Build the images, unless the cache was built from the same inputs."""
    fingerprint = _fingerprint()
    if (CACHE / fingerprint).exists():
        return
    print("Building", *IMAGES, flush=True)
    with tempfile.TemporaryDirectory(dir=TOOLS, prefix="build.") as directory:
        registry = Registry(Path(directory, "registry"))
        _build(registry, Path(directory, "root"))
        (registry.directory / fingerprint).touch()
        shutil.rmtree(CACHE, ignore_errors=True)
        registry.directory.rename(CACHE)


def _fingerprint() -> str:
    checksum = hashlib.sha256(str(DEBIAN.stat().st_mtime_ns).encode())
    packages = (*TOOLS.glob("synapse-*/.packages"), TOOLS / "django/.packages")
    inputs = (Path(__file__), *ROOTFS.rglob("*"), *packages)
    for path in sorted(filter(Path.is_file, inputs)):
        checksum.update(path.name.encode() + path.read_bytes())
    return checksum.hexdigest()


def _build(registry: Registry, root: Path) -> None:
    _link_tree(DEBIAN, root)
    _add_system_files(root)
    shutil.rmtree(root / "var/run", ignore_errors=True)
    for name, target in LINKS.items():
        (root / name).symlink_to(target)
    run("chroot", str(root), "/sbin/ldconfig")

    programs = {
        "django:5": [_python_layer(registry, root, "django", "django.core.wsgi")],
        "wordpress:6": [_wordpress_layer(registry, root)],
    }
    for release in SYNAPSE_RELEASES:
        layer = _python_layer(registry, root, f"synapse-{release}", "synapse.app.homeserver")
        programs[f"synapse:v{release}"] = [layer]
    run("rm", "-r", *(str(path) for pattern in UNUSED for path in root.glob(pattern)))
    debian = registry.add_layer(root)

    for name, config in IMAGES.items():
        layers = [debian, *programs.get(name, ())]
        files = ROOTFS / name.partition(":")[0]
        if files.exists():
            layers.append(registry.add_layer(files))
        registry.add_image(name, layers, DEFAULTS | config)


def _add_system_files(root: Path) -> None:
    """Add what the packages' installation scripts would create."""
    for name in ("tmp", "var/tmp", "run/mysqld", "run/postgresql", "var/log/rabbitmq"):
        (root / name).mkdir(parents=True, exist_ok=True)
        (root / name).chmod(0o1777)
    (root / "etc").mkdir(exist_ok=True)
    users = (f"{name}:x:{uid}:{uid}::/var/lib/{name}:/bin/sh\n" for name, uid in USERS.items())
    (root / "etc/passwd").write_text("".join(users))
    (root / "etc/group").write_text("".join(f"{name}:x:{uid}:\n" for name, uid in USERS.items()))
    (root / "etc/nsswitch.conf").write_text("hosts: files dns\n")


def _wordpress_layer(registry: Registry, root: Path) -> Descriptor:
    """Debian's tree links to other packages, so it is copied inside the chroot."""
    (root / "layer/usr/src").mkdir(parents=True)
    run("chroot", str(root), "find", "/usr/share/wordpress", "-xtype", "l", "-delete")
    run("chroot", str(root), "cp", "-rL", "/usr/share/wordpress", "/layer/usr/src")
    return _take_layer(registry, root)


def _python_layer(registry: Registry, root: Path, environment: str, module: str) -> Descriptor:
    """Return a layer with the packages in .tools/`environment`."""
    packages = "layer/usr/local/lib/python3.11/dist-packages"
    _link_tree(TOOLS / environment, root / packages)
    # The import writes the byte code, which the server's user could not do.
    python = ("env", "-i", f"PYTHONPATH=/{packages}", "/usr/bin/python3")
    run("chroot", str(root), *python, f"-cimport {module}", timeout_s=STEP_TIMEOUT_S)
    return _take_layer(registry, root)


def _take_layer(registry: Registry, root: Path) -> Descriptor:
    layer = registry.add_layer(root / "layer")
    shutil.rmtree(root / "layer")
    return layer


def _link_tree(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    run("cp", "--archive", "--link", str(source), str(target), timeout_s=STEP_TIMEOUT_S)


if __name__ == "__main__":
    update_cache()
