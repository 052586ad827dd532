package resources

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func (f *fixture) metadata(name string) kmsg.MetadataResponseTopic {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	c := f.connect(f.T, "admin", adminPassword)
	defer c.Close()
	return must(req.RequestWith(f.Context(), c)).Topics[0]
}

// expectTopic checks the number of partitions and the overrides, or "missing".
func (f *fixture) expectTopic(name, want string) {
	f.Helper()
	got := "missing"
	if topic := f.metadata(name); topic.ErrorCode != kerr.UnknownTopicOrPartition.Code {
		var overrides []string
		for _, c := range must(f.admin.DescribeTopicConfigs(f.Context(), name))[0].Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				overrides = append(overrides, " "+c.Key+"="+c.MaybeValue())
			}
		}
		slices.Sort(overrides)
		got = fmt.Sprint(len(topic.Partitions)) + strings.Join(overrides, "")
	}
	equal(f, "topic "+name, got, want)
}

func (f *fixture) createTopic(name string, partitions int32, configs map[string]*string) {
	must(f.admin.CreateTopic(f.Context(), partitions, 1, configs, name))
}

func TestTopics(t *testing.T) {
	t.Parallel()
	b := startBroker(t, false, "num.partitions=2")
	for name, test := range map[string]func(*fixture){
		"life cycle": topicLifeCycle, "unsupported changes": topicUnsupportedChanges, "adoption": topicAdoption, "deletion": topicDeletion,
		"conflict": topicConflict, "labels": topicLabels, "pause": topicPause, "left by Strimzi": topicLeftByStrimzi, "outage": topicOutage,
		"killed": topicKilled, "stale cache": topicStaleCache,
	} {
		t.Run(name, func(t *testing.T) { test(newFixture(t, b)) })
	}
}

func topicLifeCycle(f *fixture) {
	req := f.apply(strimziTopic, "orders", `{topicName: Orders_V1, partitions: 3, replicas: 1, config: {retention.ms: 8.64e+07, preallocate: false,
  flush.ms: 9223372036854775807, min.cleanable.dirty.ratio: 0.25, cleanup.policy: [compact, delete], compression.type: zstd}}`, "Ready")
	f.expectTopic("Orders_V1",
		"3 cleanup.policy=compact,delete compression.type=zstd flush.ms=9223372036854775807 min.cleanable.dirty.ratio=0.25 preallocate=false retention.ms=86400000")
	equal(f, "topicName", f.get(req).status.TopicName, "Orders_V1")
	equal(f, "topicId", f.get(req).status.TopicID, formatTopicID(f.metadata("Orders_V1").TopicID))
	f.expectNoWrites(req)

	f.apply(strimziTopic, "orders", `{topicName: Orders_V1, partitions: 5, config: {retention.ms: "1000"}}`, "Ready")
	f.expectTopic("Orders_V1", "5 retention.ms=1000")

	must(f.admin.AlterTopicConfigs(f.Context(), []kadm.AlterConfig{
		{Name: "retention.ms", Value: new("5")}, {Name: "segment.ms", Value: new("60000")}, {Name: externalConfigs[0], Value: new("*")},
	}, "Orders_V1"))
	f.expect(req, "Ready")
	f.expectTopic("Orders_V1", "5 leader.replication.throttled.replicas=* retention.ms=1000")

	must(f.admin.DeleteTopic(f.Context(), "Orders_V1"))
	f.expect(req, "Ready")
	f.expectTopic("Orders_V1", "5 retention.ms=1000")
	f.delete(req)
	f.expectTopic("Orders_V1", "missing")

	f.apply(ownTopic, "defaults", ``, "Ready")
	f.expectTopic("defaults", "2")
}

func topicUnsupportedChanges(f *fixture) {
	req := f.apply(ownTopic, "fixed", `{partitions: 3}`, "Ready")
	for spec, reason := range map[string]string{
		`{partitions: 2}`: reasonNotSupported, `{replicas: 2}`: reasonNotSupported, `{topicName: renamed}`: reasonNotSupported,
		`{partitions: 4, future: 1}`: reasonNotSupported, `{partitions: 0}`: reasonInvalidSpec, `{config: {retention.ms: {days: 1}}}`: reasonInvalidSpec,
		`{config: {retention.ms: 7d}}`: reasonKafkaError, `{config: {message.format.version: "2.8"}}`: reasonKafkaError,
	} {
		f.apply(ownTopic, "fixed", spec, reason)
		equal(f, "second condition", f.get(req).status.Conditions[1].Type, "NotReady")
		f.expectTopic("fixed", "3")
	}
	f.expectTopic("renamed", "missing")
	f.apply(ownTopic, "fixed", `{partitions: 2, config: {retention.ms: 9}}`, reasonNotSupported)
	f.expectTopic("fixed", "3 retention.ms=9")
	f.expectNoWrites(req)
	f.apply(ownTopic, "fixed", `{partitions: 3}`, "Ready")
	equal(f, "conditions", len(f.get(req).status.Conditions), 1)

	f.delete(f.apply(strimziTopic, "offsets", `{topicName: __consumer_offsets, partitions: 1}`, reasonNotSupported))
	f.expectTopic("__consumer_offsets", "missing")
	f.apply(ownTopic, "typo", `{topicName: "no spaces"}`, reasonKafkaError)
	f.apply(ownTopic, "typo", `{topicName: no-spaces}`, "Ready")
}

func topicAdoption(f *fixture) {
	const original = "3 retention.ms=-1 segment.ms=60000"
	f.createTopic("ledger", 3, map[string]*string{"retention.ms": new("-1"), "segment.ms": new("60000")})
	for spec, reason := range map[string]string{
		`{partitions: 1, config: {retention.ms: 1}}`: reasonNotSupported, `{replicas: 3, config: {retention.ms: 1}}`: reasonNotSupported,
		`{config: {retention.ms: never}}`: reasonKafkaError,
	} {
		f.delete(f.apply(ownTopic, "ledger", spec, reason))
		f.expectTopic("ledger", original)
	}
	id := formatTopicID(f.metadata("ledger").TopicID)
	req := f.apply(ownTopic, "ledger", `{partitions: 4}`, "Ready")
	equal(f, "second condition", f.get(req).status.Conditions[1].Type, "Warning")
	f.expectNoWrites(req)
	must(f.admin.AlterTopicConfigs(f.Context(), []kadm.AlterConfig{{Name: "flush.ms", Value: new("5")}}, "ledger"))
	f.expect(req, "Ready")
	f.expectTopic("ledger", "4 retention.ms=-1 segment.ms=60000")
	f.edit(req, func(o *unstructured.Unstructured) { o.SetAnnotations(nil) }) // as kubectl replace does
	f.apply(ownTopic, "ledger", `{partitions: 4, config: {segment.ms: 60000}}`, "Ready")
	f.apply(ownTopic, "ledger", `{partitions: 4, config: {retention.ms: -1}}`, "Ready")
	equal(f, "conditions", len(f.get(req).status.Conditions), 1)
	f.apply(ownTopic, "ledger", `{partitions: 4}`, "Ready")
	f.expectTopic("ledger", "4 retention.ms=-1")
	equal(f, "topicId", f.get(req).status.TopicID, id)
	f.delete(req)
	f.expectTopic("ledger", "missing")
}

func topicDeletion(f *fixture) {
	req := f.apply(ownTopic, "replaced", `{partitions: 1}`, "Ready")
	must(f.admin.DeleteTopic(f.Context(), "replaced"))
	f.createTopic("replaced", 4, nil)
	f.delete(req)
	f.expectTopic("replaced", "4")

	req = f.apply(strimziTopic, "unmanaged", `{}`, "Ready")
	f.annotate(req, "strimzi.io/managed", "false")
	f.delete(req)
	f.expectTopic("unmanaged", "2")

	f.apply(ownTopic, "old-name", `{}`, "Ready")
	f.delete(f.apply(ownTopic, "old-name", `{topicName: new-name}`, reasonNotSupported))
	f.expectTopic("old-name", "2")

	req = f.apply(strimziTopic, "capitalized", `{}`, "Ready")
	f.annotate(req, "strimzi.io/managed", "False")
	f.delete(req)
	f.expectTopic("capitalized", "2")

	for kind, want := range map[string]string{topicKind: "2", userKind: "missing"} {
		req = f.apply(strimziTopic, "uninstalled", `{}`, "Ready")
		f.terminating[kind] = true
		f.delete(req)
		f.expectTopic("uninstalled", want)
		clear(f.terminating)
	}

	f.options.DeleteTopics = false
	f.restart()
	f.delete(f.apply(ownTopic, "retained", `{}`, "Ready"))
	f.expectTopic("retained", "2")
}

func TestBrokerCanDisableTopicDeletion(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t, false, "delete.topic.enable=false"))
	f.delete(f.apply(ownTopic, "orders", `{}`, "Ready"))
	f.expectTopic("orders", "1")
}

func topicConflict(f *fixture) {
	older := f.put(ownTopic, "older", `{topicName: elsewhere}`)
	owner := f.apply(strimziTopic, "shared", `{partitions: 1}`, "Ready")
	f.apply(ownTopic, "older", `{topicName: shared, partitions: 2}`, reasonResourceConflict)
	f.delete(f.apply(ownTopic, "newer", `{topicName: shared, partitions: 3}`, reasonResourceConflict))
	f.expect(owner, "Ready")
	f.expectTopic("shared", "1")

	id := f.get(owner).status.TopicID
	f.delete(owner)
	equal(f, "topicId after the handover", f.expect(older, "Ready").status.TopicID, id)
	f.expectTopic("shared", "2")

	first, second := f.put(ownTopic, "z", `{topicName: tie}`), f.put(ownTopic, "a", `{topicName: tie}`)
	f.expect(second, reasonResourceConflict)
	f.expect(first, "Ready")
}

// One list from the API server serves a batch of deletions, and finds a successor that the cache lacks.
func topicStaleCache(f *fixture) {
	var batch []request
	for i := range 5 {
		batch = append(batch, f.apply(strimziTopic, fmt.Sprint("batch-", i), `{}`, "Ready"))
	}
	f.put(ownTopic, "batch-4", `{}`)
	lists, c := 0, f.reconcilers[topicKind]
	c.cache = interceptor.NewClient(f.api, interceptor.Funcs{List: func(ctx context.Context, api client.WithWatch, list client.ObjectList, opts ...client.ListOption) error {
		if list.GetObjectKind().GroupVersionKind().Group == ownGroup {
			return nil
		}
		return api.List(ctx, list, opts...)
	}})
	c.api = interceptor.NewClient(f.api, interceptor.Funcs{List: func(ctx context.Context, api client.WithWatch, list client.ObjectList, opts ...client.ListOption) error {
		lists++
		return api.List(ctx, list, opts...)
	}})
	for _, req := range batch {
		f.prune(req)
	}
	check(f.sweepAfter(testGracePeriod))
	for _, req := range batch[:4] {
		f.expectTopic(req.name, "missing")
	}
	equal(f, "lists", lists, len(c.kinds))
	equal(f, "resource", f.get(batch[4]), nil)
	f.expectTopic("batch-4", "2")
}

func topicLabels(f *fixture) {
	label := func(req request, labels map[string]string) {
		f.edit(req, func(o *unstructured.Unstructured) { o.SetLabels(labels) })
	}
	foreign := f.put(strimziTopic, "foreign", `{}`)
	label(foreign, map[string]string{strimziClusterLabel: "other"})
	f.expectNoWrites(foreign)

	req := f.apply(ownTopic, "moved", `{}`, "Ready")
	label(req, map[string]string{clusterLabel: "other"})
	f.reconcile(req)
	equal(f, "finalizers", len(f.get(req).GetFinalizers()), 0)
	label(req, nil)
	f.expect(req, reasonNoCluster)
	f.delete(req)
	f.expectTopic("moved", "2")
}

func topicPause(f *fixture) {
	req := f.apply(strimziTopic, "paused", `{partitions: 1}`, "Ready")
	f.annotate(req, "strimzi.io/pause-reconciliation", "true")
	f.apply(strimziTopic, "paused", `{partitions: 2}`, "ReconciliationPaused")
	f.expectTopic("paused", "1")
	f.annotate(req, "strimzi.io/managed", "false")
	equal(f, "topicId", f.expect(req, "Unmanaged").status.TopicID, "")
	f.expectTopic("paused", "1")
	f.annotate(req, "strimzi.io/managed", "true")
	f.annotate(req, "strimzi.io/pause-reconciliation", "false")
	f.expect(req, "Ready")

	f.annotate(req, "streambus.io/pause-reconciliation", "true")
	f.startDeletion(req)
	f.expect(req, reasonDeletionPaused)
	f.expectTopic("paused", "2")
	f.annotate(req, "streambus.io/pause-reconciliation", "false")
	f.reconcile(req)
	f.expectTopic("paused", "missing")
}

// A migrated topic can keep its ID, so Strimzi's status must not count as ownership.
func topicLeftByStrimzi(f *fixture) {
	f.createTopic("migrated", 1, map[string]*string{"retention.ms": new("-1")})
	for _, reconciled := range []bool{false, true} {
		req := f.put(strimziTopic, "migrated", `{replicas: 3}`)
		f.edit(req, func(o *unstructured.Unstructured) { o.SetFinalizers([]string{strimziFinalizer}) })
		f.setStatus(req, map[string]any{"topicName": "migrated", "topicId": formatTopicID(f.metadata("migrated").TopicID)})
		if reconciled {
			f.expect(req, reasonNotSupported)
		}
		f.delete(req)
		f.expectTopic("migrated", "1 retention.ms=-1")
	}
}

func topicOutage(f *fixture) {
	req := f.apply(ownTopic, "outage", `{}`, "Ready")
	f.reconcilers[topicKind].kafka.client.Close()
	equal(f, "Ready", f.expect(req, reasonClusterUnavailable).status.Conditions[0].Status, "Unknown")
	f.expectNoWrites(req)
	f.startDeletion(req)
	f.expect(req, reasonClusterUnavailable)
	f.restart()
	f.reconcile(req)
	f.expectTopic("outage", "missing")
	equal(f, "resource", f.get(req), nil)
}

func topicKilled(f *fixture) {
	for n, killed := int64(1), true; killed; n++ {
		req := f.put(ownTopic, "killed", `{partitions: 1, config: {retention.ms: 1000}}`)
		killed = f.killedAt(n, req)
		f.expect(req, "Ready")
		f.put(ownTopic, "killed", `{partitions: 2}`)
		killed = f.killedAt(n, req) || killed
		f.expect(req, "Ready")
		f.expectTopic("killed", "2")
		f.startDeletion(req)
		killed = f.killedAt(n, req) || killed
		f.reconcile(req)
		f.expectTopic("killed", "missing")
		equal(f, "resource", f.get(req), nil)
		if !killed && n < 4 {
			f.Errorf("only %d writes were counted", n-1)
		}
	}
}

func TestDisklessConfigStaysIfSpecOmitsIt(t *testing.T) {
	for _, current := range []map[string]string{
		{"diskless.enable": "true"},
		{"diskless.enable": "false", "remote.storage.enable": "true", "cleanup.policy": "delete"}, // switched back
	} {
		if changes := configChanges(current, nil); len(changes) > 0 {
			t.Errorf("the changes of %v are %+v", current, changes)
		}
	}
}
