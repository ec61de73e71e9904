"""Real and minimal servers that tests run on the local host."""
