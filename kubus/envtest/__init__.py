"""Replacements for the `etcd` and `kube-apiserver` programs that controller-runtime's envtest starts.

`etcd` runs the state actor, and `kube-apiserver` runs the API server actor and optionally the controllers. They have no
supervisor, because envtest starts and stops them. The API server requests the path of the data directory from `etcd`
over HTTP, and then uses the message bus. All sockets and files of both programs are in that directory.

    assets          the directory of executables that `kubus envtest` prints
    components      the names that `--controllers` accepts
    runner          running a project's test command on the executables
    requested_version  the Kubernetes version that the project requests
    go_hook         the compiler wrapper for suites that set DownloadBinaryAssets
    report          the record of the control planes that the command has started
    __main__        the entry point of the executables
    flags           the flags of both programs, their parser and `--help`
    unserved        the requests for APIs that are not served, which the summary names
    features        the feature gates and admission plugins that the flags can name
    process         the data directory, and running an actor in this process
    etcd            the `etcd` program and its HTTP endpoint
    datastore       the state actor of `etcd`
    etcd_relay      its gRPC connections
    kube_apiserver  the `kube-apiserver` program
    options         the translation of its flags to a cluster config
    credentials     its certificates and keys
    server          its API server actor
    new_crds        its requests that wait until a new CRD is established
    control_api     its paths for the Go module kubustest
    api_faults      the errors that this module injects
    controllers     its child processes for `--controllers`
"""
