"""Pod status reporting. `pod_status` and `container_status` compute the status, and `writer` sends it."""
