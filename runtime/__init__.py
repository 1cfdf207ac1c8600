"""The actor runtime: process lifecycle, supervision, and utilities that all actors share.

actor                      the base class, with its event loop, sockets, log and graceful shutdown
messages, own_methods      the bus methods of every actor, and those of custom actors
own_events                 subscriptions to the events of custom actors
supervisor/, forkserver/   starting, monitoring and restarting actors; forking them quickly
sandbox/                   confinement of custom actors to a dedicated user
process/                   exit codes, logging, garbage collection, stalls and limits of one process
system/                    atomic file writes, guarded deletion, full disks, subprocesses, network namespaces
informer, workqueue        building blocks for controllers
progress                   the lengths of work queues, and the work that does not end
lister_watcher             the interface of an informer's source
tracing                    recording the steps of an actor, and their causes
objects                    the static types of API objects
packing                    many similar JSON documents in little memory
clock                      injectable clocks
cluster_time, quiescence   timers that follow an advance of time; reporting whether an actor is idle
background, offload        background tasks; running slow work in a thread
time_slice                 dividing long work on the event loop
retry_log, problems        warnings for a step that keeps failing; the failures that `kubus status` prints
task_throttle              throttling of tasks that become ready together
fair_share                 limits that one client cannot use up
round_robin                a queue that serves its flows in turn
printable                  escaping untrusted text for a terminal
advice                     selects the cluster in the commands that messages suggest
user_files/, config        reading the YAML and JSON files that users write; converting them to typed configuration
user_modules               importing the classes that a config names
names                      validated names of nodes, clusters, actors, volumes and snapshots
release                    the version number, and which releases can open a data directory
tls                        server TLS settings and certificate reloading
socket_copy                copying data between two TCP connections
socket_passing             passing a connected socket to another actor
http_server, http_client   a small HTTP server; the response reader of every HTTP client
https_server               accepting HTTPS connections within limits
histograms, exposition     lightweight histograms for Prometheus; rendering metrics in steps
stream_writes              writing to a connection that may be closed
failpoint                  named points for fault injection
injected_faults            the control methods that inject faults, and their leases
"""
