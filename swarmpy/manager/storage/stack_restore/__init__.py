"""Restores all data of a stack together with its revision."""
