"""Kills the leader of a three-member control plane. Run `python examples/failover.py` where containers can run."""

import kubus

with kubus.temporary_cluster("ha", nodes="real") as cluster:
    cluster.apply("examples/web.yaml")
    for event in cluster.watch("deployments", "web", limit_s=60):
        print(event.type, ready := event.object["status"].get("readyReplicas", 0), "ready")
        if ready == 3:
            break
    leader = cluster.call("state@m1", "state.status")["leader"]
    print("killed", leader, "with PID", cluster.kill(leader))
    cluster.patch("deployments", "web", {"spec": {"replicas": 4}}, "web")
    cluster.wait()
    print(cluster.verdicts[-1])
