# The config `ha` with simulated workers, and with a replica of the operator on each control-plane node.
apiserver: {port: 6444, shutdown_delay_s: 1.0}
balancer: {port: 6443}
nodes:
  m1: &master
    roles: [state, apiserver, scheduler, controller-manager]
    actors: {cronjobs: "cronjob:CronJobs"}
  m2: *master
  m3: *master
  w1: {roles: [kubelet, balancer], runtime: simulated}
  w2: {roles: [kubelet], runtime: simulated}
