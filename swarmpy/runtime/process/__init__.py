"""The runtime that runs tasks as host processes, without images or isolation."""
