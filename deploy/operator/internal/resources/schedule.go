package resources

// Each kind's schedule is stored where it fails safely. That of topics is an annotation of the operator's Service: if it is lost, the topics
// stay. That of users is a Secret which is not part of the release, so that neither an upgrade nor an uninstall cancels a revocation.

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// These keep the schedules below Kubernetes' limits: 256 KiB of annotations, and 1 MiB for a Secret. Further deletions wait for a place.
	maxScheduledTopics = 150
	maxScheduledUsers  = 1500

	topicScheduleAnnotation = "streambus.io/deleted-kafkatopics"
	userScheduleAnnotation  = "streambus.io/deleted-kafkausers" // of release 0.6.0
	userScheduleKey         = "schedule"
)

// deletion is an entry of the schedule. It is stored, so fields may only be added.
type deletion struct {
	Target     string    `json:"target"`
	APIVersion string    `json:"apiVersion"` // of the resource
	Began      time.Time `json:"began"`
	Due        time.Time `json:"due"`
	// PostponedFor is the creation time of the Service whose reinstallGracePeriod is included in Due.
	PostponedFor time.Time `json:"postponedFor,omitzero"`
}

// schedule has the pending deletions of one kind, by topic ID or principal name.
type schedule map[string]deletion

// storedSchedule is a schedule in its Kubernetes object.
type storedSchedule struct {
	text     string // empty if it was never written, or lost
	location string
	write    func(text string) error // fails with a conflict if the object has changed
}

func (o Options) scheduleSecretName() string { return o.Cluster + "-deleted-users" }

func (topics) maxScheduled() int { return maxScheduledTopics }

func (*users) maxScheduled() int { return maxScheduledUsers }

func (t topics) openSchedule(ctx context.Context) (storedSchedule, error) {
	service, err := t.readService(ctx)
	write := func(text string) error {
		patch := client.MergeFromWithOptions(service.DeepCopy(), client.MergeFromWithOptimisticLock{})
		metav1.SetMetaDataAnnotation(&service.ObjectMeta, topicScheduleAnnotation, text)
		return t.api.Patch(ctx, service, patch)
	}
	return storedSchedule{service.Annotations[topicScheduleAnnotation], "the annotation " + topicScheduleAnnotation + " of the operator's Service", write}, err
}

func (h *users) openSchedule(ctx context.Context) (storedSchedule, error) {
	current, err := h.readSecret(ctx, h.scheduleSecretName())
	next := h.editSecret(current, h.scheduleSecretName())
	write := func(text string) error {
		next.Data[userScheduleKey] = []byte(text)
		return h.writeSecret(ctx, current, next)
	}
	return storedSchedule{string(next.Data[userScheduleKey]), "the Secret " + next.Name, write}, err
}

// readService returns an empty Service with an error.
func (c *reconciler) readService(ctx context.Context) (*corev1.Service, error) {
	service := &corev1.Service{}
	if err := c.api.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: c.Cluster + "-operator"}, service); err != nil {
		return service, notReady(reasonKubernetesError, "Cannot read the operator's Service: %v", err)
	}
	return service, nil
}

// readSchedule falls back on its memory if the stored schedule was lost.
func (c *reconciler) readSchedule(ctx context.Context) (storedSchedule, schedule, error) {
	stored, err := c.handler.openSchedule(ctx)
	text, pending := stored.text, schedule{}
	if last := c.lastSchedule.Load(); last != nil {
		text = cmp.Or(text, *last)
	}
	if text != "" && err == nil {
		err = json.Unmarshal([]byte(text), &pending)
	}
	if err != nil {
		return stored, nil, notReady(reasonKubernetesError, "Cannot read %s: %v", stored.location, err)
	}
	c.lastSchedule.CompareAndSwap(nil, &text)
	return stored, pending, nil
}

func (c *reconciler) updateSchedule(ctx context.Context, change func(schedule) error) error {
	c.scheduleMu.Lock()
	defer c.scheduleMu.Unlock()
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		stored, pending, err := c.readSchedule(ctx)
		if err != nil {
			return err
		}
		if err := change(pending); err != nil {
			return err
		}
		text, err := json.Marshal(pending)
		if err != nil {
			return err
		}
		if err := stored.write(string(text)); err != nil {
			return err
		}
		c.lastSchedule.Store(new(string(text)))
		return nil
	})
}

// migrateSchedule moves the revocations that release 0.6.0 has scheduled on the Service.
func (c *reconciler) migrateSchedule(ctx context.Context, service *corev1.Service) error {
	text := service.Annotations[userScheduleAnnotation]
	if c.kind != userKind || text == "" {
		return nil
	}
	err := c.updateSchedule(ctx, func(pending schedule) error {
		newer := maps.Clone(pending)
		err := json.Unmarshal([]byte(text), &pending)
		maps.Copy(pending, newer)
		return err
	})
	if err != nil {
		return err
	}
	patch := client.MergeFrom(service.DeepCopy())
	delete(service.Annotations, userScheduleAnnotation)
	return c.api.Patch(ctx, service, patch)
}
