"""Builds the images of a commit: its inputs on the leader, and the build on a node."""
