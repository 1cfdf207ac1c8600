"""A cluster that tests and benchmarks fork under the name `experiment`, and an app to run in it."""

import contextlib
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from kubus.cluster.locking.machine_lock import machine_lock
from tests.support.cluster import Cluster
from tests.support.pages import ROOT

BUILD = (
    "mkdir -p app && printf 'FROM kubus.local/toolbox:latest\\nCOPY Dockerfile /built\\n' >app/Dockerfile && "
    "kubus image build app app:1"
)
APP = """
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
apiVersion: v1
kind: Pod
metadata: {name: app, labels: {app: app}}
spec:
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 999, fsGroup: 70}
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
  - name: app
    image: app:1
    imagePullPolicy: Never
    command: [httpd, -f, -p, "8000", -h, /data]
    volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: v1
kind: Service
metadata: {name: app}
spec: {type: LoadBalancer, selector: {app: app}, ports: [{port: 81, targetPort: 8000, nodePort: 30081}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: app}
spec: {defaultBackend: {service: {name: app, port: {number: 81}}}}
"""


class ForkedCluster(Cluster):
    """A cluster whose user has a temporary home directory, which holds the named clusters."""

    def __init__(self, *, real: bool, config: str | None):
        super().__init__(real=real, config=config)
        self.home = Path(tempfile.mkdtemp(prefix="kubus-home-", dir="/var/tmp"))
        self.home.chmod(0o755)  # the control plane runs as another user
        self.copy = self.home / "kubus-clusters" / "experiment"

    def environment(self) -> dict[str, str]:
        return super().environment() | {"HOME": str(self.home), "KUBUS_DATA_HOME": str(self.home)}

    def blocked_kubeconfig(self) -> contextlib.AbstractContextManager[None]:
        """Make commands wait before they add a context to the user's kubeconfig."""
        return machine_lock((self.data_dir / "kubeconfig").resolve().parent, print)


@contextlib.contextmanager
def forked_cluster(*, real: bool, config: str | None = None) -> Iterator[ForkedCluster]:
    """Yield a cluster that has not started. Afterwards, purge it and its copy. `config` can name a built-in config."""
    is_built_in = config in ("single", "simulated")
    cluster = ForkedCluster(real=real, config=(ROOT / f"configs/{config}.yaml").read_text() if is_built_in else config)
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, cluster.home)
        stack.callback(cluster.forget)
        stack.callback(cluster.purge)
        stack.callback(cluster.kubus, "down", "--purge", "--yes", "--name", "experiment")
        yield cluster
