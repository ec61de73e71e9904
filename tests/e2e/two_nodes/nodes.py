"""Turns a guest into two hosts. n1 is the guest itself, and n2 is a set of namespaces in it.

The namespace `fabric` connects them. It is also their default gateway and the outside client.
"""

import shlex
from dataclasses import dataclass

from tests.e2e.systemd_box import SWARMPY
from tests.e2e.systemd_guest import SystemdGuest

OUTSIDE = "nsenter --net=/run/netns/fabric"
NETWORK = """
ip link set eth0 down
ip netns add fabric
ip netns add n2
ip -n fabric link set lo up
ip -n fabric link add switch up type bridge
ip -n fabric address add 10.0.0.254/24 dev switch noprefixroute
ip -n fabric address add 198.51.100.9/32 dev lo
ip -n fabric route add 10.0.0.0/24 dev switch src 198.51.100.9
connect() {
    ip $2 link add lan type veth peer name n$1 netns fabric
    ip -n fabric link set n$1 master switch up
    ip $2 address add 10.0.0.$1/24 dev lan
    ip $2 link set lo up
    ip $2 link set lan up
    ip $2 route add default via 10.0.0.254
}
connect 1
connect 2 "-n n2"
hostname n1
echo 127.0.0.1 n1 n2 >>/etc/hosts
"""
SECOND_HOST = """
hostname n2
for directory in /var/lib/{docker,containerd,swarmpy,swarmpy-projects} /etc/swarmpy; do
    mkdir -p $directory /run/disk/n2$directory
    mount --bind /run/disk/n2$directory $directory
done
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev/shm
mkdir /run/lock
tr -d - </proc/sys/kernel/random/uuid >/run/machine-id
mount --bind /run/machine-id /etc/machine-id
mount --make-rshared /
echo 0 >/proc/sys/net/ipv4/ip_forward    # the engine sets FORWARD DROP only if it enables this
exec dockerd --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent=/n2
"""


@dataclass
class Node:
    guest: SystemdGuest
    name: str
    address: str
    pid: int
    """A process in the host's namespaces."""
    data_plane: str = "ipvs"

    def run(self, command):
        return self.guest.run(f"nsenter -t {self.pid} -m -u -n sh -ec {shlex.quote(command)}")

    def swarmpy(self, arguments):
        return self.run(f"{SWARMPY} {arguments}")

    def write(self, path, text):
        self.run(f"printf %s {shlex.quote(text)} >{path}")

    def use_data_plane(self, name):
        if name != self.data_plane:
            self.write("/var/lib/swarmpy/config.yaml", f"data_plane: {name}\n")
            self.swarmpy("restart")
            self.data_plane = name
        assert self.run("cat /var/lib/swarmpy/kernel-rules") == name


def start_swarm(guest):
    """Return a manager and a worker. Both use IPVS, on a kernel that no other node has prepared."""
    guest.run("sysctl -w kernel.randomize_va_space=0")  # QEMU can then reuse translated code
    guest.run(f"set -e{NETWORK}")
    guest.run(f"echo {shlex.quote(SECOND_HOST)} >/srv/n2.sh")
    guest.run("systemd-run -u n2 nsenter --net=/run/netns/n2 unshare -m -u bash -e /srv/n2.sh")
    pid = int(guest.run("systemctl show n2 -p MainPID --value"))
    guest.run(f"while [ $(cat /proc/{pid}/comm) != dockerd ]; do sleep 1; done")
    n1 = Node(guest, "n1", "10.0.0.1", 1)
    n2 = Node(guest, "n2", "10.0.0.2", pid)
    n2.run(f"until docker ps; do kill -0 {pid}; sleep 3; done")
    flags = "--runtime docker --data-plane ipvs"
    n1.swarmpy(f"init {flags} --advertise-addr {n1.address}")
    token = n1.swarmpy("token create --role worker --quiet")
    n2.swarmpy(f"join {n1.address}:2377 --token {token} {flags} --advertise-addr {n2.address}")
    return n1, n2
