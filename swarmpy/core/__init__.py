"""Pure decision logic: (current state, desired state, now) -> actions."""
