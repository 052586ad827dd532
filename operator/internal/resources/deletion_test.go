package resources

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// prune deletes a resource and waits until it is gone, but not until its grace period ends.
func (f *fixture) prune(req request) {
	f.Helper()
	f.startDeletion(req)
	must(f.reconcilers[req.kind.Kind].Reconcile(f.Context(), req))
	equal(f, "resource after its deletion", f.get(req), nil)
}

// metrics returns the series that are not 0.
func (f *fixture) metrics() string {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(&Watcher{reconcilers: []*reconciler{f.reconcilers[topicKind], f.reconcilers[userKind]}})
	var series []string
	for _, family := range must(registry.Gather()) {
		for _, m := range family.Metric {
			text := strings.TrimPrefix(family.GetName(), "streambus_operator_")
			for _, label := range m.Label {
				text += " " + label.GetValue()
			}
			if m.Gauge.GetValue() != 0 {
				series = append(series, fmt.Sprint(text, " ", m.Gauge.GetValue()))
			}
		}
	}
	return strings.Join(series, "; ")
}

// Each case deletes a topic's and a user's resource, and returns whether the two must survive.
func TestDeletionNeedsAPresentIntent(t *testing.T) {
	t.Parallel()
	b := startBroker(t, true)
	for name, run := range map[string]func(f *fixture, topic, user request) bool{
		"restarted": func(f *fixture, topic, user request) bool {
			f.prune(topic)
			f.prune(user)
			f.restart()
			return false
		},
		"service-replaced": func(f *fixture, topic, user request) bool {
			f.prune(topic)
			f.prune(user)
			service, _, err := f.reconcilers[userKind].readSchedule(f.Context())
			check(err)
			service.Annotations = nil
			check(f.api.Update(f.Context(), service))
			check(f.sweepAfter(0))
			f.restart()
			return false
		},
		"renamed": func(f *fixture, topic, user request) bool {
			f.prune(topic)
			f.prune(user)
			check(f.sweepAfter(testGracePeriod / 2))
			f.put(ownTopic, "new-name", "{topicName: renamed}")
			f.put(ownUser, user.name, scramOnly)
			return true
		},
		"restored-and-released": func(f *fixture, topic, user request) bool {
			for req, spec := range map[request]string{topic: "{}", user: scramOnly} {
				f.prune(req)
				f.put(req.kind, req.name, spec)
				check(f.sweepAfter(0))
				f.annotate(req, "streambus.io/managed", "false")
				f.prune(req)
			}
			return true
		},
		"restored-unserved": func(f *fixture, topic, user request) bool {
			f.prune(topic)
			f.prune(user)
			f.created = time.Now().Unix()
			f.edit(f.put(topic.kind, topic.name, "{}"), func(o *unstructured.Unstructured) { o.SetLabels(nil) })
			f.annotate(f.put(user.kind, user.name, scramOnly), "streambus.io/managed", "false")
			return true
		},
		"unrelated-copies": func(f *fixture, topic, user request) bool {
			f.edit(f.put(ownTopic, topic.name, "{}"), func(o *unstructured.Unstructured) { o.SetLabels(map[string]string{clusterLabel: "other"}) })
			f.annotate(f.put(ownUser, user.name, scramOnly), "streambus.io/managed", "false")
			f.prune(topic)
			f.prune(user)
			return false
		},
		"reinstalled": func(f *fixture, topic, user request) bool {
			f.startDeletion(topic)
			f.startDeletion(user)
			f.install(time.Now())
			f.reconcile(topic)
			f.reconcile(user)
			equal(f, "metrics", f.metrics(), "orphaned_user reinstalled 1")
			return true
		},
		"uninstalled-later": func(f *fixture, topic, user request) bool {
			f.prune(topic)
			f.prune(user)
			f.install(time.Now())
			return true
		},
		"crd-deleted-later": func(f *fixture, topic, user request) bool {
			f.prune(topic)
			f.prune(user)
			f.terminating[topicKind] = true
			f.terminating[userKind] = true
			return true
		},
		"outage": func(f *fixture, topic, user request) bool {
			f.prune(topic)
			f.prune(user)
			f.reconcilers[userKind].kafka.client.Close()
			equal(f, "the failure names the user", strings.Contains(fmt.Sprint(f.sweepAfter(testGracePeriod)), "KafkaUser outage"), true)
			f.restart()
			return false
		},
		"no-finalizers": func(f *fixture, topic, user request) bool {
			f.options.Finalizers = false
			f.restart()
			for _, req := range []request{topic, user} {
				last := f.expect(req, "Ready")
				f.startDeletion(req)
				equal(f, "resource", f.get(req), nil)
				f.reconcilers[req.kind.Kind].noteGone(last)
				check(f.sweepAfter(0))
			}
			return false
		},
		"claimed-by-last-release": func(f *fixture, topic, user request) bool {
			for _, req := range []request{topic, user} {
				f.edit(req, func(o *unstructured.Unstructured) { o.SetAnnotations(nil) })
				f.prune(req)
			}
			return false
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, b)
			topic, user := f.apply(strimziTopic, name, "{}", "Ready"), f.apply(strimziUser, name, scramOnly, "Ready")
			id, password := f.metadata(name).TopicID, f.password(name)
			survives := run(f, topic, user)
			check(f.sweepAfter(testGracePeriod))
			equal(f, "topic survives", f.metadata(name).TopicID == id, survives)
			equal(f, "login survives", f.logsIn(name, password), survives)
			equal(f, "Secret survives", f.secret(name) != nil, survives)
			f.expectNoWrites(topic)
		})
	}
}

func TestSuccessorOfAnotherTypeRevokesThePassword(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t, true))
	req := f.apply(ownUser, "app", scramOnly, "Ready")
	password := f.password("app")
	f.prune(req)
	f.apply(ownUser, "app", userWith("type: tls-external", readOrders), reasonAuthenticationDisabled)
	equal(f, "login", f.logsIn("app", password), false)
	equal(f, "state", f.state("CN=app"), readerState)
	equal(f, "metrics", f.metrics(), "resources KafkaUser AuthenticationDisabled 1")
}

func TestTopicHasAFinalizerOnlyIfItsDeletionDeletesIt(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t, false))
	req := f.apply(strimziTopic, "orders", "{partitions: 0}", reasonInvalidSpec)
	equal(f, "finalizers without a topic", len(f.get(req).GetFinalizers()), 0)
	f.edit(req, func(o *unstructured.Unstructured) { o.SetFinalizers([]string{strimziFinalizer}) })
	f.apply(strimziTopic, "orders", "{}", "Ready")
	equal(f, "only this operator's finalizer", slices.Equal(f.get(req).GetFinalizers(), []string{f.options.claimKey()}), true)

	f.clockOffset = 10 * time.Minute
	f.delete(f.apply(ownTopic, "delayed", "{}", "Ready"))
	f.expectTopic("delayed", "1")
	check(f.sweepAfter(2 * testGracePeriod))
	f.expectTopic("delayed", "missing")

	f.clockOffset = 2 * maxOverdue // the operator sees the deletion that much later
	f.delete(f.apply(ownTopic, "overdue", "{}", "Ready"))
	check(f.sweepAfter(2 * testGracePeriod))
	f.clockOffset = 0
	f.prune(f.apply(ownTopic, "scheduled", "{}", "Ready"))
	f.options.DeleteTopics = false
	f.restart()
	equal(f, "finalizers", len(f.expect(req, "Ready").GetFinalizers()), 0)
	f.expectTopic("overdue", "1")
	f.expectTopic("scheduled", "1")
}

func TestDeletionWaitsForAPlaceInTheSchedule(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t, false))
	req := f.apply(ownTopic, "orders", "{}", "Ready")
	check(f.reconcilers[topicKind].updateSchedule(f.Context(), func(pending schedule) error {
		for i := range maxScheduled {
			pending[fmt.Sprint(i)] = deletion{Due: time.Now()}
		}
		return nil
	}))
	f.startDeletion(req)
	f.expect(req, reasonDeletionQueued)
	f.reconcile(req)
	f.expectTopic("orders", "missing")
}
