"""Finds the connections to lost tasks, and resets each at its client. All calls block.

A client on this host has a socket in the host's namespace or in a container's. That includes the
ingress and the mesh router, which pass the error on. If nftables or IPVS has translated a
connection, conntrack has its task, and it is from another machine if no socket belongs to it.
"""

import errno
import math
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from swarmpy.core.network.lost_tasks import Destination, Resets
from swarmpy.dataplane.connections import client_sockets, open_sock_diag
from swarmpy.dataplane.mesh.client_namespaces import bridged_namespaces
from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.conntrack import Translated, delete_flows, translated_connections
from swarmpy.dataplane.resets.local import abort_sockets
from swarmpy.dataplane.resets.remote import reset_clients

_UNAVAILABLE = frozenset({errno.EPERM, errno.EPROTONOSUPPORT, errno.EINVAL, errno.EOPNOTSUPP})


def reset_all(resets: Resets, began_s: float) -> int:
    """Return the number of connections that were reset. The times in `resets` end at `began_s`.

    Raises:
        OSError: some could not be reset. The others have been.
    """

    def is_stale(server: Destination, silent_s: float) -> bool:
        needed_s = resets.get(server, resets.get(Destination(server.address)))
        return needed_s is not None and max(0, silent_s - (time.monotonic() - began_s)) >= needed_s

    flows = _translated({key.address for key in resets})
    remote = {(one.client, one.frontend): one for one in flows if is_stale(one.backend, math.inf)}
    count = 0
    errors: list[OSError] = []
    for namespace in (None, *bridged_namespaces().values()):
        with _collecting(errors), closing(open_sock_diag(namespace)) as sock_diag:
            stale = []
            for sock in client_sockets(sock_diag):
                flow = remote.pop((sock.local, sock.peer), None)
                if is_stale(sock.peer if flow is None else flow.backend, sock.silent_s):
                    stale.append(sock)
            abort_sockets(sock_diag, stale)
            count += len(stale)
    if connected := [one for one in remote.values() if one.is_open]:
        dead = [one for one in connected if is_stale(one.backend, one.silent_s)]
        with _collecting(errors):
            count += reset_clients(dead, doubtful=set(connected).difference(dead))
        with closing(Netlink(NETFILTER)) as netfilter:
            delete_flows(netfilter, dead)  # a client that missed the reset gets one when it sends
    if errors:
        raise errors[0]
    return count


def _translated(backends: set[str]) -> list[Translated]:
    """A node that has no access to conntrack uses the mesh router, which translates nothing."""
    try:
        with closing(Netlink(NETFILTER)) as netfilter:
            return list(translated_connections(netfilter, backends))
    except OSError as error:
        if error.errno not in _UNAVAILABLE:
            raise
        return []


@contextmanager
def _collecting(errors: list[OSError]) -> Iterator[None]:
    try:
        with suppress(FileNotFoundError, ProcessLookupError):  # a container has just exited
            yield
    except OSError as error:
        errors.append(error)
