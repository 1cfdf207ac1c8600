package kubustest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// fakeServer returns one response to all requests, and records the last request.
type fakeServer struct {
	code          int
	body, request string
}

func (s *fakeServer) RoundTrip(request *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(request.Body)
	s.request = request.URL.Path + " " + string(body)
	return &http.Response{StatusCode: s.code, Body: io.NopCloser(strings.NewReader(s.body))}, err
}

func (s *fakeServer) cluster() *Cluster {
	return New("https://127.0.0.1/", &http.Client{Transport: s})
}

func TestAdvanceReturnsTheClusterTime(t *testing.T) {
	server := &fakeServer{code: 200, body: `{"time":"2030-01-02T03:04:05.5Z"}`}
	now, err := server.cluster().Advance(context.Background(), time.Hour)
	if err != nil || now.Year() != 2030 || server.request != `/kubus/v1/advance {"seconds":3600}` {
		t.Fatal(now, err, server.request)
	}
}

func TestAnInjectionRefersToItsFault(t *testing.T) {
	server := &fakeServer{code: 200, body: `{"id":7,"hits":2}`}
	injection, err := server.cluster().Inject(context.Background(), Fault{User: "operator", Times: 2})
	if err != nil || server.request != `/kubus/v1/faults/add {"user":"operator","times":2}` {
		t.Fatal(err, server.request)
	}
	hits, err := injection.Hits(context.Background())
	if err != nil || hits != 2 || server.request != `/kubus/v1/faults/get {"id":7}` {
		t.Fatal(hits, err, server.request)
	}
}

func TestAMissingObjectDiffersFromAnotherServer(t *testing.T) {
	server := &fakeServer{code: 404, body: `{"message":"no such Pod","details":{"name":"web"}}`}
	_, err := server.cluster().History(context.Background(), "pods", "default", "web")
	if err == nil || !strings.Contains(err.Error(), "no such Pod") {
		t.Fatal(err)
	}
	server.body = "404 page not found"
	if err := server.cluster().Settle(context.Background(), 0); !errors.Is(err, ErrNotKubus) {
		t.Fatal(err)
	}
}
