package resources

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const collectTimeout = 5 * time.Second

var (
	resourcesMetric = prometheus.NewDesc("streambus_operator_resources",
		"Served resources, by state: Ready, Unmanaged, ReconciliationPaused, Pending, or the reason why they are not ready.", []string{"kind", "state"}, nil)
	// orphanMetric names no users, because the operator's metrics need no login.
	orphanMetric = prometheus.NewDesc("streambus_operator_orphaned_user", "Users that have a credential from the operator, but no resource.", nil, nil)
)

// DeletionFailure says why the topics or users of deleted resources remain, or returns nil.
func (w *Watcher) DeletionFailure() error {
	reconcilers, failure := w.state()
	for _, c := range reconcilers {
		if err := c.sweepErr.Load(); err != nil {
			failure = errors.Join(failure, *err)
		}
	}
	return failure
}

// Describe implements prometheus.Collector.
func (*Watcher) Describe(ch chan<- *prometheus.Desc) {
	ch <- resourcesMetric
	ch <- orphanMetric
}

// Collect implements prometheus.Collector. If the resources cannot be listed, the scrape fails.
func (w *Watcher) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), collectTimeout)
	defer cancel()
	reconcilers, _ := w.state()
	for _, c := range reconcilers {
		if err := c.collect(ctx, ch); err != nil {
			ch <- prometheus.NewInvalidMetric(resourcesMetric, err)
		}
	}
}

func (c *reconciler) collect(ctx context.Context, ch chan<- prometheus.Metric) error {
	all, err := c.list(ctx, c.cache)
	if err != nil {
		return err
	}
	counts, named := map[string]int{"Ready": 0}, map[string]bool{}
	for _, r := range all {
		if c.serves(r) || r.lacksCluster() {
			counts[r.state()]++
			named[r.GetName()] = true
		}
	}
	for state, count := range counts {
		ch <- prometheus.MustNewConstMetric(resourcesMetric, prometheus.GaugeValue, float64(count), c.kind, state)
	}
	if c.kind != userKind {
		return nil
	}
	secrets := &metav1.PartialObjectMetadataList{}
	secrets.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("SecretList"))
	err = c.cache.List(ctx, secrets, client.InNamespace(c.Namespace), client.MatchingLabels{kindLabel: userKind, clusterLabel: c.Cluster})
	if err != nil {
		return err
	}
	orphans := 0
	for _, secret := range secrets.Items {
		if !named[secret.Name] && secret.Annotations[ownerAnnotation] != "" {
			orphans++
		}
	}
	ch <- prometheus.MustNewConstMetric(orphanMetric, prometheus.GaugeValue, float64(orphans))
	return nil
}

func (r *resource) state() string {
	if len(r.status.Conditions) == 0 || r.status.ObservedGeneration != r.GetGeneration() {
		return "Pending"
	}
	return cmp.Or(r.status.Conditions[0].Reason, r.status.Conditions[0].Type)
}
