"""What SwarmPy's processes need from Linux: system calls, inherited sockets and supervision."""
