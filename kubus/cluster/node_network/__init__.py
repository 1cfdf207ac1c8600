"""Network namespaces that let several nodes on one machine behave like separate machines.

addressing          chooses the node network and each node's address
address_assignment  applies that choice at startup and when nodes are added
desired_state       the bridge, namespaces, veth pairs and rules that should exist
kernel              creates them
port_mappings       forwards ports of the machine to nodes
resolver_relay      relays DNS queries from the nodes to a name server on the host's loopback address
"""
