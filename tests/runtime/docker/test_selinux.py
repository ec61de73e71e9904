"""The requests to an engine with SELinux."""

from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND
from swarmpy.runtime.docker.config import plan_container
from swarmpy.runtime.docker.selinux import label_mounts
from swarmpy.runtime.task_files import HostFile


def labeled(files, stack="shop", security=(), **mount):
    task = Task(stack_name=stack)
    container = task.spec.containers.add()
    container.host.security_options.extend(security)
    container.mounts.add(type=MOUNT_TYPE_BIND, target="/data", **mount)
    host = plan_container(task, {}, [HostFile("/secret", files)], "n", "").body["HostConfig"]
    label_mounts(host, task, files)
    return host


def test_task_files_and_project_directories_are_labeled_but_no_other_host_path(tmp_path):
    host = labeled(tmp_path, source="/etc")
    assert host["Binds"] == [f"{tmp_path}:/secret:ro,z"]
    assert [mount["Source"] for mount in host["Mounts"]] == ["/etc"]
    assert "/etc:/data:rw" in labeled(tmp_path, source="/etc", create=True)["Binds"]
    own = "/var/lib/swarmpy-projects/shop/data"
    assert f"{own}:/data:rw,z" in labeled(tmp_path, source=own, create=True)["Binds"]


def test_a_label_keeps_other_options_and_never_creates_the_source(tmp_path):
    host = labeled(tmp_path, source="/var", selinux="Z", read_only=True, propagation="rslave")
    assert "/var:/data:ro,rslave,Z" in host["Binds"]
    assert len(labeled(tmp_path, source="/missing", selinux="z")["Mounts"]) == 1


def test_the_tasks_of_a_stack_share_a_private_label(tmp_path):
    def options(*arguments):
        return labeled(tmp_path, *arguments, source="/var", selinux="Z")["SecurityOpt"]

    assert options("shop") == options("shop") != options("blog")
    assert options("shop", ["label=disable"]) == ["label=disable"]
