"""Strategies for the built-in kinds: defaulting, validation and update rules.

pods/, workloads/, networking/, storage/, devices/     Pods, workloads, Services, volumes, DRA
access/, admission/                                    RBAC, reviews, certificates, webhooks, policies
cluster, configuration, event                          Namespace, Node, Lease, ConfigMap, Secret, ServiceAccount, Event
status_strategy                                        the base strategy for kinds with a status subresource
scale                                                  the scale subresource
type_rules                                             rules for types that several kinds share
"""
