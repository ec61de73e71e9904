"""The handlers for stacks and their variables."""
