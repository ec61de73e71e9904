"""On an engine whose containers inherit a soft limit of 1,024 open files, tasks get more."""

import resource

import pytest

from tests.e2e.cluster import Cluster, until

pytestmark = pytest.mark.hosts

IMAGE = "swarmpy/hello:1"


def test_a_task_gets_more_open_files_unless_its_service_or_the_engine_sets_them(make_hosts):
    [host] = make_hosts(1)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)

    def restart_engine(*flags):
        host.stop_engine()
        resource.setrlimit(resource.RLIMIT_NOFILE, (1024, hard))
        try:
            host.start_engine(120, flags=flags)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))

    def limits_in(*container):
        output = host.docker(*container, "sh", "-c", "ulimit -Sn; ulimit -Hn")
        return [int(line) for line in output.split()]

    def limits_of(name, *flags):
        cluster.swarmpy(host, "service", "create", "--name", name, *flags, IMAGE)
        return limits_in("exec", host.docker("ps", "-qf", f"label=swarmpy.service={name}").strip())

    restart_engine()
    assert limits_in("run", "--rm", "--entrypoint=", IMAGE) == [1024, hard]
    cluster = Cluster([host])
    cluster.init(host)
    until(lambda: cluster.all_ready(host), 60, "the node is ready")
    assert limits_of("plain") == [min(65_536, hard), hard]
    assert limits_of("own", "--ulimit", "nofile=500:600") == [500, 600]

    cluster.kill_node(host)
    restart_engine("--default-ulimit=nofile=700:800")
    cluster.start_node(host)
    until(lambda: cluster.all_ready(host), 60, "the node is ready")
    assert limits_of("configured") == [700, 800]
