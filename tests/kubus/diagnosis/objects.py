"""Small objects to diagnose, each as its resource and its manifest."""

from tests.processes.python.workloads import KINDS, workload


def named(resource, spec, **fields):
    return resource, {"metadata": {"name": "web"}, "spec": spec, **fields}


def app(kind="Deployment", container=None, annotations=None, spec=None, **pod_spec):
    own = workload(kind, annotations=annotations, **spec or {})["spec"]
    own["template"]["spec"] |= pod_spec
    own["template"]["spec"]["containers"][0] |= container or {}
    return named(KINDS[kind][1], own)


def labeled_app(name):
    resource, obj = app()
    obj["spec"]["selector"]["matchLabels"] = obj["spec"]["template"]["metadata"]["labels"] = {"app": name}
    return resource, obj | {"metadata": {"name": name}}


def job(spec=None, **options):
    return named(
        "jobs.batch", {"template": app(restartPolicy="Never", **options)[1]["spec"]["template"], **(spec or {})}
    )


def service(target=80, **spec):
    return named("services", {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": target}], **spec})


def ingress(port=80, **spec):
    backend = {"service": {"name": "web", "port": {"number": port}}}
    return named("ingresses.networking.k8s.io", {"defaultBackend": backend, "ingressClassName": "other", **spec})


def claim(**spec):
    return named(
        "persistentvolumeclaims",
        {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, **spec},
    )


def policy(name, **spec):
    return "networkpolicies.networking.k8s.io", {"metadata": {"name": name}, "spec": {"podSelector": {}, **spec}}


def mounting(**source):
    return app(container={"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, volumes=[{"name": "v", **source}])


def create(cluster, resource, obj, namespace="default"):
    return cluster.run(cluster.api.create(resource, obj, namespace))
