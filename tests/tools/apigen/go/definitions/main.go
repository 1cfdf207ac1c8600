// Command definitions prints the OpenAPI v2 definitions of the Kubernetes API types as JSON, without their kinds.
//
// The package generated is the output of openapi-gen, which ../../inputs.py runs first.
package main

import (
	"encoding/json"
	"log"
	"os"

	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"kubus/apigen/generated"
)

func main() {
	schemas := map[string]any{}
	reference := func(name string) spec.Ref { return spec.MustCreateRef("#/$defs/" + name) }
	for name, definition := range generated.GetOpenAPIDefinitions(reference) {
		if forV2, ok := definition.Schema.Extensions[common.ExtensionV2Schema]; ok {
			schemas[name] = forV2
		} else {
			schemas[name] = definition.Schema
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(schemas); err != nil {
		log.Fatal(err)
	}
}
