package resources

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	ownGroup     = "streambus.io"
	strimziGroup = "kafka.strimzi.io"

	clusterLabel        = "streambus.io/cluster"
	strimziClusterLabel = "strimzi.io/cluster"
	// strimziFinalizer stays on topics after Strimzi's operator is gone, and would block their deletion.
	strimziFinalizer = "strimzi.io/topic-operator"
)

// Reasons of a resource that is not ready.
const (
	reasonInvalidSpec            = "InvalidSpec"
	reasonNotSupported           = "NotSupported"
	reasonNoCluster              = "NoCluster"
	reasonResourceConflict       = "ResourceConflict"
	reasonInvalidCA              = "InvalidCA"
	reasonSecretConflict         = "SecretConflict"
	reasonPasswordMissing        = "PasswordMissing"
	reasonPasswordNotAllowed     = "PasswordNotAllowed"
	reasonAuthenticationDisabled = "AuthenticationDisabled"
	reasonAuthorizationDisabled  = "AuthorizationDisabled"
	reasonDeletionPaused         = "DeletionPaused"
	reasonDeletionQueued         = "DeletionQueued"
	reasonDeletionScheduled      = "DeletionScheduled"
	reasonKafkaError             = "KafkaError"
	reasonKubernetesError        = "KubernetesError"
	reasonClusterUnavailable     = "ClusterUnavailable"
)

// conditionError is an error with the reason for its condition.
type conditionError struct{ reason, message string }

func (e *conditionError) Error() string { return e.message }

func notReady(reason, format string, args ...any) error {
	return &conditionError{reason, fmt.Sprintf(format, args...)}
}

func hasReason(err error, reason string) bool {
	failure, ok := errors.AsType[*conditionError](err)
	return ok && failure.reason == reason
}

// status has only fields that Strimzi's CRDs define, because the API server drops all others.
type status struct {
	Conditions         []condition `json:"conditions,omitempty"`
	ObservedGeneration int64       `json:"observedGeneration,omitempty"`
	TopicName          string      `json:"topicName,omitempty"`
	TopicID            string      `json:"topicId,omitempty"`
	Username           string      `json:"username,omitempty"`
	Secret             string      `json:"secret,omitempty"`
}

type condition struct {
	Type               string `json:"type"`
	Status             string `json:"status"`
	Reason             string `json:"reason,omitempty"`
	Message            string `json:"message,omitempty"`
	LastTransitionTime string `json:"lastTransitionTime,omitempty"`
}

// resource is a KafkaTopic or KafkaUser during one reconciliation.
type resource struct {
	*unstructured.Unstructured
	status   status // saveStatus writes it
	warnings []string
}

func newResource(object *unstructured.Unstructured) *resource {
	r := &resource{Unstructured: object}
	stored, _ := object.Object["status"].(map[string]any)
	if runtime.DefaultUnstructuredConverter.FromUnstructured(stored, &r.status) != nil {
		r.status = status{} // an unreadable status proves no ownership
	}
	return r
}

func (r *resource) group() string { return r.GroupVersionKind().Group }

func (r *resource) deleting() bool { return r.GetDeletionTimestamp() != nil }

func (r *resource) paused() bool { return annotated(r, "pause-reconciliation", "true") }

func (r *resource) unmanaged() bool { return annotated(r, "managed", "false") }

func (r *resource) lacksCluster() bool {
	return r.group() == ownGroup && r.GetLabels()[clusterLabel] == ""
}

// ownedID returns the topic ID or the principal name of the status.
func (r *resource) ownedID() string { return cmp.Or(r.status.TopicID, r.status.Username) }

// annotationPrefixes are equivalent in the annotations that users set.
var annotationPrefixes = []string{"streambus.io/", "strimzi.io/"}

func annotated(object metav1.Object, name, value string) bool {
	annotations := object.GetAnnotations()
	return slices.ContainsFunc(annotationPrefixes, func(prefix string) bool { return strings.EqualFold(annotations[prefix+name], value) })
}

// describe names the resource as kubectl does.
func (r *resource) describe() string {
	return fmt.Sprintf("%s.%s/%s", r.GetKind(), r.group(), r.GetName())
}

// decodeSpec rejects unknown fields: a newer Strimzi may define one that restricts the others.
func (r *resource) decodeSpec(spec any) error {
	text, err := json.Marshal(r.Object["spec"])
	if err == nil {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.DisallowUnknownFields()
		decoder.UseNumber()
		err = decoder.Decode(spec)
	}
	if err != nil {
		return notReady(reasonNotSupported, "The spec was not applied: %v", err)
	}
	return nil
}

// setConditions replaces all conditions. One that keeps its status keeps its transition time.
func (r *resource) setConditions(conditions ...condition) {
	for i := range conditions {
		c := &conditions[i]
		c.LastTransitionTime = time.Now().UTC().Format(time.RFC3339)
		same := slices.IndexFunc(r.status.Conditions, func(old condition) bool { return old.Type == c.Type && old.Status == c.Status })
		if same < 0 {
			continue
		}
		old := r.status.Conditions[same]
		c.LastTransitionTime = old.LastTransitionTime
		if c.Reason == reasonClusterUnavailable && old.Reason == c.Reason {
			c.Message = old.Message // network errors vary, and each variation would rewrite every resource
		}
	}
	r.status.Conditions = conditions
	r.status.ObservedGeneration = r.GetGeneration()
}

// disown removes the topic or user from the status.
func (r *resource) disown() {
	r.status = status{Conditions: r.status.Conditions, ObservedGeneration: r.status.ObservedGeneration}
}
