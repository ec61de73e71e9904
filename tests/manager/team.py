"""The two tenants' managers with a TLS port, at which users present real certificates."""

import time
from contextlib import AsyncExitStack, asynccontextmanager

from swarmpy.client.client import Client
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_STATE_READY
from swarmpy.rpc.grpc_transport import GrpcTransport
from swarmpy.security.certificates import new_key_and_csr
from swarmpy.security.invitations import Invitation
from swarmpy.security.node_identity import NodeIdentity
from tests.manager.one_manager import AUTHORITY
from tests.manager.tenants import tenants


class Team:
    """`address` is the follower's, so every call of a user is forwarded."""

    def __init__(self, swarm, address, cleanup):
        self.store, self.admin, self.ed = swarm.store, swarm.admin, swarm.ed
        self.managers, self.address, self._cleanup = swarm.managers, address, cleanup

    async def connect(self, identity):
        client = await Client.connect(self.address, identity=identity)
        return await self._cleanup.enter_async_context(client)

    async def accept(self, added):
        invited = await self.connect(Invitation.parse(added.invitation).identity)
        return await invited.accept_invitation()

    async def member(self, name, role, namespace="a"):
        """Add a user, and return a client with its credential."""
        added = await self.admin.add_user(name, namespace, role=role)
        return await self.connect((await self.accept(added)).identity)


def manager_identity(authority=AUTHORITY):
    key_pem, csr_pem = new_key_and_csr()
    certificate_pem = authority.sign(
        csr_pem, node_id="m2", role=NODE_ROLE_MANAGER, cluster_id="c1", ttl_s=600, now_s=time.time()
    )
    return NodeIdentity.read(certificate_pem, key_pem, authority.ca_certificate_pem)


@asynccontextmanager
async def team(audit_dir=None):
    async with tenants(audit_dir) as swarm, AsyncExitStack() as cleanup:
        async with swarm.store.update() as tx:
            for node_id in ("m1", "m2"):
                with tx.nodes.edit(node_id) as node:
                    node.status.state = NODE_STATE_READY
                    node.manager.kubernetes_address = f"{node_id}:6443"
                    node.manager.docker_address = f"{node_id}:2374"
        identity = manager_identity()
        register = swarm.managers.managers["m2"].register
        server = await GrpcTransport(lambda: identity).serve("127.0.0.1:0", register)
        cleanup.push_async_callback(server.stop, 0)
        yield Team(swarm, server.address, cleanup)
