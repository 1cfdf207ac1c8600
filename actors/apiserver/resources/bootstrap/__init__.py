"""The objects that every cluster starts with.

system_objects                            creates them, and repairs them after an upgrade
service_network                           the default ServiceCIDR
kubernetes_service, endpoint_reconciler   the default/kubernetes Service and its endpoints
policy, rbac_reconciliation               the default RBAC policy and its reconciliation
system_roles, controller_roles            the upstream ClusterRoles
rules                                     helpers for writing RBAC rules
"""
