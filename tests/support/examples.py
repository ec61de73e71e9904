"""Scales a property's own number of examples with the Hypothesis profile."""

from hypothesis import settings


def examples(count):
    """Return `count` in the full profile, which has 100 examples, and a fifth in the quick one."""
    return max(count * settings().max_examples // 100, min(count, 20))
