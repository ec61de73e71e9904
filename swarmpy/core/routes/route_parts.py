"""Names the routes of an object that needs several: shop_web, shop_web_2, shop_web_3.

Kubernetes names cannot contain "_", so these names never collide with another object's.
"""

from collections.abc import Collection


def part_name(owner: str, number: int) -> str:
    """Return the name of an object's route, counted from 1."""
    return owner if number == 1 else f"{owner}_{number}"


def is_further_part(name: str, owners: Collection[str]) -> bool:
    """Return whether `name` is the second or a later route of one of the `owners`."""
    owner, _, number = name.rpartition("_")
    return number.isdecimal() and owner in owners
