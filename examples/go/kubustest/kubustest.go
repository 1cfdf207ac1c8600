// Package kubustest controls an envtest control plane that runs on Kubus. A test can wait until the cluster has
// settled, advance its clock, inject API errors for one user, and read the history of an object.
//
// Run the test with `kubus envtest -- go test ./...`. The package needs only the standard library, so it works with
// every release of client-go.
package kubustest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// ErrNotKubus is returned if the API server is not that of `kubus envtest`. A suite that also runs on the real
// programs can skip a test when it gets this error.
var ErrNotKubus = errors.New("the API server is not that of kubus envtest")

// Cluster is a control plane. Its methods are safe for concurrent use.
type Cluster struct {
	host   string
	client *http.Client
}

// New returns the cluster at host. The client must authenticate as a member of system:masters, as the result of
// rest.HTTPClientFor does for the config that envtest returns.
func New(host string, client *http.Client) *Cluster {
	return &Cluster{host: strings.TrimSuffix(host, "/"), client: client}
}

// Settle returns when the built-in controllers have reacted to all changes, and no object other than an Event or a
// Lease has then changed for the duration quiet. Kubus cannot see the work queue of an operator, so only quiet gives
// an operator time to act. Without a deadline in ctx, Settle fails after a minute.
func (c *Cluster) Settle(ctx context.Context, quiet time.Duration) error {
	return c.post(ctx, "settle", waitRequest(ctx, quiet), &struct{}{})
}

// Advance moves the cluster's clock forward, runs everything that falls due, and returns the cluster's new time. The
// clock of the test and its operator does not move. Without a deadline in ctx, Advance fails after a minute.
func (c *Cluster) Advance(ctx context.Context, duration time.Duration) (time.Time, error) {
	var response struct{ Time time.Time }
	err := c.post(ctx, "advance", waitRequest(ctx, duration), &response)
	return response.Time, err
}

// History returns who changed an object, when and how, as one diff for each revision. The resource is named as in
// kubectl. The object may have been deleted.
func (c *Cluster) History(ctx context.Context, resource, namespace, name string) (string, error) {
	var response struct{ Text string }
	err := c.post(ctx, "history", map[string]string{"resource": resource, "namespace": namespace, "name": name}, &response)
	return response.Text, err
}

// Fault is an error that the API server returns to one user. An empty Verb, Resource or Namespace matches all.
type Fault struct {
	// User is the name that was passed to envtest's AddUser. The user of the default config is "admin".
	User string `json:"user"`
	// Verb is a verb of RBAC, such as "create" or "list".
	Verb string `json:"verb,omitempty"`
	// Resource is a name such as "secrets", "deployments.apps" or "deployments.apps/status".
	Resource  string `json:"resource,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	// Code is 403, 404, 409, 429, 500, 503 or 504. The default is 500.
	Code int `json:"code,omitempty"`
	// Times is the number of requests that fail. With 0, they fail until the fault is removed.
	Times int `json:"times,omitempty"`
	// AfterWrite lets the write succeed and replaces only its response, as if that had been lost.
	AfterWrite bool `json:"afterWrite,omitempty"`
}

// Injection is a fault that has been injected.
type Injection struct {
	cluster *Cluster
	id      int
}

// Inject adds a fault. If several faults match a request, the oldest applies.
func (c *Cluster) Inject(ctx context.Context, fault Fault) (*Injection, error) {
	var response struct{ ID int }
	if err := c.post(ctx, "faults/add", fault, &response); err != nil {
		return nil, err
	}
	return &Injection{cluster: c, id: response.ID}, nil
}

// Hits returns the number of requests that have received the error. It fails after Remove.
func (i *Injection) Hits(ctx context.Context) (int, error) {
	var response struct{ Hits int }
	err := i.cluster.post(ctx, "faults/get", map[string]int{"id": i.id}, &response)
	return response.Hits, err
}

// Remove ends the fault.
func (i *Injection) Remove(ctx context.Context) error {
	return i.cluster.post(ctx, "faults/remove", map[string]int{"id": i.id}, &struct{}{})
}

// serverShare is the part of the remaining time that the server gets, so that it can report what keeps it busy.
const serverShare = 0.9

func waitRequest(ctx context.Context, duration time.Duration) map[string]float64 {
	request := map[string]float64{"seconds": duration.Seconds()}
	if deadline, ok := ctx.Deadline(); ok {
		request["timeoutSeconds"] = serverShare * time.Until(deadline).Seconds()
	}
	return request
}

func (c *Cluster) post(ctx context.Context, operation string, arguments, result any) error {
	body, err := json.Marshal(arguments)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.host+"/kubus/v1/"+operation, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	decoder := json.NewDecoder(response.Body)
	if response.StatusCode == http.StatusOK {
		return decoder.Decode(result)
	}
	var status struct {
		Message string
		Details struct{ Name string }
	}
	if decoder.Decode(&status) != nil {
		status.Message = "the response is not a Status"
	}
	isUnknownPath := response.StatusCode == http.StatusNotFound && status.Details.Name == ""
	if isUnknownPath || response.StatusCode == http.StatusMethodNotAllowed {
		return ErrNotKubus
	}
	return fmt.Errorf("kubustest: %s: %s (status %d)", operation, status.Message, response.StatusCode)
}
