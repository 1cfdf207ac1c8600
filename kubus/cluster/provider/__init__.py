"""The provider `docker`, which runs the nodes of a cluster as containers.

A container is a machine with an ordinary supervisor, and joins with a bundle. The host shares no files with it and has
no route to it. Everything except the published ports therefore goes through `docker exec`.

The host's data directory has the record, and what a client needs: a kubeconfig, and a config that lists the actors. In
a container, the same path is the machine's real data directory, so that messages name the right cluster.

docker       runs the `docker` command
daemon       decides whether a daemon can run nodes
host_checks  warns about the host's security modules, firewall and routes
host_network passes the host's proxies and CAs on
boundary     keeps other hosts from the containers
node_image   builds the containers' image from the Dockerfile, whose entry point is kubus-node.sh
layout       decides which containers a config gets, and what they run with
bundles      generates the keys with which the containers of a new cluster join it
record       the file in which the host keeps those decisions
resources    creates and finds the network, the volumes and the containers
lifecycle    starts, stops, upgrades, extends and purges a cluster
reconfiguration  decides how an existing cluster changes its config
host_ports   chooses the published ports
verification remembers that the containers of a daemon can start Pods
image_cache  the volume in which all clusters of a user cache pulled images
image_transfer  gives an added worker the images of the others
shared_files gives `docker exec` and `docker cp` the files of the node, which are in the volume
tree_users   pauses the processes that use a directory while it moves into the node
mount_slots  the spare bind mounts through which `docker cp` sees those files
file_server  the process in a container that keeps those mounts current
container_layer  saves the user's files of a container that is removed, with `layer_copy`
contents     names the user's data in volumes and containers, through `volume_listing`
host_files   copies files of the host into a container
session      runs a command in a container as if it ran on the host
sockets      forwards connections into a container, for the Python client, chaos runs and the dashboard
snapshots    keeps the snapshots of all containers in one file
restoration  creates a cluster from such a file
"""

FORWARDED_VARIABLE = "KUBUS_FORWARDED"  # tells a command in a container that the host says what happens to the data
NODE_VARIABLE = "KUBUS_NODE"  # selects the container of a command
