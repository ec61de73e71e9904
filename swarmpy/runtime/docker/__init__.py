"""The runtime that runs tasks as Docker containers."""
