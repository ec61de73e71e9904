"""Sample services in two stacks, as one node receives them.

network front   shop_web (with a VIP), shop_db, blog_web, lone
network back    shop_db (stateful, headless), shop_cache (alias "store")
network far     secret
"""

from collections.abc import Iterable

from swarmpy.core.dns.records import ClientScope
from swarmpy.core.dns.zone import Zone
from swarmpy.pb.dispatcher_pb2 import Frontend, ServiceEndpoints, ServiceMember, ServiceNetwork
from swarmpy.pb.objects_pb2 import NetworkAddress, Task
from swarmpy.pb.types_pb2 import PROTOCOL_SCTP, PROTOCOL_UDP, PortConfig

NETS = {"front": "10.1.0.", "back": "10.2.0.", "far": "10.3.0."}


def service(
    name: str,
    stack: str,
    networks: dict[str, int],
    tasks: Iterable[int] = (),
    *,
    aliases: Iterable[str] = (),
    ports: Iterable[PortConfig] = (),
    stateful: bool = False,
) -> ServiceEndpoints:
    """Return a service. `networks` gives the last byte of its VIP on each, or 0 for none."""
    short = name.removeprefix(f"{stack}_")
    return ServiceEndpoints(
        id=f"id-{name}",
        name=name,
        stack=stack,
        networks=[
            ServiceNetwork(
                network_id=key,
                name=f"net_{key}",
                virtual_address=f"{NETS[key]}{vip}" if vip else "",
                aliases=aliases,
            )
            for key, vip in networks.items()
        ],
        members=[
            ServiceMember(
                task_id=f"{name}-{number}",
                node_id="n1",
                name=f"{name}-{ordinal}" if stateful else "",
                addresses=[
                    NetworkAddress(
                        network_id=key,
                        address=f"{NETS[key]}{number}/24",
                        aliases=[
                            *aliases,
                            *([f"{name}-{ordinal}", f"{short}-{ordinal}"] if stateful else []),
                        ],
                    )
                    for key in networks
                ],
            )
            for ordinal, number in enumerate(tasks)
        ],
        frontends=[Frontend(port=port) for port in ports],
    )


HTTP = PortConfig(name="http", target=8080)
S1AP = PortConfig(name="s1ap", target=36412, protocol=PROTOCOL_SCTP)
STATS = PortConfig(name="stats", target=8125, protocol=PROTOCOL_UDP)

SERVICES = (
    service("shop_web", "shop", {"front": 200}, [11, 12, 13], ports=[HTTP, STATS, S1AP]),
    service("shop_db", "shop", {"front": 0, "back": 0}, [21, 22], stateful=True, ports=[HTTP]),
    service("shop_cache", "shop", {"back": 201}, [31], aliases=["Store"]),
    service("blog_web", "blog", {"front": 202}, [41]),
    service("blog_green", "blog", {"front": 203}, [42], aliases=["site"]),
    service("blog_blue", "blog", {"front": 204}, [43], aliases=["site"]),
    service("lone", "", {"front": 205}, [51]),
    service("idle", "", {"front": 0}),
    service("asleep", "", {"front": 206}),
    service("secret", "", {"far": 207}, [61]),
)
ZONE = Zone(SERVICES)

SHOP = ClientScope(("front", "back"), "shop")
BLOG = ClientScope(("front",), "blog")
STACKLESS = ClientScope(("front",))


def task(number: int, *, service_id: str = "id-shop_web", network: str = "front") -> Task:
    """Return a task of this node with one address."""
    address = NetworkAddress(network_id=network, address=f"{NETS[network]}{number}/24")
    return Task(id=f"t{number}", service_id=service_id, addresses=[address])
