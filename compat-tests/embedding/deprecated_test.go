package embedding

//lint:file-ignore SA1019 These tests are written against the API of release f43de9e.

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
	"github.com/streambus/streambus/shard"
	"github.com/streambus/streambus/telemetry"
)

var (
	_ broker.GroupCoordinator = (*shard.Host)(nil)
	_ []controller.Feature    = controller.SupportedFeatures()
)

func TestDeprecatedRecompress(t *testing.T) {
	builder := kafkaproto.NewBuilder()
	builder.Transactional = true
	builder.Append(kafkaproto.Record{Value: []byte("value")})
	original, err := builder.Batch()
	must(t, err)
	batch := original
	for _, codec := range []kafkaproto.Codec{kafkaproto.CodecGzip, kafkaproto.CodecSnappy, kafkaproto.CodecLZ4, kafkaproto.CodecZstd, kafkaproto.CodecNone} {
		batch, err = kafkaproto.Recompress(batch, codec)
		must(t, err)
		batch, _, err = kafkaproto.NextBatch(batch)
		must(t, err)
		must(t, batch.CheckCRC())
		if batch.Codec() != codec {
			t.Errorf("got codec %v, want %v", batch.Codec(), codec)
		}
	}
	if !bytes.Equal(batch, original) {
		t.Errorf("got %x, want %x", []byte(batch), []byte(original))
	}
}

func TestDeprecatedLookups(t *testing.T) {
	if !config.KnownDynamic("log.retention.ms") || config.KnownDynamic("no.such.property") {
		t.Error("KnownDynamic is wrong")
	}
	if !controller.InternalTopic("__consumer_offsets") || controller.InternalTopic("orders") {
		t.Error("InternalTopic is wrong")
	}
	if got := groups.PartitionFor("a", 50); got != 47 {
		t.Errorf("PartitionFor: got %d, want 47", got)
	}
}

func TestDeprecatedTopicFields(t *testing.T) {
	cfg, _, err := config.Load(config.Sources{Set: []string{"remote.log.storage.system.enable=true"}})
	must(t, err)
	c, err := cfg.Topic(map[string]string{
		"retention.ms": "1000", "retention.bytes": "2000", "segment.index.bytes": "3000", "index.interval.bytes": "4000", "file.delete.delay.ms": "5000",
		"preallocate": "true", "remote.storage.enable": "true", "remote.log.copy.disable": "true", "remote.log.delete.on.disable": "true",
	})
	must(t, err)
	got := []int64{c.LocalRetention.Milliseconds(), c.LocalRetentionBytes, c.SegmentIndexBytes, c.IndexIntervalBytes, c.FileDeleteDelay.Milliseconds()}
	if !slices.Equal(got, []int64{1000, 2000, 3000, 4000, 5000}) || !c.Preallocate || !c.RemoteStorageEnable || !c.RemoteLogCopyDisable || !c.RemoteLogDeleteOnDisable {
		t.Errorf("got %+v", c)
	}
}

func TestDeprecatedGroupInputs(t *testing.T) {
	m := groups.New(groups.Options{MinSessionTimeout: time.Second, MaxSessionTimeout: time.Minute, MaxSize: 1})
	for _, c := range []struct {
		member  string
		timeout time.Duration
		want    error
	}{
		{"a", time.Millisecond, kafkaproto.ErrInvalidSessionTimeout},
		{"b", time.Hour, kafkaproto.ErrInvalidSessionTimeout},
		{"c", time.Minute, nil},
		{"d", time.Minute, kafkaproto.ErrGroupMaxSizeReached},
	} {
		result := m.Step(time.Now(), 1, groups.JoinGroup{
			Group: "g", NewMemberID: c.member, SessionTimeout: c.timeout, RebalanceTimeout: time.Minute,
			ProtocolType: "test", Protocols: []groups.Protocol{{Name: "range"}},
		})
		var err error
		for _, reply := range result.Replies { // an accepted member has no reply until the rebalance ends
			err = reply.Value.(groups.JoinGroupAnswer).Err
		}
		if !errors.Is(err, c.want) {
			t.Errorf("member %s: got %+v, want %v", c.member, result.Replies, c.want)
		}
	}
	result := m.Step(time.Now(), 2, groups.OffsetCommit{Group: "missing", Generation: 1, KnowsGroupIDNotFound: true})
	if err := result.Replies[0].Err; !errors.Is(err, kafkaproto.ErrGroupIDNotFound) {
		t.Errorf("commit: got %v", err)
	}
}

func TestDeprecatedHoldWaitsForJoiningReplica(t *testing.T) {
	assignment := replication.Assignment{Replicas: []int32{1, 2}, ISR: []int32{1}}
	isr := replication.NewISR(1, replication.Decided{Assignment: assignment}, time.Now())
	_, err := isr.Fetched(time.Now(), 2, replication.AnyBrokerEpoch, replication.Ends{}, 0)
	must(t, err)
	leader := replication.Lead(replication.Start{Self: 1, Assignment: assignment})
	leader.Hold(isr.Counted(replication.View{Peers: []replication.Peer{{ID: 2, Active: true}}}))
	if leader.Report(1, replication.Ends{Written: 5, Flushed: 5}) || !leader.Hold(nil) {
		t.Error("the high watermark did not wait for replica 2")
	}
}

func TestDeprecatedMetricSources(t *testing.T) {
	m := telemetry.New(slog.New(slog.DiscardHandler))
	m.Watch(telemetry.Source{
		Partitions: func() int { return 5 },
		Engine:     func() log.Stats { return log.Stats{} },
		Offline:    func() int { return 0 },
		Controller: func() (int32, int32, bool) { return 0, 0, false },
		Groups:     func() map[string]int { return nil },
	})
	m.ShardEvents().Failed(0, errors.New("failed"))
	page := httptest.NewRecorder()
	m.Handler().ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{"streambus_partitions 5\n", "streambus_group_coordinator_failures_total 1\n"} {
		if !strings.Contains(page.Body.String(), want) {
			t.Errorf("the metrics lack %q", want)
		}
	}
}
