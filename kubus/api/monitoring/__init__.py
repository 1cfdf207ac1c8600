"""Prometheus endpoints of the scheduler, controller manager, proxy and DNS server.

targets         where each component serves its metrics, and the labels by which Services select it
collectors      metrics that several components have in common
server          the listener of a component, and its plain HTTP server
secure_server   its HTTPS server, which is imported for the first connection
"""
