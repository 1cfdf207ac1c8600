"""The data plane of the built-in Ingress controller. It is imported when the Ingress Service appears.

haproxy          follows the routing table, and reports problems
processes        starts and replaces HAProxy as a child process of the proxy actor
haproxy_config   renders a routing table as HAProxy's configuration
"""
