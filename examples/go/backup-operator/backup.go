package main

import (
	"context"
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

// Backup requests regular backups of a database.
type Backup struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	Spec struct {
		Database string `json:"database"`
		Schedule string `json:"schedule,omitempty"`
	} `json:"spec"`
	Status struct {
		CronJob string `json:"cronJob,omitempty"`
	} `json:"status,omitzero"`
}

// BackupList is a list of Backups.
type BackupList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`

	Items []Backup `json:"items"`
}

func (b *Backup) DeepCopyObject() runtime.Object {
	clone := *b
	b.ObjectMeta.DeepCopyInto(&clone.ObjectMeta)
	return &clone
}

func (l *BackupList) DeepCopyObject() runtime.Object {
	clone := &BackupList{TypeMeta: l.TypeMeta, ListMeta: *l.ListMeta.DeepCopy()}
	for _, backup := range l.Items {
		clone.Items = append(clone.Items, *backup.DeepCopyObject().(*Backup))
	}
	return clone
}

// maxNameLength is the limit for the name of a CronJob.
const maxNameLength = 52

// validator is the admission webhook for Backups.
type validator struct{}

func (validator) ValidateCreate(_ context.Context, backup *Backup) (admission.Warnings, error) {
	if len(backup.Name) > maxNameLength {
		return nil, fmt.Errorf("the name must have at most %d characters", maxNameLength)
	}
	return nil, nil
}

func (validator) ValidateUpdate(_ context.Context, old, backup *Backup) (admission.Warnings, error) {
	if backup.Spec.Database != old.Spec.Database {
		return nil, errors.New("spec.database is immutable")
	}
	return nil, nil
}

func (validator) ValidateDelete(context.Context, *Backup) (admission.Warnings, error) {
	return nil, nil
}
