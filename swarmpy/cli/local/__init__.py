"""Commands that act on the local host: its daemon, state directory and keys."""
