"""A fake for each interface to the outside."""
