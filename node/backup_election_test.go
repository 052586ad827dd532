package node

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/backup"
)

func TestLostFullCopyAfterUncleanElectionIsAGap(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil, "backup.enable=true", "backup.interval.ms=5000")
		_, err := z.nodes[1].quorum.Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{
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
		read := func() (values string, _ error) {
			catalog, point := z.newestPoint()
			topic, err := catalog.Topic(point, "pair")
			z.check(err)
			e := bubble.Env(t)
			e.FS = env.NewMem()
			err = topic.Read(t.Context(), e, "cold", func(_ int32, r kafkaproto.Record) error {
				values += string(r.Value) + " "
				return nil
			})
			return values, err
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
		if got, err := read(); got != want || err != nil {
			t.Fatalf("the intact backup has %q (%v)", got, err)
		}

		for _, chunk := range z.stored("backup/data/*-3-*") {
			if chunk <= second {
				z.check(os.Remove(chunk))
			}
		}
		if got, err := read(); !errors.Is(err, backup.ErrGaps) && got != want { // an audit may have repaired it already
			t.Fatalf("without the full copy, the backup has %q (%v)", got, err)
		}
		testwait.Until(t, "the log is copied again", func() bool {
			got, err := read()
			return got == want && err == nil
		})
	})
}
