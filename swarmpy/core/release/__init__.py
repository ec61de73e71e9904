"""The history of a stack, the judging of its releases, and their rollback. See README.md."""
