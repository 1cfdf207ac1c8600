package main

import (
	"context"
	"encoding/json"
	"net/http"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/pod-security-admission/admission"
	"k8s.io/pod-security-admission/admission/api/load"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/metrics"
	"k8s.io/pod-security-admission/policy"
)

// write is the creation of an object, or its update if there is an old one. Labels and Pods describe the namespace.
type write struct {
	Object      json.RawMessage   `json:"object"`
	OldObject   json.RawMessage   `json:"oldObject"`
	Subresource string            `json:"subresource"`
	Labels      map[string]string `json:"labels"`
	Pods        []*corev1.Pod     `json:"pods"`
}

func (w write) GetNamespace(_ context.Context, name string) (*corev1.Namespace, error) {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: w.Labels}}, nil
}

func (w write) ListPods(context.Context, string) ([]*corev1.Pod, error) {
	return w.Pods, nil
}

func (w write) attributes() (*api.AttributesRecord, error) {
	decoder := scheme.Codecs.UniversalDeserializer()
	object, kind, err := decoder.Decode(w.Object, nil, nil)
	if err != nil {
		return nil, err
	}
	metadata := object.(metav1.Object)
	record := &api.AttributesRecord{
		Name: metadata.GetName(), Namespace: metadata.GetNamespace(), Kind: *kind, Subresource: w.Subresource,
		Operation: admissionv1.Create, Object: object,
	}
	record.Resource, _ = meta.UnsafeGuessKindToResource(*kind)
	if w.OldObject != nil {
		record.Operation = admissionv1.Update
		record.OldObject, _, err = decoder.Decode(w.OldObject, nil, nil)
	}
	return record, err
}

// admitWithPodSecurity responds as the admission plugin does with its default configuration.
func admitWithPodSecurity(w write, headers http.Header) (int, any, error) {
	configuration, err := load.LoadFromData(nil)
	if err != nil {
		return 0, nil, err
	}
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		return 0, nil, err
	}
	plugin := admission.Admission{
		Configuration: configuration, Evaluator: evaluator, Metrics: metrics.NewPrometheusRecorder(api.LatestVersion()),
		NamespaceGetter: w, PodLister: w,
	}
	if err := plugin.CompleteConfiguration(); err != nil {
		return 0, nil, err
	}
	attributes, err := w.attributes()
	if err != nil {
		return 0, nil, err
	}
	result := plugin.Validate(context.Background(), attributes)
	for _, warning := range result.Warnings {
		header, err := utilnet.NewWarningHeader(299, "", warning)
		if err != nil {
			return 0, nil, err
		}
		headers.Add("Warning", header)
	}
	if !result.Allowed {
		return int(result.Result.Code), result.Result, nil
	}
	return http.StatusOK, struct{}{}, nil
}
