"""Verifies servers outside the swarm with the rules of curl and Go, which accept private CAs.

Python and urllib3 set VERIFY_X509_STRICT by default. It refuses a CA without a key usage, which is
what a plain `openssl req -x509` creates. Without that flag, the chain of signatures, the validity
period and the server's name are still verified.
"""

import ssl
from typing import Any

_strict_context = ssl.create_default_context  # noqa: TID251


def default_context(*args: Any, **kwargs: Any) -> ssl.SSLContext:
    """Return the result of `ssl.create_default_context`, without VERIFY_X509_STRICT."""
    context = _strict_context(*args, **kwargs)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def relax_libraries() -> None:
    """Remove the flag from the contexts that libraries create for themselves from now on.

    This affects the whole process, so code that runs in a program of the SDK must not call it.
    """
    from urllib3.util import ssl_  # noqa: PLC0415  ingress workers do not load urllib3

    ssl.create_default_context = default_context  # noqa: TID251
    vars(ssl_)["VERIFY_X509_STRICT"] = 0
