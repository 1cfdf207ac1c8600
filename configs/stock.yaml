# The nodes of `single`, with what tutorials, charts and CI scripts expect of a stock Kubernetes cluster. This is the
# default for `kubus run` and `pytest --kubus`. See docs/guides/existing-suites.md.
name: kubus

mirror_pods: true
system_workloads: true
cluster_info: true

controllers:
  use_service_account_credentials: true

nodes:
  m1:
    roles: [state, apiserver, scheduler, controller-manager]
  w1:
    roles: [kubelet, proxy, dns]
