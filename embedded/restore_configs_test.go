package embedded_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
	"github.com/streambus/streambus/internal/testing/testwait"
)

type configs = map[string]string

// fillTarget is a cluster into which topics are restored.
type fillTarget struct {
	*testing.T
	target operations.Target
	admin  *kadm.Client
}

func startFillTarget(t *testing.T, brokerConfigs configs) fillTarget {
	t.Parallel()
	addrs := streambustest.Start(t, embedded.Options{Config: brokerConfigs}).Addrs()
	client, err := kgo.NewClient(kgo.SeedBrokers(addrs...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return fillTarget{t, operations.Target{Bootstrap: addrs}, kadm.NewClient(client)}
}

// ownConfigs returns the configs that are set on a topic.
func (f fillTarget) ownConfigs(topic string) configs {
	own := configs{}
	described, _ := f.admin.DescribeTopicConfigs(f.Context(), topic) // callers retry
	for _, resource := range described {
		for _, c := range resource.Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				own[c.Key] = c.MaybeValue()
			}
		}
	}
	return own
}

func (f fillTarget) expectConfigs(topic string, want configs) {
	f.Helper()
	testwait.NoError(f, func() error {
		got := f.ownConfigs(topic)
		if !maps.Equal(got, want) {
			return fmt.Errorf("%s has the configs %v, want %v", topic, got, want)
		}
		return nil
	})
}

// fill writes records that have no key, and are old, large or from the future.
func (f fillTarget) fill(topic string, original configs) *operations.Filler {
	f.Helper()
	filler, err := operations.CreateAndFill(f.Context(), f.target, topic, 1, -1, original)
	if err != nil {
		f.Fatal(err)
	}
	random := make([]byte, 2<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	for _, r := range []operations.CopiedRecord{
		{Timestamp: time.UnixMilli(1000), Value: make([]byte, 2<<20)}, {Timestamp: time.UnixMilli(2000), Value: random},
		{Timestamp: time.Now().Add(48 * time.Hour)},
	} {
		err = errors.Join(err, filler.Write(f.Context(), r))
	}
	if err != nil {
		f.Fatal(err)
	}
	return filler
}

// restore expects that the topic accepts all records, and ends with exactly the original configs.
func (f fillTarget) restore(topic string, original configs) {
	f.Helper()
	filler := f.fill(topic, original)
	err := filler.Close(f.Context())
	records, _ := filler.Written()
	if err != nil || records != 3 || len(filler.Warnings()) > 0 {
		f.Fatalf("%s: %d records, %v, %q", topic, records, err, filler.Warnings())
	}
	f.expectConfigs(topic, original)
}

func TestConfigsRejectNoRestoredRecord(t *testing.T) {
	f := startFillTarget(t, nil)
	for topic, original := range map[string]configs{
		"compacted":    {"cleanup.policy": "compact", "min.compaction.lag.ms": "1", "max.compaction.lag.ms": "2"},
		"small":        {"max.message.bytes": "100", "segment.bytes": "1048576", "compression.type": "uncompressed"},
		"tiny":         {"internal.segment.bytes": "1000"},
		"decompressed": {"max.decompressed.message.bytes": "1000", "compression.type": "zstd"},
		"bounded":      {"message.timestamp.before.max.ms": "1", "message.timestamp.after.max.ms": "1"},
		"replicated":   {"min.insync.replicas": "2"},
		"sampled":      {"message.validation": "sampled", "flush.policy": "never"},
	} {
		f.restore(topic, original)
	}
}

func TestClusterDefaultsRejectNoRestoredRecord(t *testing.T) {
	f := startFillTarget(t, configs{
		"log.cleanup.policy": "compact", "message.max.bytes": "100000", "log.segment.bytes": "1048576", "max.decompressed.message.bytes": "100000",
		"log.message.timestamp.before.max.ms": "1000", "log.message.timestamp.type": "LogAppendTime",
	})
	f.restore("orders", configs{})
}

func TestRetentionWaitsUntilATopicIsRestored(t *testing.T) {
	f := startFillTarget(t, configs{"log.retention.ms": "1", "log.retention.bytes": "1", "log.retention.check.interval.ms": "10"})
	start := func(topic string) int64 {
		offsets, _ := f.admin.ListStartOffsets(t.Context(), topic)
		o, _ := offsets.Lookup(topic, 0)
		return o.Offset
	}
	expires := func(topic string, filler *operations.Filler) {
		err := filler.Close(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "retention applies", func() bool { return start(topic) > 0 })
	}
	fillWithOldRecords := func(topic string) *operations.Filler {
		filler, err := operations.CreateAndFill(t.Context(), f.target, topic, 1, -1, configs{"retention.ms": "2"})
		for i := 0; i < 40 && err == nil; i++ { // more than two chunks, so that the first is acknowledged
			err = filler.Write(t.Context(), operations.CopiedRecord{Timestamp: time.UnixMilli(1000), Value: make([]byte, 1<<20)})
		}
		if err != nil {
			t.Fatal(err)
		}
		return filler
	}
	open := fillWithOldRecords("open")
	expires("closed", fillWithOldRecords("closed"))
	if records, _ := open.Written(); records == 0 || start("open") != 0 {
		t.Errorf("the topic that is being filled has %d records, and starts at %d", records, start("open"))
	}
	expires("open", open)
}

func TestRestoredTopicUsesTheObjectStoreWhileItFills(t *testing.T) {
	f := startFillTarget(t, configs{
		"remote.log.storage.system.enable": "true", "remote.log.storage.url": "file://" + t.TempDir(), "log.diskless.enable": "true",
		"diskless.upload.interval.ms": "10",
	})
	f.restore("compacted", configs{"cleanup.policy": "compact"}) // so the default does not apply
	f.restore("diskless", configs{"diskless.enable": "true"})
	tiered := configs{"remote.storage.enable": "true", "local.retention.ms": "1000", "retention.ms": "1000", "remote.log.copy.disable": "true"}
	filler := f.fill("tiered", tiered)
	testwait.Until(t, "the topic is tiered", func() bool {
		own := f.ownConfigs("tiered")
		return own["remote.storage.enable"] == "true" && own["local.retention.ms"] == "1000" && own["remote.log.copy.disable"] == ""
	})
	err := filler.Close(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	f.expectConfigs("tiered", tiered)
}

func TestRestoredTopicGetsTheConfigsThatTheClusterAccepts(t *testing.T) {
	f := startFillTarget(t, configs{"log.cleaner.max.compaction.lag.ms": "1000", "log.cleanup.policy": "compact"})
	for topic, c := range map[string]struct {
		original, want   configs
		warning, failure string
	}{
		"tiered":   {configs{"remote.storage.enable": "true"}, configs{"cleanup.policy": "delete"}, "Tiered Storage functionality is disabled", ""},
		"diskless": {configs{"diskless.enable": "true"}, configs{"cleanup.policy": "delete"}, "remote.log.storage.url", ""},
		"conflict": {configs{"min.compaction.lag.ms": "2000", "segment.ms": "5000"}, configs{"segment.ms": "5000"}, "", "min.compaction.lag.ms=2000"},
		"newer":    {configs{"of.a.later.release": "1"}, configs{}, "", "of.a.later.release=1"},
	} {
		filler := f.fill(topic, c.original)
		err := filler.Close(t.Context())
		records, _ := filler.Written()
		warnings := strings.Join(filler.Warnings(), "\n")
		if records != 3 || (warnings == "") != (c.warning == "") || !strings.Contains(warnings, c.warning) {
			t.Errorf("%s: %d records, with the warnings %q", topic, records, warnings)
		}
		if (c.failure == "" && err != nil) || (c.failure != "" && (!errors.Is(err, operations.ErrConfigsNotApplied) || !strings.Contains(err.Error(), c.failure))) {
			t.Errorf("%s: %v", topic, err)
		}
		f.expectConfigs(topic, c.want)
	}
}

func TestRestoreKeepsToARetentionLimit(t *testing.T) {
	f := startFillTarget(t, configs{"topic.policy.max.retention.ms": "1000", "log.retention.ms": "1000"})
	compacted := configs{"cleanup.policy": "compact", "min.compaction.lag.ms": "2592000000", "delete.retention.ms": "2592000000"}
	filler, err := operations.CreateAndFill(t.Context(), f.target, "profiles", 1, -1, compacted)
	if err != nil {
		t.Fatal(err)
	}
	filling := f.ownConfigs("profiles")
	for name, want := range compacted {
		if filling[name] != want {
			t.Errorf("filled with %s=%s, want %s", name, filling[name], want)
		}
	}
	if len(filler.Warnings()) != 1 {
		t.Errorf("warnings: %q", filler.Warnings())
	}
	if err := filler.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.expectConfigs("profiles", compacted)
	_, err = operations.CreateAndFill(t.Context(), f.target, "ledger", 1, -1, configs{"retention.ms": "-1"})
	if err == nil || !strings.Contains(err.Error(), "topic.policy.max.retention.ms") {
		t.Errorf("a topic beyond the limit: %v", err)
	}
}
