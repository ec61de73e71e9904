"""A swarm whose hosts have separate disks, operated from a workstation that is not a node."""

import json
import os
import time
from pathlib import Path

from swarmpy.core.model.binds import PROJECTS_DIRECTORY
from tests.e2e import command_line
from tests.e2e.cluster import until
from tests.e2e.hosts import FABRIC_FILE
from tests.release.checkout import LATEST
from tests.release.mixed_cluster import MixedCluster

WAIT_S = 120
IMAGE = "swarmpy/hello:1"


def service(script="", *mounts, replicas=1, on=None, order="stop-first", **settings):
    """Return a Compose service that runs a script and then sleeps. It deploys and stops quickly."""
    deploy = {
        "replicas": replicas,
        "update_config": {"monitor": "0s", "order": order},
        "rollback_config": {"monitor": "0s"},
        "placement": {"constraints": [on] if on else []},
    }
    return {
        "image": IMAGE,
        "restart": "always",
        "command": ["sh", "-c", f"{script}\nexec sleep 1d".replace("$", "$$")],
        "stop_grace_period": "0s",
        "volumes": list(mounts),
        "deploy": deploy,
        **settings,
    }


def at(host):
    return f"node.hostname=={host.name}"


def bind_volume(path):
    return {"driver_opts": {"type": "none", "o": "bind", "device": path}}


def add_image_volume(host, image, tag):
    """Give a host a copy of an image that has `VOLUME /data`."""
    container = host.docker("create", image).strip()
    host.docker("commit", "--change", "VOLUME /data", container, tag)
    host.docker("rm", container)


class Site:
    """Each host has its own /srv and stack directories, and none sees the workstation's files."""

    def __init__(self, hosts, directory, release=None):
        self.hosts, self.directory = hosts, directory
        self.manager = hosts[0]
        """Commands go to this host, and use the version that it has installed."""
        self.cluster = MixedCluster(hosts, release=release or LATEST)
        self.cluster.upgraded.update(() if release else hosts)
        Path(PROJECTS_DIRECTORY).mkdir(parents=True, exist_ok=True)
        for host in hosts:
            for path in ("/srv", PROJECTS_DIRECTORY, str(directory)):
                host.mount_own_directory(path)

    def start(self, *roles):
        """Initialize the first host, and join the following ones in these roles."""
        self.cluster.init(self.manager, "--hostname", self.manager.name)
        for host, role in zip(self.hosts[1:], roles, strict=False):
            self.cluster.join(host, role, "--hostname", host.name)
        self.until_ready()

    def until_ready(self):
        until(lambda: self.cluster.all_ready(self.manager), WAIT_S, "all nodes are ready")

    def boot(self, host):
        """Start a host that has lost power, and its node."""
        # A real boot removes these. Here, the sockets of dead containers would keep sending from
        # the MAC addresses that their successors have, and the bridge would learn the wrong port.
        for link in json.loads(host.exec("ip", "-json", "link", "show", "type", "veth")):
            if link["ifname"].startswith("veth"):
                host.exec("ip", "link", "delete", link["ifname"], check=False)
        host.power_on()
        self.cluster.start_node(host)

    def make_directories(self, *paths, owner=0):
        for host in self.hosts:
            host.exec("install", "-d", "-o", str(owner), *paths)

    # Commands

    def _run(self, argv, code, environment=None):
        environment = environment or {
            **os.environ,
            **self.cluster.environment(self.manager),
            "SWARMPY_HOST": f"unix://{self.cluster.state_dir(self.manager)}/swarmpy.sock",
            "NO_COLOR": "1",
        }
        result = command_line.swarmpy(argv, environment, timeout_s=180, namespaces=[FABRIC_FILE])
        assert code in {None, result.returncode}, f"{argv}: {result.stdout}{result.stderr}"
        return result

    def swarmpy(self, *argv, code=0, environment=None):
        """Run a command and return all its output. With `code=None`, it may fail."""
        result = self._run(argv, code, environment)
        print(f"$ swarmpy {' '.join(argv)}\n{result.stdout}{result.stderr}")
        return result.stdout + result.stderr

    def json(self, *argv):
        return json.loads(self._run((*argv, "--format", "json"), 0).stdout)

    def project(self, stack):
        path = self.directory / stack
        path.mkdir(exist_ok=True)
        return path

    def write(self, stack, services, volumes=None):
        """Write the Compose file that `plan` and `deploy` use."""
        content = {"services": services, "volumes": volumes or {}}
        (self.project(stack) / "compose.yaml").write_text(json.dumps(content))

    def plan(self, stack, code=2):
        """Exit code 2 means that there are changes."""
        return self.swarmpy(
            "stack", "plan", "--verbose", *self._file_flags(stack), stack, code=code
        )

    def deploy(self, stack, accept=None, **options):
        flags = (*self._file_flags(stack), "--timeout", f"{WAIT_S}s")
        flags += ("--accept", accept) if accept else ()
        return self.swarmpy("stack", "deploy", *flags, stack, **options)

    def _file_flags(self, stack):
        return "--resolve-image", "never", "-c", str(self.project(stack) / "compose.yaml")

    def status(self):
        return self.swarmpy("status", code=None)

    def set_availability(self, host, availability):
        self.swarmpy("node", "update", host.name, "--availability", availability)

    def crowd(self, host, name, replicas=2):
        """Deploy a stack that makes the scheduler prefer every other node."""
        self.write(name, {"idle": service(replicas=replicas, on=at(host))})
        self.deploy(name)

    # Inspection

    def containers(self, name):
        """Return id -> host of a service's running containers, as the reachable engines tell."""
        argv = ("ps", "-q", "--filter", f"label=swarmpy.service={name}")
        return {key: host for host in self.hosts for key in host.docker(*argv, check=False).split()}

    def host_of(self, name):
        [host] = self.containers(name).values()
        return host

    def until_replaced(self, name, old):
        """Wait until a service has one container, which is not among `old`."""

        def is_replaced():
            found = self.containers(name)
            return len(found) == 1 and found.keys().isdisjoint(old)

        until(is_replaced, WAIT_S, f"{name} has a new container")

    def until_reused(self, name, old):
        """Wait until a service has one container, and check that it is among `old`."""
        until(lambda: self.containers(name), WAIT_S, f"{name} runs again")
        [container] = self.containers(name)
        assert container in old, name

    def shell(self, name, script):
        """Run a script in a service's task, and return the words that it prints."""
        return self._run(("service", "exec", name, "--", "sh", "-c", script), 0).stdout.split()

    def volumes(self, *flags):
        """Return name -> hosts of the listed volumes."""
        by_name = {host.name: host for host in self.hosts}
        hostnames = {one["id"]: one["description"]["hostname"] for one in self.json("node", "ls")}
        rows = (one["volume"] for one in self.json("volume", "ls", *flags))
        return {
            row["spec"]["name"]: [by_name[hostnames[key]] for key in row.get("node_ids", ())]
            for row in rows
        }

    def anonymous_volumes(self, name):
        """Return name -> hosts of a service's anonymous volumes, once it has one."""

        def find():
            return {key: on for key, on in self.volumes().items() if key.startswith(f"{name}.")}

        until(find, WAIT_S, f"the anonymous volume of {name} is listed")
        return find()

    def engine_volume(self, name):
        """Return the engine's name for the volume at /data of a service's only container."""
        [(container, host)] = self.containers(name).items()
        [found] = json.loads(host.docker("inspect", container))
        return next(one["Name"] for one in found["Mounts"] if one["Destination"] == "/data")


def has_volume(host, name):
    return name in host.docker("volume", "ls", "-q").split()


def stays(host, name, duration_s=25):
    """Return whether a volume still exists after its node has had time to delete it."""
    time.sleep(duration_s)
    return has_volume(host, name)
