"""Network namespaces that let several nodes on one machine behave like separate machines.

addressing      chooses the node network and each node's address
joining         applies that choice at startup and when nodes are added
desired_state   the bridge, namespaces, veth pairs and rules that should exist
kernel          creates them
"""
