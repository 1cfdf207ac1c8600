# The conditions of a host that kind handles or documents, and what Kubus does about each. They come from kind's known
# issues, its Docker provider and its node's entry point, at commit fed26882. The answers are model-labelled.
#
#   handled   the test that shows it
#   reported  the test of the refusal or warning; `up` and `doctor` share the checks of the daemon
#   absent    why it cannot arise

known issues:
  kubectl is too old or too new: {reported: &doctor kubus/cluster/test_doctor.py::test_one_problem_fails_exactly_one_check}
  Docker from snap cannot read temporary files: {absent: Archives and build contexts reach `docker` as standard streams.}
  Docker has little memory: {reported: &daemon kubus/test_platforms.py::test_each_condition_of_a_daemon_is_one_problem}
  Docker's disk is full: {reported: *doctor}
  inotify instances run out: {reported: *doctor}
  The user may not use Docker: {reported: kubus/cluster/test_provider_commands.py::test_a_start_that_cannot_work_creates_nothing}
  daemon.json sets init: {absent: "A container is created with --init=false."}
  Windows containers: {reported: *daemon}
  Another architecture: {reported: *daemon}
  An emulated architecture: {reported: kubus/test_platforms.py::test_only_another_default_platform_is_refused}
  An image is loaded into the wrong cluster: {absent: "It is a missing --name, and no condition of the host."}
  Docker runs in an unprivileged LXC container, as on ChromeOS:
    reported: &host kubus/cluster/test_provider_host_checks.py::test_a_setting_of_a_local_daemons_machine_is_a_warning
  The host's AppArmor profiles confine programs in Pods: {reported: *host}
  Docker forwards no IPv6 ports: {absent: The cluster's Docker network has only IPv4.}
  The root file system's device is missing: {absent: The kubelet measures a file system by its path.}
  firewalld drops the traffic between containers: {reported: *host}
  SELinux of Fedora 33 refuses privileged containers: {reported: *host}
  The host has no route to containers: {handled: &default containers/e2e/long_provider.py::test_a_default_cluster_serves_the_host_and_survives_restarts}
  The kernel has no cgroup namespaces: {reported: *daemon}
  WSL2's cgroups refuse a process: {reported: *daemon}
  Docker's subnet overlaps the cluster's: {reported: kubus/test_platforms.py::test_dockers_subnet_must_fit_the_cluster}
  Docker's subnet overlaps a VPN's:
    reported: containers/e2e/long_provider_platforms.py::test_up_and_doctor_warn_about_a_vpn_that_connects_later

provider:
  The shell has a proxy: {handled: &company containers/e2e/long_provider_platforms.py::test_the_build_and_the_nodes_use_the_proxy_the_ca_and_the_mtu}
  Docker's client config has a proxy: {handled: *company}
  The daemon has a smaller MTU: {handled: *company}
  The daemon restarts: {handled: *default}
  Podman answers for Docker: {reported: containers/e2e/long_provider_platforms.py::test_podman_is_refused_before_anything_is_created}
  Docker is older than 20.10: {reported: *daemon}
  userns-remap: {reported: *daemon}
  Rootless Docker without delegated controllers: {reported: *daemon}
  Btrfs, ZFS and XFS need /dev/mapper: {absent: The kubelet measures a file system by its path.}
  fuse-overlayfs needs /dev/fuse: {absent: The fallback is the native snapshotter.}
  The daemon has no IPv6: {absent: The cluster's Docker network has only IPv4.}
  Two commands create the same network: {handled: kubus/test_platforms.py::test_two_clusters_can_create_kinds_network_at_once}

entry point:
  A low limit on open files: {handled: runtime/test_open_files.py::test_a_command_does_not_inherit_the_shells_limit}
  overlayfs cannot be mounted: {handled: containers/e2e/test_image_platforms.py::test_build_pull_and_restore_on_overlayfs}
  OOM scores cannot be lowered: {reported: *doctor}
  AUFS keeps `mount` busy: {absent: The entry point does not modify that program.}
  systemd needs a read-only /sys: {absent: A node has neither systemd nor udev.}
  Mounts do not propagate: {handled: containers/nodes/test_node_namespaces.py::test_a_mount_propagates_within_its_node_only}
  The root of cgroup v2 has processes:
    handled: kubus/cluster/test_provider_commands.py::test_a_containers_cgroup_gets_its_controllers_although_a_command_enters_it_meanwhile
  cgroup v1 without a namespace: {absent: "A container is created with --cgroupns=private."}
  cgroup v1 has the controller misc:
    handled: actors/kubelet/containerd/test_node.py::test_a_pods_cgroup_is_also_removed_from_a_hierarchy_that_only_the_oci_runtime_knows
  Nodes share the image's machine ID: {handled: containers/nodes/test_node_namespaces.py::test_a_node_has_its_own_identity_and_logs}
  Nodes share the product UUID: {handled: kubus/test_platforms.py::test_nodes_that_share_hardware_report_their_own_uuid}
  The product name suggests a cloud: {absent: Kubus has no code for cloud providers.}
  The host uses legacy iptables: {absent: "Kubus writes its own nftables tables, and does not rewrite Docker's rules."}
  Docker's name server is on a loopback address: {handled: *company}
  A container's address changes: {absent: Addresses are fixed.}
