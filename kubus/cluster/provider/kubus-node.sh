#!/bin/bash
# `kubus-node`, the part of the provider that runs inside a node container. $KUBUS_DATA_DIR is the container's volume.
set -euo pipefail
state=/run/kubus-node # on a tmpfs, so it is empty after each start of the container
verified=/var/cache/kubus/verified-runtimes # see verification.py
network=/var/cache/kubus/host-network       # see host_network.py; it also serves a start by the daemon
config=/var/cache/kubus/config              # see reconfiguration.py
mkdir -p $state $verified $network
# Docker has put the sources of its mounts into the volume, which Kubus would refuse as somebody else's directory.
[ -e "$KUBUS_DATA_DIR/kubus-data-dir" ] || (umask 077 && : >"$KUBUS_DATA_DIR/kubus-data-dir")
POLL_S=0.05     # a shell can only poll for another shell's process; this delays the end of a command unnoticeably
START_POLLS=100 # 5 s for the host's second `docker exec`, after which the host is taken to have died before it

# The container's main process. It does what a machine's init system would do.
boot() {
  trap halt TERM
  # A new container waits for the host's settings. After a failure, the host's `kubus up` tries again, and shows the error.
  if has_joined && [ -e $network/variables ]; then kubus-node up & fi
  sleep infinity &
  wait $!
}

# The node adopts the files that the container has lent it only after every process that could write to them is gone.
halt() {
  kubus down || true
  if [ $PPID = 1 ] && [ -e /.dockerenv ]; then # the container's other processes would die with this one anyway
    kill -KILL -1 2>/dev/null || true
    share_files stop
  fi
  exit
}

has_joined() {
  test -e "$KUBUS_DATA_DIR/cluster.json"
}

# Starts the supervisor unless it is ready. The standard input has the host's CAs, and for the first start the bundle.
up() {
  exec 3>$state/lock
  flock 3
  [ -e $state/shared ] || mount --make-rshared / # for the node's shared files, and volumes with mount propagation
  share_files start </dev/null 3>&-
  [ -z "${KUBUS_HOST_DIRECT-}" ] || store_host_network
  if [ -e $state/ready ] && is_running; then return; fi
  rm -f $state/ready
  use_host_network
  keep_out_other_hosts
  if ! has_joined; then
    (umask 077 && cat >$state/bundle)
    set -- --bundle $state/bundle
  fi
  local name
  [ ! -e $config ] || set -- "$@" --config $config/cluster.json $(printf ' --only=%s' $(<$config/nodes))
  for name in ${KUBUS_VERIFIED_RUNTIMES-}; do : >"$verified/$name"; done
  make_node_private
  kubus up --detach --quiet --private-host-paths "$@" 3>&-
  for name in $verified/*; do [ ! -e "$name" ] || echo "verified runtime ${name##*/}"; done
  link_paths
  touch $state/ready
}

is_running() {
  has_joined && ! flock --shared --nonblock "$KUBUS_DATA_DIR/lock" true
}

# containerd reads its proxies and CAs only when it starts, so a change stops the supervisor. The Pods keep running.
store_host_network() {
  local name
  head --bytes "$KUBUS_HOST_CA_BYTES" >$state/ca.crt
  sha256sum --check --quiet <<<"$KUBUS_HOST_CA_DIGEST $state/ca.crt" # the host may have died
  cat /etc/ssl/certs/ca-certificates.crt $state/ca.crt >$state/all-ca.crt
  (umask 077 && for name in ${!KUBUS_HOST_@}; do printf '%s=%q\n' "$name" "${!name}"; done >$network/variables.new)
  if is_running && ! cmp --silent $network/variables.new $network/variables; then
    echo "restarting, because the proxies, CAs or published ports differ from those of the last start"
    kubus down >/dev/null
  fi
  cmp --silent $state/all-ca.crt $network/ca.crt || cat $state/all-ca.crt >$network/ca.crt # in place, as the node mounts it
  mv $network/variables.new $network/variables
}

# The shell's proxies take precedence over those that Docker has given the container from ~/.docker/config.json.
use_host_network() {
  [ -s $network/variables ] || return 0
  . $network/variables
  [ "$KUBUS_HOST_CA_BYTES" = 0 ] || export SSL_CERT_FILE=$network/ca.crt
  local http=${KUBUS_HOST_HTTP_PROXY-${HTTP_PROXY-}} https=${KUBUS_HOST_HTTPS_PROXY-${HTTPS_PROXY-}}
  local direct=${KUBUS_HOST_NO_PROXY-${NO_PROXY-}}
  [ "$direct" = '*' ] || direct=${direct:+$direct,}$KUBUS_HOST_DIRECT
  [ -z "$http$https" ] || export {HTTP_PROXY,http_proxy}="$http" {HTTPS_PROXY,https_proxy}="$https" {NO_PROXY,no_proxy}="$direct"
}

# See boundary.py.
keep_out_other_hosts() {
  [ -n "${KUBUS_HOST_ADMITTED-}" ] || return 0
  local subnet device neighbors= others=
  while read -r subnet _ device _; do
    [[ $device == eth* ]] || continue
    neighbors+="ip saddr $subnet accept; " others+="iifname $device drop; "
  done < <(ip -4 route show scope link)
  nft -f - <<END
table ip kubus-boundary
delete table ip kubus-boundary
table ip kubus-boundary {
  chain prerouting {
    type filter hook prerouting priority -150
    ct state established,related accept; $KUBUS_HOST_ADMITTED; $neighbors $others
  }
}
END
}

# A node of release 0.7.0 had no namespaces, and keeps that choice while it has a config of containerd. None of its
# Pods runs in this container. Its links to their logs would point to themselves.
make_node_private() {
  local node=$KUBUS_DATA_DIR/nodes/$HOSTNAME
  [ ! -e "$node/namespaces/machine-id" ] || return 0
  [ ! -d "$node/logs/pods" ] || find "$node/logs/pods" -maxdepth 1 -type l -delete
  rm -f "$node/containerd/config.toml"
}

# Starts file_server.py unless it runs, or lets it finish. A machine without a kubelet can have files of earlier containers.
share_files() {
  local node=$KUBUS_DATA_DIR/nodes/$HOSTNAME
  mkdir -p /etc/containerd /etc/kubernetes
  ln -sfT "$KUBUS_DATA_DIR/kubeconfig" /etc/kubernetes/admin.conf
  [ -n "${KUBUS_HAS_KUBELET-}" ] || [ -d "$node/rootfs" ] || return 0
  ln -sfT "$node/containerd/certs.d" /etc/containerd/certs.d # before a Pod's volume creates a directory in its place
  flock --nonblock --conflict-exit-code 0 $state/sharing-$1 python -P -m kubus.cluster.provider.file_server "$1" "$node"
}

# The host finds the actors' sockets at a fixed path, and tools for kind find their files at the usual ones.
link_paths() {
  local directory
  directory=$(cat "$KUBUS_DATA_DIR/run.path" 2>/dev/null) || directory=$KUBUS_DATA_DIR/run
  ln -sfT "$directory" $state/run
  mkdir -p /run/containerd /etc/containerd
  for directory in "$KUBUS_DATA_DIR"/nodes/*/containerd; do
    [ -d "$directory" ] || continue
    ln -sfT "$directory/config.toml" /etc/containerd/config.toml
    ln -sfT "$(sed -n '/^ *address = / { s/.*"\(.*\)"/\1/p; q }' "$directory/config.toml")" /run/containerd/containerd.sock
  done
}

# `docker exec` forwards no signals, and its process survives the client. So a command of the host is two processes.
# `run` becomes the command. `watch` sends it the signals that the host writes, and SIGHUP when the host is gone.
run() {
  local session=$1 directory=$1/files$2
  shift 2
  mkdir -p "$directory"
  cd "$directory"
  use_host_network
  echo $$ >"$session/pid"
  exec "$@"
}

watch() {
  local session=$1 signal
  while read -r signal; do send "$session" "$signal" || true; done
  if send "$session" HUP; then
    while send "$session" 0; do sleep $POLL_S; done
  fi
  rm -rf --one-file-system "$session"
}

# Fails if the command has exited.
send() {
  for _ in $(seq $START_POLLS); do [ -s "$1/pid" ] && break || sleep $POLL_S; done # `run` may start later than `watch`
  [ -s "$1/pid" ] && kill -s "$2" "$(cat "$1/pid")" 2>/dev/null
}

# Prints an archive with a file of the host, which is empty unless the session's command has written that file.
written() {
  { [ ! -f "$1/files$2" ] || find "$1/files$2" -cnewer "$1/pid" -print0; } | tar --create --absolute-names --null -T -
}

"$@"
