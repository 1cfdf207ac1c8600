"""The HTTP health checks that the proxy serves for external load balancers."""
