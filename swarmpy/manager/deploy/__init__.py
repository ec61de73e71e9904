"""Deploys stacks, records their revisions and rolls them back. See core/release/README.md."""
