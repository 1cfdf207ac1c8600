// Command structs prints the fields of the Kubernetes API types as JSON.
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
	structs := catalog{}
	for _, t := range scheme.Scheme.AllKnownTypes() {
		structs.add(t)
	}
	if err := json.NewEncoder(os.Stdout).Encode(structs); err != nil {
		log.Fatal(err)
	}
}
