// Command structs prints the registered kinds and the fields of the Kubernetes API types as JSON.
//
// OpenAPI omits three things that determine how an object is serialized: the Protobuf field numbers, the options of
// the JSON tags, and which fields are pointers.
package main

import (
	"encoding/json"
	"log"
	"os"
	"reflect"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
)

type field struct {
	Type     string `json:"type"`
	Embedded bool   `json:"embedded"`
	JSON     string `json:"json"`
	Protobuf string `json:"protobuf"`
}

type kind struct {
	Group   string `json:"group"`
	Version string `json:"version"`
	Kind    string `json:"kind"`
	Type    string `json:"type"`
	Removed int    `json:"removed"` // the first minor version that no longer serves an alpha or beta kind, or 0
}

// catalog maps the qualified name of each struct to its exported fields.
type catalog map[string][]field

var marshaler = reflect.TypeFor[interface{ Marshal() ([]byte, error) }]()

// add records the structs that t refers to, and returns t in Go syntax, with named scalars resolved.
func (c catalog) add(t reflect.Type) string {
	name := t.PkgPath() + "." + t.Name()
	switch t.Kind() {
	case reflect.Pointer:
		return "*" + c.add(t.Elem())
	case reflect.Map:
		return "map[string]" + c.add(t.Elem())
	case reflect.Slice:
		list := "[]" + c.add(t.Elem())
		if !t.Implements(marshaler) {
			return list
		}
		// A list with its own Protobuf encoder is a message with a single repeated field.
		c[name] = []field{{Type: list, Protobuf: "bytes,1,rep,name=items"}}
		return name
	case reflect.Struct:
		if _, known := c[name]; !known {
			c.addStruct(name, t)
		}
		return name
	default:
		return t.Kind().String()
	}
}

func (c catalog) addStruct(name string, t reflect.Type) {
	fields := []field{}
	c[name] = fields // types can be recursive
	for i := range t.NumField() {
		if f := t.Field(i); f.IsExported() {
			fields = append(fields, field{c.add(f.Type), f.Anonymous, f.Tag.Get("json"), f.Tag.Get("protobuf")})
		}
	}
	c[name] = fields
}

func main() {
	others := runtime.NewSchemeBuilder(apiextensionsv1.AddToScheme, apiregistrationv1.AddToScheme, metav1.AddMetaToScheme)
	if err := others.AddToScheme(scheme.Scheme); err != nil {
		log.Fatal(err)
	}
	structs, kinds := catalog{}, []kind{}
	for name, t := range scheme.Scheme.AllKnownTypes() {
		registered := kind{Group: name.Group, Version: name.Version, Kind: name.Kind, Type: structs.add(t)}
		if prerelease, ok := reflect.New(t).Interface().(interface{ APILifecycleRemoved() (int, int) }); ok {
			_, registered.Removed = prerelease.APILifecycleRemoved()
		}
		kinds = append(kinds, registered)
	}
	if err := json.NewEncoder(os.Stdout).Encode(map[string]any{"structs": structs, "kinds": kinds}); err != nil {
		log.Fatal(err)
	}
}
