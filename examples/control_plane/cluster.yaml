# Like the config `ha`, but a lost leader or node is noticed within seconds.
controllers:
  lease_duration_s: 4
  renew_deadline_s: 3
  retry_period_s: 0.5
  node_monitor_period_s: 0.5
  node_monitor_grace_period_s: 5
  pod_eviction_toleration_s: 1

nodes:
  m1: &master
    roles: [state, apiserver, scheduler, controller-manager]
  m2: *master
  m3: *master
  w1: &worker
    roles: [kubelet, proxy]
    own_network: true
    kubelet: {lease_renew_s: 0.5}
  w2: *worker
