"""The `kubus` command line. Each command is a module that defines a click `command`.

main              the entry point
overview          the list of commands, and the text of `kubus --help`
brief_help        the help of a command with many options
root              the click group, which imports each command on first use
lifecycle/        start, stop and back up a cluster
debugging/        inspect a cluster and inject faults
nodes/            manage nodes, datastore members, bundles and images
keys/             manage certificates, kubeconfigs and encryption at rest
program/          replacements for kind and envtest, examples, version and shell completion
provider/         the commands for a cluster whose nodes are containers
shared_options    shared options, output and error exits
kubectl_context   the cluster of a command that names none
parameter_types   validated names and paths
admin_lock        the lock that administrative commands take
running_cluster   connections to the running cluster
snapshot_contents  the output about a snapshot's volumes and images
"""

# The keys of what `root` passes to the commands in click's `Context.meta`
ARGUMENTS_KEY = "arguments"  # the command line after `kubus`
ROUTER_KEY = "router"  # runs a command in a cluster's containers; it depends on the commands, so they cannot import it
