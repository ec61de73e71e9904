"""A real OpenID Connect provider on loopback: npm's oidc-provider, which requires PKCE."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urljoin

import pytest
import requests

from swarmpy.core.auth.sso import login_redirect_uri
from swarmpy.pb.sso_pb2 import SsoSettings

INSTALLED = Path(__file__).parents[2] / ".tools" / "oidc-provider"
SECRET = "canary-client-secret-0123456789ab"
ALICE = {"sub": "1", "email": "alice@example.com", "email_verified": True, "groups": ["shop-team"]}


class OidcProvider:
    def __init__(self, issuer: str, ca_file: Path | None) -> None:
        self.issuer = issuer
        self.redirect_uris = [login_redirect_uri()]
        self._verify = str(ca_file) if ca_file else True

    def settings(self, **changes) -> SsoSettings:
        usual = {"issuer": self.issuer, "client_id": "swarm", "client_secret": SECRET}
        return SsoSettings(**usual | changes)

    def behave(self, **changes) -> None:
        """Replace the provider's behavior.

        person           the claims of whoever signs in; None: they cancel
        key              the name of the only key that it publishes and signs with
        claims_in_token  put all claims into ID tokens, and not only into UserInfo
        token_claims     claims to replace in ID tokens, which keep a valid signature
        token_key        sign ID tokens with this key, "client secret" or "none" instead
        outage           "reset", "error", "page", "flood" or "hang"
        """
        usual = {"person": ALICE, "key": "first", "client_secret": SECRET}
        state = usual | {"redirect_uris": self.redirect_uris} | changes
        with self._session() as session:
            session.put(f"{self.issuer}/test", json=state, timeout=60).raise_for_status()

    def visit(self, url: str) -> str:
        """Act as a browser, and return the address outside the provider that it is sent to."""
        with self._session() as session:
            while url.startswith(f"{self.issuer}/"):
                response = session.get(url, allow_redirects=False, timeout=60)
                assert response.is_redirect, response.text
                url = urljoin(url, response.headers["Location"])
        return url

    def _session(self) -> requests.Session:
        session = requests.Session()
        session.trust_env, session.verify = False, self._verify
        return session


@contextmanager
def oidc_provider(
    key_and_certificate: Path | None = None, ca_file: Path | None = None
) -> Iterator[OidcProvider]:
    """Run a provider. With a key and a certificate, it serves HTTPS."""
    if not (shutil.which("node") and (INSTALLED / "node_modules").is_dir()):
        pytest.skip("oidc-provider is not installed: run scripts/install-test-tools")
    command = ["node", Path(__file__).with_name("server.mjs"), INSTALLED, key_and_certificate or ""]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        provider = OidcProvider(process.stdout.readline().strip(), ca_file)
        assert provider.issuer, "the provider did not start"
        provider.behave()
        yield provider
