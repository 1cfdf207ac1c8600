"""The built-in admission plugins.

namespace_lifecycle            rejects new objects in a missing or terminating namespace
service_account, priority      set Pod fields from its ServiceAccount and PriorityClass
pod_runtime                    RuntimeClass and AlwaysPullImages
networking                     DefaultIngressClass and DenyServiceExternalIPs
persistent_volumes             default StorageClass, resizing and in-use protection
certificates, rbac             permission checks for signing certificates and granting roles
limit_ranger, resource_quota   LimitRanger and ResourceQuota
device_admin_access            allows admin access to devices only in labeled namespaces
node_restriction               limits what a kubelet can write
taints_and_topology            default taints, tolerations and topology labels
settings                       enabled plugins and the AdmissionConfiguration
"""
