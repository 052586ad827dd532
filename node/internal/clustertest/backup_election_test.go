package clustertest

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// planPair plans the restore of the topic "pair" to the newest point.
func (z *zones) planPair() (*backup.Topic, error) {
	catalog, point := z.newestPoint()
	topic, err := catalog.Topic(point, "pair")
	z.check(err)
	return topic, topic.Plan(z.t.Context())
}

// restorePair returns the values of that restore.
func (z *zones) restorePair() (values string, _ error) {
	topic, err := z.planPair()
	if err != nil {
		return "", err
	}
	e := bubble.Env(z.t)
	e.FS = env.NewMem()
	err = topic.Read(z.t.Context(), e, "cold", func(_ int32, r kafkaproto.Record) error {
		values += string(r.Value) + " "
		return nil
	})
	return values, err
}

func TestRestorePointHasAcknowledgedRecordsAboveTheHighWatermark(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		z := &zones{gateways: gateways{t: t}}
		z.settings = []string{"backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000", "remote.log.storage.url=file://" + t.TempDir()}
		for id := 1; id <= 3; id++ {
			z.disks[id] = diskWith(t, oldSecret)
			z.start(id)
			z.settings = append(z.settings, "process.roles=broker") // node 1 is the only voter
		}
		await(t, "three active brokers", z.nodes[1:], func(img *controller.Image) bool { return img.Active(1) && img.Active(2) && img.Active(3) })
		_, err := z.nodes[1].Quorum().Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{{
			Name: "pair", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{2, 3}}},
			Configs: map[string]*string{"min.insync.replicas": new("2")},
		}}})
		z.check(err)
		want := ""
		write := func(value string, acks kgo.Acks) {
			t.Helper()
			produce(t, client(t, z.nodes[1], kgo.RequiredAcks(acks), kgo.DisableIdempotentWrite()), "pair", value)
			time.Sleep(11 * time.Second)
			want += value + " "
			if got, err := z.restorePair(); got != want || err != nil {
				t.Fatalf("the backup has %q (%v), want %q", got, err, want)
			}
		}
		write("committed", kgo.AllISRAcks())
		stopNode(t, z.nodes[3])
		write("first", kgo.LeaderAck())
		write("second", kgo.LeaderAck())

		stopNode(t, z.nodes[2])
		z.start(3)
		time.Sleep(11 * time.Second) // the election waits longer for broker 2
		if topic, err := z.planPair(); err != nil || !strings.Contains(strings.Join(topic.Omissions, ""), "pair-0") {
			t.Fatalf("without a leader, the omissions are %q (%v)", topic.Omissions, err)
		}

		// The successor lacks the last two records, and reuses their offsets.
		z.elect("pair", "unclean", 3)
		want = "committed "
		write("third", kgo.LeaderAck())
		write("fourth", kgo.LeaderAck())
	})
}

func TestLostFullCopyAfterUncleanElectionIsAGap(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil, "backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000")
		_, err := z.nodes[1].Quorum().Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{
			{Name: "pair", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{2, 3}}}},
		}})
		z.check(err)
		// backUp returns the chunk that gets a new record.
		backUp := func(value string) (chunk string) {
			produce(t, z.producer("pair"), "pair", value)
			testwait.Until(t, value+" is backed up", func() bool {
				for _, chunk = range z.stored("backup/data/*.end") {
					if data, _ := os.ReadFile(chunk); bytes.Contains(data, []byte(value)) {
						return true
					}
				}
				return false
			})
			return chunk
		}
		backUp("shared")
		stopNode(t, z.nodes[3])
		backUp("replaced")
		stopNode(t, z.nodes[2])
		z.start(3)
		z.elect("pair", "unclean", 3)
		second := backUp("second")
		backUp("third")
		time.Sleep(11 * time.Second)
		const want = "shared second third "
		if got, err := z.restorePair(); got != want || err != nil {
			t.Fatalf("the intact backup has %q (%v)", got, err)
		}

		for _, chunk := range z.stored("backup/data/*-3-*") {
			if chunk <= second {
				z.check(os.Remove(chunk))
			}
		}
		if got, err := z.restorePair(); !errors.Is(err, backup.ErrGaps) && got != want { // an audit may have repaired it already
			t.Fatalf("without the full copy, the backup has %q (%v)", got, err)
		}
		testwait.Until(t, "the log is copied again", func() bool {
			got, err := z.restorePair()
			return got == want && err == nil
		})
	})
}
