"""Checks and setup of the local machine.

machine_facts, doctor     gather facts about the machine and evaluate them
sandbox_check             asks the kubelets to start a test sandbox
findings                  the problems that `kubus status` shows
runtime_health            checks that shims and Docker daemons respond
collisions                finds routes that overlap the cluster's CIDRs
install, kubectl          install missing programs
node_choice               chooses between the providers and simulated nodes
runtime_choice            checks that containers can run
simulate                  converts a config's nodes to simulated ones
confinement               root inside a container or `ip netns exec`
service                   the systemd unit
relocation, disks         moved data directories, and disks mounted in them
"""
