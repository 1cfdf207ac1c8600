"""`kubus up`: from command-line options to a ready cluster.

options, plan                                      the requested options and config
checks, node_checks, pool_checks, network_checks   semantic validation of the config
default_nodes                                      completes a config without `nodes`
dns_placement                                      which nodes run the DNS server
pool_nodes                                         the roles and networks of pool nodes; Node names and Pod subnets
free_settings                                      chooses free ports and CIDRs
changes                                            rejects config changes that would lose existing data
kubernetes_version, downgrade                      choose the Kubernetes version, and reject a downgrade that loses data
registries                                         validates registry settings, and copies the files that they name
scheduler_config                                   validates the scheduler's plugins and profiles
manifests                                          applies the config's manifests
bringup                                            the startup sequence
records                                            the config that is recorded in the data directory
control_plane_user                                 the control plane's user, and the files that it must read
custom_users                                       which user each custom actor runs as
supervise, detach                                  run the supervisor in the foreground or in the background
remote_control                                     opens the supervisor to the control-plane machines
file_repair                                        recreates files that are removed while the cluster runs
readiness, pool_readiness                          wait until the cluster is usable
other_machines                                     startup checks for a cluster that spans several machines
after_reset                                        rejects or replaces outdated state, and distributes replaced keys
report, notify                                     progress reports for the user and for systemd
"""
