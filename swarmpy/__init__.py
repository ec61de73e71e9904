"""SwarmPy is a container orchestrator in the style of Docker Swarm."""

import os
from importlib import import_module
from typing import Any

__version__ = "0.8.0.dev0"
__all__ = ["Client", "SyncClient", "__version__"]

_SDK = {"Client": "swarmpy.client.client", "SyncClient": "swarmpy.client.sync"}
"""Imported lazily, so that `import swarmpy` is fast. The types are in __init__.pyi."""

# gRPC reads these variables once on import, so they must be set before it is imported.
# It has no "TLS 1.3 only" option. Allowing only an RSA cipher suite has the same effect: TLS 1.2
# cannot use it with our ECDSA certificates, and the setting does not affect TLS 1.3.
os.environ.setdefault("GRPC_SSL_CIPHER_SUITES", "ECDHE-RSA-AES128-GCM-SHA256")
# Otherwise gRPC writes a line to stderr for every failed handshake.
os.environ.setdefault("GRPC_VERBOSITY", "ERROR")


def __getattr__(name: str) -> Any:
    if name not in _SDK:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(_SDK[name]), name)
