"""The agent, which runs on every node and executes the tasks assigned to it."""
