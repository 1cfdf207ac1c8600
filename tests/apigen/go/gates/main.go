// Command gates prints the stage and the default of each Kubernetes feature gate by version, as JSON.
package main

import (
	"encoding/json"
	"log"
	"os"

	"k8s.io/apiserver/pkg/util/feature"
	_ "k8s.io/kubernetes/pkg/features" // registers the gates
)

type stage struct {
	Version string `json:"version"`
	Stage   string `json:"stage"` // empty for GA
	Default bool   `json:"default"`
	Locked  bool   `json:"locked"`
}

func main() {
	gates := map[string][]stage{}
	for name, specs := range feature.DefaultMutableFeatureGate.GetAllVersioned() {
		for _, spec := range specs {
			since := spec.Version
			// By default, a version stays compatible with the one before it.
			if minimum := spec.MinCompatibilityVersion; minimum != nil && minimum.AtLeast(since) {
				since = minimum.AddMinor(1)
			}
			next := stage{since.String(), string(spec.PreRelease), spec.Default, spec.LockToDefault}
			gates[string(name)] = append(gates[string(name)], next)
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(gates); err != nil {
		log.Fatal(err)
	}
}
