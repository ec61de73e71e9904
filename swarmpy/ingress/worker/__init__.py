"""The worker process, which proxies requests on an epoll loop."""
