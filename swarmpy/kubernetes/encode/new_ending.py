"""Ends names that are made up: `generateName: run-` becomes run-x7kq2."""

from __future__ import annotations

import secrets

from swarmpy.kubernetes.encode.template import HASH_LETTERS

LENGTH = 5


def new_ending() -> str:
    return "".join(secrets.choice(HASH_LETTERS) for _ in range(LENGTH))
