"""Pod workers, which manage one Pod each from binding to removal.

`pod_worker` is the control loop, `sync_pod` and `terminate_pod` are its steps, and `pod_state` is its state machine.
`stray_processes` makes both steps wait until the kernel confirms an exit. `reported` waits for the API server.
`sync_queue` applies backpressure to the workers of simulated nodes, and `sync_tracker` reports their progress.
"""
