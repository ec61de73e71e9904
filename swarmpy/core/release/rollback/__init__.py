"""The automatic rollback of a stack. ../README.md has its timeline."""
