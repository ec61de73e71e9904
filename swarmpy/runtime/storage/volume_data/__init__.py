"""Reads and writes the files of local volumes: archives, and copies between nodes."""
