// The backup operator maintains a CronJob for each Backup, and validates Backups with a webhook.
package main

import (
	"context"
	"log"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
)

func init() {
	version := schema.GroupVersion{Group: "example.com", Version: "v1"}
	scheme.Scheme.AddKnownTypes(version, &Backup{}, &BackupList{})
	metav1.AddToGroupVersion(scheme.Scheme, version)
	ctrl.SetLogger(zap.New())
}

func main() {
	manager, err := newManager(ctrl.GetConfigOrDie(), webhook.Options{})
	if err != nil {
		log.Fatal(err)
	}
	if err := manager.Start(ctrl.SetupSignalHandler()); err != nil {
		log.Fatal(err)
	}
}

func newManager(config *rest.Config, serving webhook.Options) (ctrl.Manager, error) {
	manager, err := ctrl.NewManager(config, ctrl.Options{
		Metrics:       metrics.Options{BindAddress: "0"},
		WebhookServer: webhook.NewServer(serving),
	})
	if err != nil {
		return nil, err
	}
	if err := ctrl.NewWebhookManagedBy(manager, &Backup{}).WithValidator(validator{}).Complete(); err != nil {
		return nil, err
	}
	builder := ctrl.NewControllerManagedBy(manager).For(&Backup{}).Owns(&batchv1.CronJob{})
	return manager, builder.Complete(reconciler{manager.GetClient()})
}

type reconciler struct{ client.Client }

// Reconcile is safe to repeat after any error, because the CronJob has the name of its Backup.
func (r reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	backup := &Backup{}
	if err := r.Get(ctx, request.NamespacedName, backup); err != nil || backup.DeletionTimestamp != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	cronJob := &batchv1.CronJob{ObjectMeta: metav1.ObjectMeta{Namespace: backup.Namespace, Name: backup.Name}}
	_, err := ctrl.CreateOrUpdate(ctx, r.Client, cronJob, func() error {
		cronJob.Spec.Schedule = backup.Spec.Schedule
		pod := &cronJob.Spec.JobTemplate.Spec.Template.Spec
		if len(pod.Containers) == 0 {
			pod.RestartPolicy = corev1.RestartPolicyNever
			pod.Containers = []corev1.Container{{Name: "backup", Image: "backup:1"}}
		}
		pod.Containers[0].Args = []string{backup.Spec.Database}
		return ctrl.SetControllerReference(backup, cronJob, r.Scheme())
	})
	if err != nil || backup.Status.CronJob == cronJob.Name {
		return ctrl.Result{}, err
	}
	backup.Status.CronJob = cronJob.Name
	return ctrl.Result{}, r.Status().Update(ctx, backup)
}
