// Command verdicts answers API requests with the libraries of one Kubernetes version. tests/judges/libraries compares the
// answers with those of Kubus.
//
// It reads one JSON request from each line of its input, and writes one JSON response for it. Requests for CRDs and
// custom resources reach the handlers that kube-apiserver uses. The paths /costs and /podsecurity expose libraries that
// have no endpoint of their own. The only argument is the URL of an etcd that holds no other data.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
)

type request struct {
	Method  string            `json:"method"`
	URL     string            `json:"url"`
	Headers map[string]string `json:"headers"`
	Body    string            `json:"body"`
}

type response struct {
	Status   int      `json:"status"`
	Body     string   `json:"body"`
	Warnings []string `json:"warnings"`
}

// statusClosed is the status with which the Python side records that a server panicked instead of responding.
const statusClosed = 599

func serve(handler http.Handler, asked request) (answer response) {
	defer func() {
		if recover() != nil {
			answer = response{Status: statusClosed, Body: `{"message": "panic"}`}
		}
	}()
	incoming := httptest.NewRequest(asked.Method, asked.URL, bytes.NewBufferString(asked.Body))
	for name, value := range asked.Headers {
		incoming.Header.Set(name, value)
	}
	recorder := httptest.NewRecorder()
	handler.ServeHTTP(recorder, incoming)
	return response{recorder.Code, recorder.Body.String(), recorder.Header().Values("Warning")}
}

// endpoint serves a function from a request body to a status and a response body. An error is a bug in the caller.
func endpoint[Body any](answer func(Body, http.Header) (int, any, error)) http.HandlerFunc {
	return func(writer http.ResponseWriter, incoming *http.Request) {
		var body Body
		if err := json.NewDecoder(incoming.Body).Decode(&body); err != nil {
			log.Fatalf("%s: %v", incoming.URL.Path, err)
		}
		status, result, err := answer(body, writer.Header())
		if err == nil {
			writer.WriteHeader(status)
			err = json.NewEncoder(writer).Encode(result)
		}
		if err != nil {
			log.Fatalf("%s: %v", incoming.URL.Path, err)
		}
	}
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: verdicts ETCD_URL")
	}
	customResources, err := startCustomResources(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	routes := http.NewServeMux()
	routes.Handle("/", customResources)
	routes.Handle("POST /costs", endpoint(measureCosts))
	routes.Handle("POST /podsecurity", endpoint(admitWithPodSecurity))

	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var asked request
		if err := input.Decode(&asked); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if err := output.Encode(serve(routes, asked)); err != nil {
			log.Fatal(err)
		}
	}
}
