"""`swarmpy login`: gets a short-lived credential through the swarm's single sign-on provider."""

import asyncio
import os
import queue
import re
import sys
import webbrowser
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Final

import typer

from swarmpy.cli.commands.access import client_setup
from swarmpy.cli.commands.access.login_redirect import receiving
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render, time
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.identity import read_identity
from swarmpy.core.auth import sso
from swarmpy.errors import InvalidInput, TimedOut
from swarmpy.pb.sign_in_pb2 import BeginSignIn, FinishSignIn, SignInRequest, SignInResponse
from swarmpy.rpc.address import join_address, split_address
from swarmpy.rpc.sign_in_client import send_step
from swarmpy.security.certificates import digest_of, new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.trust import split_roots

app = command_app()

CLUSTER_PORT: Final = 2377
REGISTRY_HINT: Final = "for an image registry, use swarmpy registry login"
FIRST_LOGIN: Final = f"run the login command that swarmpy sso show prints; {REGISTRY_HINT}"


@dataclass(frozen=True, slots=True)
class _Swarm:
    """Where to sign in, and under which name to store the credential."""

    name: str
    addresses: tuple[str, ...]
    ca_digests: tuple[str, ...]

    def send(self, request: SignInRequest) -> tuple[str, SignInResponse]:
        now_s = time.now_ms() / 1000
        return asyncio.run(send_step(self.addresses, self.ca_digests, request, now_s))


@app.command()
def login(  # noqa: PLR0913  one parameter per option
    managers: Annotated[
        str,
        typer.Argument(
            metavar="[HOST[:PORT]]",
            help="Cluster port of a manager; separate several with commas. Default: the swarm of "
            "the current context.",
        ),
    ] = "",
    *,
    ca_digest: Annotated[
        str,
        typer.Option(metavar="DIGEST", help="Identifies the swarm at HOST. From swarmpy sso show."),
    ] = "",
    name: Annotated[
        str,
        typer.Option(
            "--name", metavar="NAME", help="Name of the three contexts. Default: sso-HOST."
        ),
    ] = "",
    browser: Annotated[
        bool,
        typer.Option(
            "--browser/--no-browser",
            help="Use a browser on this host. Otherwise, sign in elsewhere and paste the address "
            "that the provider redirects to.",
        ),
    ] = True,
    port: Annotated[
        int, typer.Option(min=1, max=65535, help="Local port of the redirect URI.")
    ] = sso.LOGIN_PORT,
    username: Annotated[str, typer.Option("--username", "-u", hidden=True)] = "",
    password: Annotated[str, typer.Option("--password", "-p", hidden=True)] = "",
    password_stdin: Annotated[bool, typer.Option("--password-stdin", hidden=True)] = False,
) -> None:
    """Log in to a swarm with single sign-on.

    This writes a context, a kubeconfig and a Docker context with a short-lived credential. Its
    private key never leaves this host. For an image registry, use swarmpy registry login.
    """
    if username or password or password_stdin:
        raise InvalidInput("swarmpy login takes no user name or password", remedy=REGISTRY_HINT)
    swarm = _new_swarm(managers, ca_digest) if managers or ca_digest else _current_swarm()
    begin = BeginSignIn(redirect_uri=sso.login_redirect_uri(port))
    address, begun = swarm.send(SignInRequest(begin=begin))
    addresses = tuple(dict.fromkeys([address, *swarm.addresses]))
    swarm = replace(swarm, name=name or swarm.name, addresses=addresses)
    client_setup.check_clients(swarm.name, begun.cluster_id)
    response = _through_browser(begun, port) if browser else _pasted(begun)
    key_pem, csr_pem = new_key_and_csr()
    finish = FinishSignIn(attempt=begun.attempt, response=response, csr_pem=csr_pem)
    address, person = swarm.send(SignInRequest(finish=finish))
    identity = NodeIdentity.read(person.certificate_pem, key_pem, person.ca_certificate_pem)
    known = [*swarm.addresses, *(manager.raft_address for manager in person.managers)]
    client_setup.set_up_clients(
        swarm.name,
        identity,
        person.managers,
        namespace=person.namespace or "default",
        address=_api_address(address, person),
        description=person.user,
        sign_in=",".join(dict.fromkeys(known)),
    )
    render.echo(
        f"Logged in as {person.user}, with the groups: {', '.join(person.groups) or 'none'}. "
        f"The credential expires in {time.remaining(int(identity.expires_at_s * 1000))}."
    )


def _new_swarm(managers: str, ca_digest: str) -> _Swarm:
    if not (managers and ca_digest):
        raise InvalidInput(
            "the first login needs both a manager's address and --ca-digest", remedy=FIRST_LOGIN
        )
    digest = ca_digest.lower().removeprefix("sha256:")
    if not re.fullmatch("[0-9a-f]{64}", digest):
        raise InvalidInput(
            "invalid --ca-digest: expected sha256: and 64 hex digits", remedy=FIRST_LOGIN
        )
    addresses = tuple(
        one if re.search(r":\d+$", one) else f"{one}:{CLUSTER_PORT}" for one in managers.split(",")
    )
    hosts = [split_address(address)[0] for address in addresses]
    return _Swarm("sso-" + re.sub(r"[^a-zA-Z0-9.]+", "-", hosts[0]), addresses, (digest,))


def _current_swarm() -> _Swarm:
    context = selected_context()
    if context is None or not context.sign_in:
        raise InvalidInput("the current context is not from single sign-on", remedy=FIRST_LOGIN)
    roots = split_roots(read_identity(Path(context.identity)).ca_certificate_pem)
    return _Swarm(context.name, tuple(context.sign_in.split(",")), tuple(map(digest_of, roots)))


def _through_browser(begun: SignInResponse, port: int) -> str:
    with receiving(port, begun.state) as responses:
        render.note(
            "Sign in at this address. If your browser is on another host, use --no-browser."
        )
        render.note(begun.authorization_url)
        # Without a display, Python would start a text browser in this terminal.
        if sys.platform != "linux" or {"BROWSER", "DISPLAY", "WAYLAND_DISPLAY"} & {*os.environ}:
            webbrowser.open(begun.authorization_url)
        try:
            return responses.get(timeout=sso.ATTEMPT_TTL_S)
        except queue.Empty:
            raise TimedOut(
                f"the provider did not redirect to this host within {sso.ATTEMPT_TTL_S} s",
                remedy=f"check that {sso.login_redirect_uri(port)} is registered at the provider",
            ) from None


def _pasted(begun: SignInResponse) -> str:
    render.note("Sign in at this address:")
    render.note(begun.authorization_url)
    render.note("The browser then fails to load a page on localhost. Paste its address here:")
    if query := sys.stdin.readline(sso.TEXT_MAX * 8).strip().partition("?")[2]:
        return query
    raise InvalidInput(
        "invalid address: expected one that contains ?code=", remedy="run swarmpy login again"
    )


def _api_address(reached: str, person: SignInResponse) -> str:
    """Return the API of the manager that responded. It may be behind a NAT or a DNS name."""
    same = (manager for manager in person.managers if manager.raft_address == reached)
    port = split_address(next(same, person.managers[0]).api_address)[1]
    return join_address(split_address(reached)[0], port)
