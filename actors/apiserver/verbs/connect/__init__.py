"""Subresources that use a long-lived connection: exec, attach, port-forward and proxy.

    connect                                    validates and upgrades exec, attach and portforward requests
    command                                    relays a command's streams and reports its exit status
    port_forward, port_channels                port forwarding over SPDY and over WebSocket
    upgraded_connection, websocket, channels   upgraded connections and their protocols
    websocket_watch                            watches and logs over WebSocket
    proxy, target                              pods/proxy, services/proxy and nodes/proxy, and their targets
    pipe, exchange, proxied_response           the connection to a proxied server, and its response
    external_kubelet                           the HTTPS client for kubelets that are not on the bus

Traffic to a Pod goes through a bus stream to its kubelet, if that kubelet is an actor.
"""
