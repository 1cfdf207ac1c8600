package main

import (
	"context"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/webhook"

	"kubus/kubustest"
)

// Run this test with: kubus envtest --controllers=cronjob,garbage-collector -- make test
func TestBackup(t *testing.T) {
	ctx, config := t.Context(), startOperator(t)
	api, err := client.New(config, client.Options{})
	check(t, err)
	httpClient, err := rest.HTTPClientFor(config)
	check(t, err)
	cluster := kubustest.New(config.Host, httpClient)

	// The operator creates its CronJob, but receives a timeout.
	fault, err := cluster.Inject(ctx, kubustest.Fault{
		User: "operator", Verb: "create", Resource: "cronjobs.batch", Code: 504, AfterWrite: true,
	})
	check(t, err)
	backup := &Backup{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "orders"}}
	backup.Spec.Database = "orders"
	check(t, api.Create(ctx, backup))
	eventually(t, func(ctx context.Context) (bool, error) {
		err := api.Get(ctx, client.ObjectKeyFromObject(backup), backup)
		return backup.Status.CronJob != "", err
	})
	if hits, err := fault.Hits(ctx); hits != 1 {
		t.Fatalf("the operator created %d CronJobs: %v", hits, err)
	}
	check(t, fault.Remove(ctx))

	backup.Spec.Database = "invoices"
	if err := api.Update(ctx, backup); err == nil || !strings.Contains(err.Error(), "immutable") {
		t.Fatalf("the webhook did not reject another database: %v", err)
	}

	_, err = cluster.Advance(ctx, 24*time.Hour)
	check(t, err)
	jobs := &batchv1.JobList{}
	check(t, api.List(ctx, jobs))
	if len(jobs.Items) == 0 {
		t.Fatal("no backup started within a day")
	}

	check(t, api.Delete(ctx, backup))
	check(t, cluster.Settle(ctx, 0))
	check(t, api.List(ctx, jobs))
	if len(jobs.Items) != 0 {
		t.Error("the Jobs outlived their Backup")
	}
	history, err := cluster.History(ctx, "backup", "default", "orders")
	check(t, err)
	t.Log(history)
}

// startOperator starts a control plane and the operator, and returns the administrator's config.
func startOperator(t *testing.T) *rest.Config {
	environment := &envtest.Environment{
		CRDDirectoryPaths:     []string{"config/crd.yaml"},
		WebhookInstallOptions: envtest.WebhookInstallOptions{Paths: []string{"config/webhook.yaml"}},
	}
	config, err := environment.Start()
	check(t, err)
	t.Cleanup(func() { check(t, environment.Stop()) })

	// A separate user keeps the faults away from the requests of the test.
	user, err := environment.AddUser(envtest.User{Name: "operator", Groups: []string{"system:masters"}}, nil)
	check(t, err)
	serving := environment.WebhookInstallOptions
	manager, err := newManager(user.Config(), webhook.Options{
		Host: serving.LocalServingHost, Port: serving.LocalServingPort, CertDir: serving.LocalServingCertDir,
	})
	check(t, err)
	stopped := make(chan error)
	go func() { stopped <- manager.Start(t.Context()) }()
	t.Cleanup(func() { check(t, <-stopped) })
	eventually(t, func(context.Context) (bool, error) {
		return manager.GetWebhookServer().StartedChecker()(nil) == nil, nil
	})
	return config
}

func eventually(t *testing.T, condition wait.ConditionWithContextFunc) {
	t.Helper()
	check(t, wait.PollUntilContextTimeout(t.Context(), 20*time.Millisecond, time.Minute, true, condition))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
