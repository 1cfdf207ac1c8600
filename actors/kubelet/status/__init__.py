"""Pod status reporting. `pod_status` and `parse_container_status` compute the status, and `writer` sends it."""
