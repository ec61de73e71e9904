"""One PostgreSQL for each way of mounting its data, each in its own stack and under writes."""

import contextlib
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from tests.e2e.cluster import until
from tests.e2e.data.site import WAIT_S, add_image_volume, bind_volume
from tests.e2e.hosts import FABRIC_FILE
from tests.e2e.postgres_image import UID, import_postgres, postgres_bin
from tests.e2e.workloads.test_one_writer import INSERT

MOUNTS = {
    "named": (["data:/data"], {"data": {}}),
    "pinned": (["data:/data"], {"data": {"x-swarmpy": {"scope": "pinned"}}}),
    "path": (["/srv/path:/data"], {}),
    "option": (["data:/data"], {"data": bind_volume("/srv/option")}),
    "relative": (["./data:/data"], {}),
    "anonymous": (["/data"], {}),
    "image": ([], {}),
}
"""Stack name -> the service's mounts and the stack's volumes. "image" has a VOLUME instead."""
ANONYMOUS = ("anonymous", "image")
UUID_LENGTH = 36


class Database:
    """A client reaches it through a published port of the manager."""

    def __init__(self, site, stack, port):
        self.site, self.stack, self.port = site, stack, port
        self.name, self.revision = "db", 1
        self.mounts, self.volumes = MOUNTS[stack]
        self._acknowledged = site.project(stack) / "acknowledged"

    @property
    def service(self):
        return f"{self.stack}_{self.name}"

    def write_file(self):
        settings = {
            "image": "postgres:volume" if self.stack == "image" else "postgres:test",
            "restart": "always",
            "environment": {"REVISION": str(self.revision)},
            "ports": [f"{self.port}:5432"],
            "volumes": self.mounts,
            "deploy": {"placement": {"constraints": ["node.role == worker"]}},
        }
        self.site.write(self.stack, {self.name: settings}, self.volumes)

    def deploy(self):
        self.write_file()
        return self.site.deploy(self.stack)

    def _psql(self, *argv):
        host = self.site.manager
        # The timeouts end a session with a host that has lost power.
        target = (
            f"host={host.address} port={self.port} user=postgres connect_timeout=3 "
            "tcp_user_timeout=5000 keepalives_idle=2 keepalives_interval=1"
        )
        psql = (str(postgres_bin() / "psql"), "-XqAt", target)
        return ["nsenter", f"--net={FABRIC_FILE}", *psql, *argv]

    def query(self, sql):
        """Return the words of the result, once the query succeeds."""
        results = []

        def succeeds():
            argv = self._psql("-c", sql)
            results.append(subprocess.run(argv, capture_output=True, timeout=60, check=False))
            return results[-1].returncode == 0

        until(succeeds, WAIT_S, f"{self.service} answers: {sql}")
        return results[-1].stdout.decode().split()

    def has_table(self):
        return self.query("select to_regclass('rows') is not null") == ["t"]

    def acknowledged(self):
        return {one for one in self._acknowledged.read_text().split() if len(one) == UUID_LENGTH}

    def check_rows(self, step):
        """Wait for further commits, and check that the database has every acknowledged row."""
        assert self.has_table(), f"{self.service} is empty {step}"
        count = len(self.acknowledged())
        until(lambda: len(self.acknowledged()) > count + 3, WAIT_S, f"{self.service} commits")
        expected = self.acknowledged()
        lost = expected - set(self.query("select id from rows"))
        print(f"{self.service} {step}: {len(expected)} rows acknowledged, {len(lost)} lost")
        assert len(lost) == 0

    @contextlib.contextmanager
    def writing(self):
        """Insert rows during the block, and reconnect after each error."""
        self.query("create table if not exists rows (id uuid primary key)")
        script, done = self.site.project(self.stack) / "insert.sql", threading.Event()
        script.write_text(INSERT)
        argv = self._psql("-f", str(script))

        def write(out):
            while not done.wait(1):
                with subprocess.Popen(argv, stdout=out, stderr=subprocess.DEVNULL) as session:
                    while session.poll() is None and not done.wait(0.2):
                        pass
                    session.kill()

        with self._acknowledged.open("a") as out, ThreadPoolExecutor() as pool:
            writer = pool.submit(write, out)
            try:
                yield
            finally:
                done.set()
            writer.result()


def prepare_databases(site):
    """Give the hosts the images and the empty directories, and return the databases."""
    import_postgres(site.hosts[1:], site.hosts[0].root)
    for host in site.hosts[1:]:
        add_image_volume(host, "postgres:test", "postgres:volume")
    site.make_directories("/srv/path", "/srv/option", owner=UID)
    relative = site.project("relative") / "data"
    relative.mkdir()
    os.chown(relative, UID, UID)
    return [Database(site, stack, port) for port, stack in enumerate(MOUNTS, 5501)]


def for_all(databases, action):
    """Run an action for all databases at once, and return the results."""
    with ThreadPoolExecutor(len(databases)) as pool:
        return list(pool.map(action, databases))


def check_rows(databases, step):
    for_all(databases, lambda one: one.check_rows(step))
