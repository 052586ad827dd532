package resources

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// prune deletes a resource and waits until it is gone, but not until its grace period ends.
func (f *fixture) prune(req request) {
	f.Helper()
	f.startDeletion(req)
	must(f.reconcilers[req.kind.Kind].Reconcile(f.Context(), req))
	equal(f, "resource after its deletion", f.get(req), nil)
}

// replaceService keeps the Service's age, as kubectl replace does.
func (f *fixture) replaceService(annotations map[string]string) {
	service := &corev1.Service{}
	check(f.api.Get(f.Context(), client.ObjectKey{Namespace: "kafka", Name: "streambus-operator"}, service))
	service.Annotations = annotations
	check(f.api.Update(f.Context(), service))
}

// recordEvents returns a function that returns the events since its last call.
func (f *fixture) recordEvents(kind string) func() string {
	recorder := events.NewFakeRecorder(100)
	f.reconcilers[kind].events = recorder
	return func() (text string) {
		for len(recorder.Events) > 0 {
			text += <-recorder.Events + "\n"
		}
		return text
	}
}

func (f *fixture) expectText(got any, parts ...string) {
	f.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			f.Errorf("%q is missing from: %v", part, got)
		}
	}
}

// hold deletes a resource that another controller's finalizer keeps terminating.
func (f *fixture) hold(req request) {
	f.edit(req, func(o *unstructured.Unstructured) { o.SetFinalizers(append(o.GetFinalizers(), "example.com/other")) })
	f.startDeletion(req)
	must(f.reconcilers[req.kind.Kind].Reconcile(f.Context(), req))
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
			f.replaceService(nil)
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
		"released-while-terminating": func(f *fixture, topic, user request) bool {
			for _, req := range []request{topic, user} {
				f.hold(req)
				f.annotate(req, "streambus.io/managed", "false")
				f.expect(req, "Unmanaged")
				f.edit(req, func(o *unstructured.Unstructured) { o.SetFinalizers(nil) })
			}
			f.clockOffset = testGracePeriod
			return true
		},
		"reinstalled-and-restored": func(f *fixture, topic, user request) bool {
			f.prune(topic)
			f.prune(user)
			f.install(time.Now())
			f.clockOffset = day
			recorded := f.recordEvents(userKind)
			check(f.sweepAfter(0))
			f.expectText(recorded(), "Warning DeletionPostponed", user.name)
			check(f.sweepAfter(time.Hour / 2))
			f.install(time.Now().Add(day)) // each installation gets the whole period
			f.clockOffset = 2 * day
			check(f.sweepAfter(0))
			f.put(user.kind, user.name, scramOnly)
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
			equal(f, "metrics", f.metrics(), "orphaned_user 1")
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

func TestDeletedUserIsRevokedEventually(t *testing.T) {
	t.Parallel()
	b := startBroker(t, true)
	for name, run := range map[string]func(f *fixture, user request){
		"service-replaced": func(f *fixture, user request) {
			f.prune(user)
			f.replaceService(nil)
		},
		"service-recreated": func(f *fixture, user request) {
			f.prune(user)
			f.install(time.Now())
		},
		"service-recreated-while-terminating": func(f *fixture, user request) {
			f.startDeletion(user)
			f.install(time.Now())
			f.reconcile(user)
		},
		"schedule-deleted": func(f *fixture, user request) {
			f.prune(user)
			check(f.api.DeleteAllOf(f.Context(), &corev1.Secret{}, client.InNamespace("kafka")))
			check(f.sweepAfter(0))
		},
		"scheduled-by-last-release": func(f *fixture, user request) {
			f.edit(user, func(o *unstructured.Unstructured) { o.SetFinalizers(nil) })
			f.startDeletion(user)
			f.replaceService(map[string]string{"streambus.io/deleted-kafkausers": fmt.Sprintf(
				`{%[1]q: {"target": %[1]q, "apiVersion": "streambus.io/v1", "began": %q, "due": %q}}`,
				user.name, time.Now().Format(time.RFC3339), time.Now().Add(testGracePeriod).Format(time.RFC3339))})
			check(f.sweepAfter(0))
			before := f.writes.Load()
			check(f.sweepAfter(0))
			equal(f, "writes of the second sweep", f.writes.Load(), before)
			f.replaceService(nil)
		},
		"other-finalizer": (*fixture).hold,
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, b)
			user := f.apply(ownUser, name, userWith("type: scram-sha-512", readOrders), "Ready")
			password := f.password(name)
			run(f, user)
			for _, delay := range []time.Duration{testGracePeriod, testGracePeriod + time.Hour} {
				f.restart()
				check(f.sweepAfter(delay))
			}
			equal(f, "login", f.logsIn(name, password), false)
			equal(f, "state", f.state(name), "")
			equal(f, "Secret exists", f.secret(name) != nil, false)
			f.expectNoWrites(user)
		})
	}
	newFixture(t, b).apply(ownUser, "streambus-deleted-users", scramOnly, reasonSecretConflict)
}

func TestTerminatingTopicWarnsAndKeepsItsGracePeriod(t *testing.T) {
	t.Parallel()
	b := startBroker(t, false)
	for name, want := range map[string]string{"restored": "1", "abandoned": "missing"} {
		f := newFixture(t, b)
		req := f.apply(ownTopic, name, "{}", "Ready")
		id := f.metadata(name).TopicID
		f.reconcilers[topicKind].kafka.client.Close()
		f.hold(req)
		f.expectText(f.get(req).status.Conditions, reasonClusterUnavailable, "does not cancel", "streambus.io/managed=false")

		f.restart()
		recorded := f.recordEvents(topicKind)
		f.put(ownTopic, name, "{}")
		f.reconcile(req)
		f.expectText(recorded(), "Warning DeletionScheduled", "does not cancel", "apply it again")
		f.expectText(f.get(req).status.Conditions, "Ready False DeletionScheduled", "does not cancel", "streambus.io/managed=false")

		f.clockOffset = 3 * testGracePeriod
		check(f.sweepAfter(0))
		f.edit(req, func(o *unstructured.Unstructured) { o.SetFinalizers(nil) })
		check(f.sweepAfter(testGracePeriod / 2))
		f.expectTopic(name, "1")
		if name == "restored" {
			f.apply(ownTopic, name, "{}", "Ready")
			equal(f, "topic ID", f.metadata(name).TopicID, id)
		}
		check(f.sweepAfter(2 * testGracePeriod))
		f.expectTopic(name, want)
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
		for i := range maxScheduledTopics {
			pending[fmt.Sprint(i)] = deletion{Due: time.Now()}
		}
		return nil
	}))
	f.startDeletion(req)
	f.expect(req, reasonDeletionQueued)
	f.reconcile(req)
	f.expectTopic("orders", "missing")
}
