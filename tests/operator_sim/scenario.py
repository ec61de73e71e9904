"""What an operator does: the Compose files, and the commands and faults in their order.

A scenario is plain data. It can be stored as JSON, shrunk, printed as a shell script, and run on a
simulated swarm or on real hosts.
"""

import json
from dataclasses import MISSING, dataclass, fields, is_dataclass, replace

STACK = "shop"
OTHER_STACK = "blog"
HOST_PATHS = ("/srv/db", "/srv/media", "/srv/disk")
"""These directories exist on every node, on separate disks."""
DISK_PATH = "/srv/ledger"
"""The mount point of a separate disk on each node."""
READY_PATH = "/srv/ready"
"""Exists on every node. The step `provide` creates the file that the flaw "dependency" needs."""
SHARED_VOLUME = f"{STACK}_data"
"""The other stack may mount this volume of the main stack, as an external one."""
SEEDED_PATH = "./conf"
"""A directory of the project that has a file. Other relative paths do not exist in it."""
CODE_PATH = "./code"
"""A service that mounts it reads its version from a file there, so a release is only an edit."""
SECRET = "token"
VARIABLE = "API_KEY"
PREFIX = "/api"
"""Requests to a route have this prefix. The outsider's do not, so they get no 404."""
PRIVATE_RANGES = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")
OUTSIDER_ADDRESS = "198.51.100.9"
"""Of the only client that is not in `PRIVATE_RANGES`."""

CRASH_AFTER_S = {"crash": 0, "early-crash": 4, "late-crash": 20, "rare-crash": 75}
"""Flaw -> how long a task with it runs."""
CHECK_FLAWS = ("slow-start", "wrong-check", "never-healthy")
"""With these flaws a task becomes unhealthy: its `start_s` outlasts its check, the check's program
is missing, or it listens but fails a correct check."""
UNHEALTHY_AFTER_S = 25
"""A short check has used up its retries this long after a start or a hang."""


@dataclass(frozen=True)
class Mount:
    target: str
    source: str = ""
    """A volume's name, a path, or nothing for an anonymous volume."""
    read_only: bool = False


@dataclass(frozen=True)
class Volume:
    name: str
    device: str = ""
    """A host path behind `driver_opts`."""
    is_pinned: bool = False
    keep: int = 0
    """The number of backups to keep; 0 for no backups."""
    is_dumped: bool = False
    """A backup saves the output of a command."""
    standby: str = ""
    """How it fails over: "manual" or "auto". Empty for no standby."""


@dataclass(frozen=True)
class Service:
    name: str
    renamed_from: str = ""
    """Its first name, if it had another."""
    role: str = "server"
    """"server", "migration" or "cron". Every server waits for the migration."""
    release: int = 1
    """The revision of its code."""
    image_tag: int = 0
    """All tags of the image have the same content. 0 for none."""
    version: int = 0
    """Identifies everything that its tasks run with. `with_versions` assigns it."""
    flaw: str = ""
    """One of `CRASH_AFTER_S`; "dependency", which exits at once until that is provided; "too-big"
    or "missing-bind", which start no container; "wrong-port": healthy, but unreachable;
    "errors": healthy, but it answers with 500; or one of `CHECK_FLAWS`."""
    only_reads: bool = False
    """It writes no records, although its mounts are writable."""
    needs: str = ""
    """The name of a service. While that is lost with its node, each task exits after a while."""
    start_s: int = 0
    """How long a server takes to listen, or a job to complete."""
    stop_s: int = 0
    listens: bool = True
    """False for a scheduler, which opens no port."""
    forbids_overlap: bool = False
    """It is a cron job with `concurrency: forbid`."""
    has_health_check: bool = False
    has_short_check: bool = False
    """Its health check gives up after `UNHEALTHY_AFTER_S`."""
    awaits: str = ""
    """The name of a service that it depends on with `service_healthy`."""
    replicas: int = 1
    published: int = 0
    port: int = 80
    is_host_port: bool = False
    host: str = ""
    path: str = ""
    """Of its route: "" or "/", which select the same requests."""
    strips_prefix: bool = False
    """Its route removes `PREFIX`, and its tasks answer with 404 if a path still has that."""
    is_restricted: bool = False
    """Its route allows only `PRIVATE_RANGES`."""
    has_secret: bool = False
    """It mounts the external secret `SECRET`."""
    has_variable: bool = False
    """Its environment has the stored variable `VARIABLE`."""
    order: str = ""
    failure_action: str = ""
    node: str = ""
    profile: str = ""
    mounts: tuple[Mount, ...] = ()

    @property
    def key(self) -> str:
        """Stays the same when the service is renamed."""
        return self.renamed_from or self.name

    @property
    def repaired(self) -> Service:
        start_s = 0 if self.flaw == "slow-start" else self.start_s
        return replace(self, flaw="", start_s=start_s)

    @property
    def mounts_code(self) -> bool:
        return any(mount.source == CODE_PATH for mount in self.mounts)

    @property
    def target_port(self) -> int:
        """Where the file sends its traffic."""
        return self.port + 1000 * (self.flaw == "wrong-port")

    @property
    def entries(self) -> tuple[str, ...]:
        """Where clients reach it on every node: "8080" is a port, and "shop.example" a route."""
        port = str(self.published) if self.published and not self.is_host_port else ""
        return tuple(filter(None, (port, self.host)))


@dataclass(frozen=True)
class File:
    services: tuple[Service, ...]
    volumes: tuple[Volume, ...] = ()
    """Those with settings. The others are declared because a service mounts them."""
    profile: str = ""
    """The profile that the command enables."""
    has_backup: bool = False
    """It has the backup setting for the whole stack."""

    @property
    def active(self) -> tuple[Service, ...]:
        return tuple(one for one in self.services if one.profile in {"", self.profile})

    @property
    def declared(self) -> tuple[Volume, ...]:
        sources = (mount.source for service in self.services for mount in service.mounts)
        return tuple(map(self.volume, dict.fromkeys(filter(is_volume, sources))))

    def volume(self, name: str) -> Volume:
        return next((one for one in self.volumes if one.name == name), Volume(name))

    def service(self, key: str) -> Service | None:
        return next((one for one in self.active if one.key == key), None)

    def serving(self, entry: str) -> Service | None:
        return next((one for one in self.active if entry in one.entries), None)


@dataclass(frozen=True)
class Step:
    """A command or a fault. commands.py and `driver.FAULTS` list the actions."""

    action: str
    stack: str = STACK
    file: File | None = None
    name: str = ""
    """The service or volume in the stack's file (for a deployment: --service), or a role."""
    node: str = ""
    """A node's name, "@lost", "@drained", or "@db" for where the service with that key ran last.
    "@cut" is the first node without power, and "@managers" are all managers that have it."""
    number: int = 0
    """Replicas, a revision, the tasks that hang, or the seconds that a fault lasts."""
    client: str = ""
    """Who deploys: an administrator's CLI by default, "member" or "sdk"."""
    commit: str = ""
    """A deployment is pushed to Git: "poll" leaves it to the poller, and "now" asks for a poll."""
    resolves_images: bool = False
    """It looks up tags, as a commit does. Otherwise a command passes `--resolve-image never`."""
    approves: bool = False
    """The commit is approved if it is held."""
    accepts_risks: bool = True
    """If the command is refused, it is repeated with the --accept that its error prints."""
    has_plan: bool = False
    in_background: bool = False
    """The next step does not wait for it to end."""
    wait_s: int = 10
    """The pause before the next step."""


@dataclass(frozen=True)
class Scenario:
    steps: tuple[Step, ...]
    managers: int = 1
    workers: int = 0
    seed: int = 0
    """For the simulation's ids, latencies and random faults."""
    is_spread: bool = True
    """Its files turn colocation off, like stacks from before 0.5."""

    @property
    def nodes(self) -> list[str]:
        managers = [f"m{number + 1}" for number in range(self.managers)]
        return managers + [f"w{number + 1}" for number in range(self.workers)]

    @property
    def files(self) -> list[tuple[str, File]]:
        return [(step.stack, step.file) for step in self.steps if step.file]

    @property
    def image_tags(self) -> list[int]:
        return sorted({one.image_tag for _, file in self.files for one in file.services} - {0})


def is_volume(source: str) -> bool:
    return bool(source) and "/" not in source


def data_name(stack: str, source: str) -> str:
    """Return the name of a volume or a project directory in commands."""
    is_directory = source.startswith("./")
    return f"/var/lib/swarmpy-projects/{stack}{source[1:]}" if is_directory else f"{stack}_{source}"


def with_versions(scenario: Scenario) -> Scenario:
    """Number the services' definitions, so that a task's version tells which one it runs."""
    versions: dict[tuple[str, str], list[Service]] = {}

    def numbered(stack: str, service: Service) -> Service:
        of_tasks = replace(
            service,
            version=0,
            replicas=1,
            order="",
            failure_action="",
            host="",
            path="",
            is_restricted=False,
            profile="",
        )
        known = versions.setdefault((stack, service.key), [])
        if of_tasks not in known:
            known.append(of_tasks)
        return replace(service, version=known.index(of_tasks) + 1)

    def in_step(step: Step) -> Step:
        if step.file is None:
            return step
        services = tuple(numbered(step.stack, service) for service in step.file.services)
        return replace(step, file=replace(step.file, services=services))

    return replace(scenario, steps=tuple(map(in_step, scenario.steps)))


def to_json(scenario: Scenario) -> str:
    """Return a JSON document with one step on each line, without default values."""
    document = _plain(scenario)
    steps = ",\n".join(f"  {json.dumps(step)}" for step in document.pop("steps"))
    settings = "".join(
        f"{json.dumps(key)}: {json.dumps(value)}, " for key, value in document.items()
    )
    return f'{{{settings}"steps": [\n{steps}\n]}}\n'


def from_json(text: str) -> Scenario:
    return with_versions(_parse(Scenario, json.loads(text)))


_NESTED = {"steps": Step, "file": File, "services": Service, "volumes": Volume, "mounts": Mount}


def _plain(value):
    if isinstance(value, tuple):
        return [_plain(item) for item in value]
    if not is_dataclass(value):
        return value
    return {
        field.name: _plain(getattr(value, field.name))
        for field in fields(value)
        if field.name != "version"
        and (field.default is MISSING or getattr(value, field.name) != field.default)
    }


def _parse(kind, value):
    if isinstance(value, list):
        return tuple(_parse(kind, item) for item in value)
    if not isinstance(value, dict):
        return value
    return kind(**{name: _parse(_NESTED.get(name), item) for name, item in value.items()})
