"""Host options such as sysctls and ulimits take effect on a real engine."""

import pytest
from docker import APIClient
from docker.utils import version_lt

from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, DnsOptions, HostOptions, TaskSpec, Ulimit
from swarmpy.pb.types_pb2 import MOUNT_TYPE_TMPFS, Mount
from swarmpy.runtime.docker.runtime import DockerRuntime
from tests.conformance.conftest import IMAGE, MakeRuntime
from tests.runtime.docker.test_devices import lines, run_to_exit
from tests.runtime.docker.test_pods import run_in, start_pod

pytestmark = pytest.mark.engine

OPTIONS = HostOptions(
    sysctls={"net.ipv4.ip_unprivileged_port_start": "7"},
    ulimits=[Ulimit(name="nofile", soft=100, hard=200)],
    groups=["4711"],
    shm_bytes=3 << 20,
    oom_score=500,
    security_options=["no-new-privileges:true"],
    domain="shop.example",
    ipc="private",
)
SCRIPT = """
cat /proc/sys/net/ipv4/ip_unprivileged_port_start; ulimit -n; id -G
df -k /dev/shm | tail -n 1 | awk '{print $2}'; cat /proc/self/oom_score_adj
grep NoNewPrivs /proc/self/status | awk '{print $2}'
stat -c %a /run/mine; grep -c internal.example /etc/resolv.conf
"""


@pytest.fixture
def runtime(docker_runtime: MakeRuntime, node_id: str) -> DockerRuntime:
    return docker_runtime(node_id)


def task(node_id: str, *containers: ContainerSpec) -> Task:
    spec = TaskSpec(containers=containers)
    return Task(id=f"{node_id}t", service_name="web", slot=1, node_id=node_id, spec=spec)


async def test_options_reach_the_process(runtime: DockerRuntime, node_id: str) -> None:
    mount = Mount(type=MOUNT_TYPE_TMPFS, target="/run/mine", tmpfs_mode=0o750)
    container = ContainerSpec(
        image=IMAGE,
        command=["sh", "-c", SCRIPT],
        host=OPTIONS,
        dns=DnsOptions(search=["internal.example"]),
        mounts=[mount],
    )
    wanted = task(node_id, container)
    await run_to_exit(runtime, wanted)
    output = [line.decode() for line in await lines(runtime, wanted.id)]
    assert output == ["7", "100", "0 4711", "3072", "500", "1", "750", "1"]


async def test_a_umask_is_applied_or_refused(
    runtime: DockerRuntime, node_id: str, docker_host: str
) -> None:
    host = HostOptions(umask=0o027)
    wanted = task(node_id, ContainerSpec(image=IMAGE, command=["sh", "-c", "umask"], host=host))
    with APIClient(docker_host) as engine:
        is_older = version_lt(engine.api_version, "1.56")
    result = await run_to_exit(runtime, wanted)
    if is_older:
        assert "cannot set a umask" in result
    else:
        assert await lines(runtime, wanted.id) == [b"0027"]


@pytest.mark.parametrize("in_pod", [False, True], ids=["plain", "pod"])
async def test_tmpfs_options_reach_the_engine(
    runtime: DockerRuntime, node_id: str, in_pod: bool
) -> None:
    script = """
    for d in /run/x /plain; do cp /bin/busybox $d; $d/busybox true 2>/dev/null; echo $?; done
    touch /own/file && stat -c '%u %g %a' /own; df -k /own | tail -n 1 | awk '{print $2}'
    touch /fixed/file 2>/dev/null || echo read-only
    grep ' / ' /proc/mounts | grep -cE 'nodev|nosuid'
    """
    owner = ["uid=1000", "gid=1001"]
    mounts = [
        Mount(target="/run/x/", tmpfs_options=["exec", "dev", "suid", "noatime", "nr_inodes=1k"]),
        Mount(target="/plain"),
        Mount(target="/own", tmpfs_options=owner, tmpfs_mode=0o700, tmpfs_bytes=1 << 20),
        Mount(target="/fixed", tmpfs_options=["exec"], read_only=True),
    ]
    for mount in mounts:
        mount.type = MOUNT_TYPE_TMPFS
    container = ContainerSpec(name="one", image=IMAGE, user="1000", mounts=mounts)
    if in_pod:
        container.command[:] = ["sleep", "60"]
        wanted = task(node_id, container, ContainerSpec(name="other", image=IMAGE))
        await start_pod(runtime, wanted)
        output = (await run_in(runtime, wanted, "one", f"{script} true")).splitlines()
    else:
        container.command[:] = ["sh", "-c", f"{script} true"]
        wanted = task(node_id, container)
        await run_to_exit(runtime, wanted)
        output = [line.decode() for line in await lines(runtime, wanted.id)]
    assert output == ["0", "126", "1000 1001 700", "1024", "read-only", "0"]


async def test_namespace_options_apply_to_the_whole_pod(
    runtime: DockerRuntime, node_id: str
) -> None:
    idle = ["sleep", "60"]
    wanted = task(
        node_id,
        ContainerSpec(name="one", image=IMAGE, command=idle, host=OPTIONS),
        ContainerSpec(name="other", image=IMAGE, command=idle),
    )
    await start_pod(runtime, wanted)
    read = "cat /proc/sys/net/ipv4/ip_unprivileged_port_start"
    assert await run_in(runtime, wanted, "other", read) == "7"
