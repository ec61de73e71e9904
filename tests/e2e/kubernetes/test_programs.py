"""Real programs that depend on how pods start, end and find each other."""

import os
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import RealClient, tool, write_kubeconfig
from tests.e2e.local_swarm import ENGINE, docker, local_swarm
from tests.e2e.program_image import build_image

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

PROGRAMS = Path(__file__).with_name("programs")
DOMAIN = "default.svc.cluster.local"
WAIT_S = 120


@pytest.fixture(scope="module")
def kubectl(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealClient]:
    with local_swarm(workers=0) as swarm:
        kubeconfig = write_kubeconfig(swarm, tmp_path_factory.mktemp("kubectl"))
        yield RealClient(tool("SWARMPY_TEST_KUBECTL"), kubeconfig)


def apply(kubectl: RealClient, manifest: str) -> None:
    result = kubectl.run("apply", "-f", "-", stdin=manifest)
    assert (result.returncode, result.stderr) == (0, "")


def in_pod(kubectl: RealClient, pod: str, script: str) -> str:
    """Return a script's output, which is empty while the pod does not run."""
    return kubectl.run("exec", pod, "--", "sh", "-c", script).stdout.strip()


def wait_for(kubectl: RealClient, app: str, what: str, condition: Callable[[], object]) -> None:
    """Wait for a condition. A failure shows the pods with the label `app`, and their logs."""
    try:
        until(condition, WAIT_S, what)
    except AssertionError as error:
        error.add_note(kubectl("get", "pods", "-l", app, "--show-labels"))
        logs = kubectl.run("logs", "-l", app, "--all-containers", "--prefix", "--tail=30")
        error.add_note(logs.stdout + logs.stderr)
        raise


def test_pods_have_the_names_of_the_dns_specification(kubectl: RealClient) -> None:
    apply(kubectl, (PROGRAMS / "names.yaml").read_text())
    peer = f"peer-0.peers.{DOMAIN}"
    long = f"long.a-subdomain-that-makes-the-domain-longer-than-the-kernel-allows.{DOMAIN}"
    for pod, names in (
        ("peer-0", ["peer-0", peer]),
        ("qualified", [f"foo.bar.{DOMAIN}"] * 2),
        ("long", ["long", long]),
    ):
        until(lambda: in_pod(kubectl, pod, "echo runs"), WAIT_S, f"{pod} runs")  # noqa: B023
        assert in_pod(kubectl, pod, "hostname; hostname -f").split() == names
    address = in_pod(kubectl, "peer-0", "hostname -i")
    for query, expected in (
        (address, f"name = {peer}"),
        (f"-type=srv peers.{DOMAIN}", f"80 {peer}"),
        ("-type=txt dns-version.cluster.local", '"1.0.1"'),
        (f"-type=a {peer} kube-dns.kube-system.svc.cluster.local", f"Address: {address}"),
    ):
        assert expected in in_pod(kubectl, "long", f"nslookup {query}")


def test_redis_sentinel_elects_a_master_and_fails_over(kubectl: RealClient, tmp_path: Path) -> None:
    server = Path(tool("SWARMPY_TEST_REDIS"))
    client = server.with_name("redis-cli")
    build_image("redis-server", str(server), tmp_path, {"bin/redis-cli": client}, [client])
    apply(kubectl, (PROGRAMS / "redis.yaml").read_text())
    names = [f"redis-{ordinal}.redis-headless.{DOMAIN}" for ordinal in range(3)]

    def redis(host: str, command: str) -> str:
        return in_pod(kubectl, "redis-1", f"redis-cli -t 2 -h {host} {command}")

    def master() -> str:
        return redis("redis", "-p 26379 sentinel get-master-addr-by-name main").partition("\n")[0]

    def is_monitored() -> bool:
        # By default, a Sentinel looks for replicas only every 10 s.
        commands = "printf 'sentinel debug info-period 500 publish-period 500\\ninfo\\n'"
        script = f"for host in {' '.join(names)}; do {commands} | redis-cli -h $host -p 26379; done"
        return in_pod(kubectl, "redis-1", script).count("slaves=2,sentinels=3") == 3

    wait_for(kubectl, "app=redis", "each Sentinel knows all members", is_monitored)
    assert master() == names[0]
    assert redis(names[0], "set key value") == "OK"
    wait_for(
        kubectl,
        "app=redis",
        "both replicas have the key",
        lambda: all(redis(name, "get key") == "value" for name in names[1:]),
    )

    kubectl("delete", "pod", "redis-0", "--wait=false")
    wait_for(kubectl, "app=redis", "a replica is the master", lambda: master() in names[1:])
    wait_for(kubectl, "app=redis", "it is writable", lambda: redis(master(), "set key new") == "OK")
    wait_for(
        kubectl,
        "app=redis",
        "the new redis-0 replicates it",
        lambda: redis(names[0], "get key") == "new",
    )


def build_patroni_image(directory: Path) -> Path:
    """Build test/python:1, and return the directory of PostgreSQL in it."""
    postgresql = max(Path("/usr/lib/postgresql").iterdir())
    library, patroni = Path(sysconfig.get_path("stdlib")), Path(tool("SWARMPY_TEST_PATRONI"))
    programs = ("postgres", "initdb", "pg_ctl", "pg_controldata", "pg_basebackup", "pg_isready")
    binaries = [
        *(postgresql / "bin" / name for name in (*programs, "psql")),
        *(postgresql / "lib" / name for name in ("plpgsql.so", "dict_snowball.so")),
        postgresql / "lib/libpqwalreceiver.so",
        *library.glob("lib-dynload/*.so"),
        *patroni.rglob("*.so"),
    ]
    passwd = directory / "passwd"
    passwd.write_text("postgres:x:999:999::/data:/bin/sh\n")
    unused = ("test", "site-packages", "config-")
    paths = [
        *(path for path in binaries if path.is_relative_to(postgresql)),
        *(path for path in library.iterdir() if not path.name.startswith(unused)),
        Path("/usr/share/postgresql") / postgresql.name,
        Path("/usr/share/zoneinfo/UTC"),
    ]
    files = {"patroni": patroni, "etc/passwd": passwd}
    python = os.path.realpath(sys.executable)
    build_image("python", python, directory, files | {str(path): path for path in paths}, binaries)
    return postgresql


def test_patroni_elects_a_leader_and_fails_over(kubectl: RealClient, tmp_path: Path) -> None:
    postgresql = build_patroni_image(tmp_path)
    apply(kubectl, (PROGRAMS / "patroni.yaml").read_text().replace("POSTGRESQL/", f"{postgresql}/"))
    app = "application=patroni"

    def with_role(role: str) -> list[str]:
        pods = kubectl.json("get", "pods", "-l", f"{app},role={role}")["items"]
        return [pod["metadata"]["name"] for pod in pods]

    def sql(pod: str, host: str, statement: str) -> str:
        return in_pod(kubectl, pod, f"PGCONNECT_TIMEOUT=3 psql -At -h {host} -c '{statement}'")

    def rows(pod: str) -> str:
        return sql(pod, "localhost", "select count(*) from orders")

    wait_for(kubectl, app, "a replica follows", lambda: with_role("replica") == ["pg-1"])
    assert with_role("primary") == ["pg-0"]
    assert sql("pg-1", "pg", "create table orders as select 1") == "SELECT 1"
    wait_for(kubectl, app, "the replica has the row", lambda: rows("pg-1") == "1")

    kubectl("delete", "pod", "pg-0", "--wait=false")
    wait_for(kubectl, app, "the replica leads", lambda: with_role("primary") == ["pg-1"])
    wait_for(
        kubectl,
        app,
        "the Service leads to it",
        lambda: sql("pg-1", "pg", "insert into orders values (2)") == "INSERT 0 1",
    )
    wait_for(kubectl, app, "the new pg-0 replicates it", lambda: rows("pg-0") == "2")


def run_client(kubectl: RealClient, home: Path, *argv: str, **environment: str) -> str:
    """Run a program that uses the API, assert that it succeeds, and return its output."""
    environment |= {
        "HOME": str(home),
        "KUBECONFIG": str(kubectl.kubeconfig),
        "PATH": f"{Path(kubectl.program).parent}:{os.environ['PATH']}",
    }
    result = subprocess.run(
        ["timeout", str(WAIT_S), *argv],
        cwd=home,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_tilt_ci_ends_and_shows_logs(kubectl: RealClient, tmp_path: Path) -> None:
    (tmp_path / "Tiltfile").write_text(
        f"allow_k8s_contexts(k8s_context())\nk8s_yaml({str(PROGRAMS / 'tilt.yaml')!r})\n"
    )
    tilt = (tool("SWARMPY_TEST_TILT"), "ci", "--port=0")
    output = run_client(kubectl, tmp_path, *tilt, TILT_DISABLE_ANALYTICS="1", DOCKER_HOST=ENGINE)
    assert all(text in output for text in ("server-2", "check-2", "SUCCESS")), output


def test_airflows_pod_operator_returns_an_xcom_value(kubectl: RealClient, tmp_path: Path) -> None:
    packages = tool("SWARMPY_TEST_AIRFLOW")
    python = (sys.executable, "-S")  # without the packages of this environment
    sidecar = "from airflow.providers.cncf.kubernetes.utils.xcom_sidecar import PodDefaults as d"
    code = f"{sidecar}; print(d.SIDECAR_CONTAINER.image)"
    image = run_client(kubectl, tmp_path, *python, "-c", code, PYTHONPATH=packages).split()[-1]
    docker("tag", "swarmpy/hello:1", image)
    script = str(PROGRAMS / "airflow_task.py")
    output = run_client(kubectl, tmp_path, *python, script, PYTHONPATH=packages)
    assert "[base] computing" in output
    assert 'xcom: {"answer": 42}' in output
    until(lambda: "compute" not in kubectl("get", "pods"), WAIT_S, "its pod is deleted")
