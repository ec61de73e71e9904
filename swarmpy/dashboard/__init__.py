"""The web dashboard: a Starlette app on the SDK, and its built front end."""
