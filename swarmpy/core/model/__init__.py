"""Action types, events, and helpers that interpret tasks, services, nodes and volumes."""
