package main

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel/model"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/validation/field"
	limits "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/cel/environment"
)

// ruleSample is a schema with one validation rule at its root, and a value for it.
type ruleSample struct {
	Schema apiextensionsv1.JSONSchemaProps `json:"schema"`
	Value  json.RawMessage                 `json:"value"`
}

// measureCosts returns the estimated and the actual cost of a rule. The API shows them only beyond their limits.
func measureCosts(sample ruleSample, _ http.Header) (int, any, error) {
	var internal apiextensions.JSONSchemaProps
	if err := apiextensionsv1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(&sample.Schema, &internal, nil); err != nil {
		return 0, nil, err
	}
	structural, err := schema.NewStructural(&internal)
	if err != nil {
		return 0, nil, err
	}
	environments := environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion())
	rules, err := cel.Compile(structural, model.SchemaDeclType(structural, false), limits.PerCallLimit, environments, cel.NewExpressionsEnvLoader())
	if err != nil {
		return 0, nil, err
	}
	if failure := cmp.Or(rules[0].Error, rules[0].MessageExpressionError); failure != nil {
		return http.StatusUnprocessableEntity, map[string]any{"message": failure.Detail}, nil
	}
	var value any
	if err := utiljson.Unmarshal(sample.Value, &value); err != nil { // keeps integers apart from floats
		return 0, nil, err
	}
	validator := cel.NewValidator(structural, false, limits.PerCallLimit)
	failures, left := validator.Validate(context.Background(), field.NewPath("spec"), structural, value, nil, limits.RuntimeCELCostBudget)
	messages := []string{}
	for _, failure := range failures {
		messages = append(messages, failure.Detail)
	}
	return http.StatusOK, map[string]any{"estimate": rules[0].MaxCost, "cost": limits.RuntimeCELCostBudget - left, "failures": messages}, nil
}
