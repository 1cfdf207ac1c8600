"""Composes the actors into a running cluster, and administers that cluster.

exits            exit statuses of `kubus`
placement        the actors of a config, and the nodes on this machine
compose          turns a config into the supervisor's child specs
named_clusters   maps cluster names to data directories
client/          the client for a running cluster, used by the Python API and the command line
up/              `kubus up`: config validation, startup and readiness
nodes/           adding and removing nodes at run time
keys/            certificates, bus keys, kubeconfigs and bundles
redirection/     directs the user's programs to a cluster, and hides the user's other clusters
locking/         the lock that runs administrative commands one at a time
node_network/    network namespaces for nodes that share a machine
node_namespaces/  the mount, UTS and PID namespaces of such nodes
machine/         checks and installation of the machine's prerequisites
rootless/        real nodes for an ordinary user, in a user namespace
provider/        nodes as containers, for `kubus up --provider docker`
control_plane/   datastore membership, rolling restarts and failover
fork/            `kubus fork`
backup/          `kubus snapshot`
history/         `kubus history`
purge/           `kubus down --purge`
"""
