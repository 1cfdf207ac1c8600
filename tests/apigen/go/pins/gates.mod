module kubus/apigen

go 1.26.0

require (
	k8s.io/apiserver v0.37.3
	k8s.io/kubernetes v1.37.3
)

require (
	github.com/beorn7/perks v1.0.1 // indirect
	github.com/blang/semver/v4 v4.0.0 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/go-logr/logr v1.4.3 // indirect
	github.com/munnerz/goautoneg v0.0.0-20191010083416-a7dc8b61c822 // indirect
	github.com/prometheus/client_golang v1.24.0 // indirect
	github.com/prometheus/client_model v0.6.2 // indirect
	github.com/prometheus/common v0.70.0 // indirect
	github.com/prometheus/procfs v0.21.1 // indirect
	github.com/spf13/pflag v1.0.10 // indirect
	go.opentelemetry.io/otel v1.44.0 // indirect
	go.opentelemetry.io/otel/trace v1.44.0 // indirect
	go.yaml.in/yaml/v2 v2.4.4 // indirect
	golang.org/x/sys v0.47.0 // indirect
	google.golang.org/protobuf v1.36.12-0.20260120151049-f2248ac996af // indirect
	k8s.io/apiextensions-apiserver v0.0.0 // indirect
	k8s.io/apimachinery v0.37.3 // indirect
	k8s.io/client-go v0.37.3 // indirect
	k8s.io/component-base v0.37.3 // indirect
	k8s.io/controller-manager v0.0.0 // indirect
	k8s.io/klog/v2 v2.140.0 // indirect
)

replace k8s.io/api v0.0.0 => k8s.io/api v0.37.3

replace k8s.io/apiextensions-apiserver v0.0.0 => k8s.io/apiextensions-apiserver v0.37.3

replace k8s.io/apimachinery v0.0.0 => k8s.io/apimachinery v0.37.3

replace k8s.io/apiserver v0.0.0 => k8s.io/apiserver v0.37.3

replace k8s.io/cli-runtime v0.0.0 => k8s.io/cli-runtime v0.37.3

replace k8s.io/client-go v0.0.0 => k8s.io/client-go v0.37.3

replace k8s.io/cloud-provider v0.0.0 => k8s.io/cloud-provider v0.37.3

replace k8s.io/cluster-bootstrap v0.0.0 => k8s.io/cluster-bootstrap v0.37.3

replace k8s.io/code-generator v0.0.0 => k8s.io/code-generator v0.37.3

replace k8s.io/component-base v0.0.0 => k8s.io/component-base v0.37.3

replace k8s.io/component-helpers v0.0.0 => k8s.io/component-helpers v0.37.3

replace k8s.io/controller-manager v0.0.0 => k8s.io/controller-manager v0.37.3

replace k8s.io/cri-api v0.0.0 => k8s.io/cri-api v0.37.3

replace k8s.io/cri-client v0.0.0 => k8s.io/cri-client v0.37.3

replace k8s.io/cri-streaming v0.0.0 => k8s.io/cri-streaming v0.37.3

replace k8s.io/csi-translation-lib v0.0.0 => k8s.io/csi-translation-lib v0.37.3

replace k8s.io/dynamic-resource-allocation v0.0.0 => k8s.io/dynamic-resource-allocation v0.37.3

replace k8s.io/endpointslice v0.0.0 => k8s.io/endpointslice v0.37.3

replace k8s.io/externaljwt v0.0.0 => k8s.io/externaljwt v0.37.3

replace k8s.io/kms v0.0.0 => k8s.io/kms v0.37.3

replace k8s.io/kube-aggregator v0.0.0 => k8s.io/kube-aggregator v0.37.3

replace k8s.io/kube-controller-manager v0.0.0 => k8s.io/kube-controller-manager v0.37.3

replace k8s.io/kube-proxy v0.0.0 => k8s.io/kube-proxy v0.37.3

replace k8s.io/kube-scheduler v0.0.0 => k8s.io/kube-scheduler v0.37.3

replace k8s.io/kubectl v0.0.0 => k8s.io/kubectl v0.37.3

replace k8s.io/kubelet v0.0.0 => k8s.io/kubelet v0.37.3

replace k8s.io/metrics v0.0.0 => k8s.io/metrics v0.37.3

replace k8s.io/mount-utils v0.0.0 => k8s.io/mount-utils v0.37.3

replace k8s.io/pod-security-admission v0.0.0 => k8s.io/pod-security-admission v0.37.3

replace k8s.io/sample-apiserver v0.0.0 => k8s.io/sample-apiserver v0.37.3

replace k8s.io/streaming v0.0.0 => k8s.io/streaming v0.37.3
