"""Discovery of and communication with kubelet plugins: CSI drivers, DRA drivers and device plugins.

watcher         polls plugins_registry and passes each plugin to the handler for its type
plugin          plugin records, errors and the handler interface
connection      the gRPC client for a plugin
server          the gRPC server for the kubelet's own sockets
proto/          the protobuf messages
"""
