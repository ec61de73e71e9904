"""What the manual's reader starts with: a laptop with the client, and hosts without SwarmPy."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.e2e.command_line import SWARMPY
from tests.e2e.hosts import Host
from tests.e2e.manual.internet import internet, publish_images
from tests.e2e.manual.reader import HOME, Reader
from tests.e2e.remote import ssh_hosts
from tests.e2e.remote.systemd_hosts import systemd_hosts
from tests.e2e.upgrade.installer import SITE_PACKAGES, offline_pip
from tests.gitops.servers import IDENTITY, TOKEN
from tests.support.buildx import buildx_config

ROOTS = "/etc/ssl/certs/ca-certificates.crt"


@contextmanager
def machines(directory: Path, count: int) -> Iterator[Reader]:
    """The hosts are host1, host2 and so on. All names resolve to the test's own servers."""
    wheels = offline_pip(directory)["PIP_FIND_LINKS"]
    with (
        systemd_hosts(count, directory / "hosts") as site,
        internet(directory, site.address("h1")) as outside,
    ):
        boxes = {f"host{name[1:]}": (box, site.address(name)) for name, box in site.boxes.items()}
        names = "".join(f"{address} {name}\n" for name, (_, address) in boxes.items())
        files = {
            "/etc/hosts": f"127.0.0.1 localhost\n{names}{outside.hosts_file}",
            "/etc/resolv.conf": "nameserver 127.0.0.1\n",
            "/etc/pip.conf": f"[install]\nno-index = yes\nfind-links = {wheels}\ncompile = no\n",
            ROOTS: outside.roots_pem,
        }
        known = ""
        for name, (box, _) in boxes.items():
            own = {f"{SITE_PACKAGES}/certifi/cacert.pem": outside.roots_pem, "/etc/hostname": name}
            for path, text in (files | own).items():
                box.write(path, text)
            box.run("hostname", name)
            box.run("ln", "-sf", str(ssh_hosts.PYTHON), "/usr/local/bin/python3.15")
            box.run("rm", "-f", "/usr/bin/cc")  # compiling the ingress takes minutes
            box.run("systemctl", "restart", "docker")
            known += f"{name} {box.run('cat', '/etc/ssh/host_key.pub').stdout}"

        laptop = Host(count + 1)
        laptop.create_network()
        ssh_hosts.make_files_private(laptop, [])
        files |= {
            "/etc/host.conf": "multi on\n",
            f"{HOME}/.ssh/config": f"IdentityFile {directory}/hosts/key\n",
            f"{HOME}/.ssh/known_hosts": known,
            f"{HOME}/.netrc": f"machine git.example.com login git password {TOKEN}\n",
            f"{HOME}/git-token.txt": TOKEN,
            f"{HOME}/s3.env": outside.s3_env,
        }
        for path, text in files.items():
            ssh_hosts.write(laptop, path, text)
        laptop.start_engine(120)
        publish_images(laptop, directory)
        environment = IDENTITY | {
            "PATH": f"{Path(SWARMPY).parent}:{os.environ['PATH']}",
            "HOME": HOME,
            "LANG": "C.UTF-8",
            "TERM": "xterm",
            "DOCKER_CONFIG": buildx_config(directory),
        }
        yield Reader(ssh_hosts.Laptop(laptop, environment), outside.notifications)
