"""The demo server that the example for the process runtime starts."""
