"""Tracks whose permissions apply to the native objects that are derived from a stored object."""

from typing import Final

from swarmpy.manager.auth.admission import CALLER
from swarmpy.pb.objects_pb2 import KubernetesAuthor, KubernetesObject

MIGRATED: Final = KubernetesAuthor(user="system:migrated")
"""The author of a migrated object. The real one is unknown, so this user has no permissions.

That is enough to derive the object again, because only what a derivation adds needs a permission.
"""


def current_author() -> KubernetesAuthor:
    """Return the user whose call is being served."""
    call = CALLER.get()
    return KubernetesAuthor() if call is None else call.author


def add_author(row: KubernetesObject, author: KubernetesAuthor) -> None:
    """Record a change by `author`. Call it before `row.waiting` is updated.

    Content that has not taken effect has not been admitted either. Its authors are kept, or an
    administrator who adds a label would lend it their permissions.
    """
    pending = [one for one in row.authors if one.user and one != MIGRATED] if row.waiting else []
    if author not in pending and (author.user or not pending):
        pending.append(author)
    authors = [KubernetesAuthor(user=one.user, groups=one.groups) for one in pending]
    del row.authors[:]
    row.authors.extend(authors)
