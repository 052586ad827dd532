package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
)

// Topic is a topic as a backup has it.
type Topic struct {
	Name       string
	Partitions int
	Configs    map[string]string // its own
	Replicas   int

	// AcceptGaps makes Plan and Read list missing records in Gaps. Otherwise they fail with ErrGaps.
	AcceptGaps bool
	Gaps       []string
	Omissions  []string  // set by Plan: what the topic may lack although it has no gaps
	At         time.Time // set by Plan; it may be a little before the requested point

	c     *Catalog
	point Point
	plan  *plan // also has the topics that are restored with this one, and __transaction_state
	found *controller.Topic
}

// Topic finds a topic as it was at a point.
func (c *Catalog) Topic(p Point, name string) (*Topic, error) {
	t, ok := p.image.Topic(name)
	if !ok {
		return nil, fmt.Errorf("cluster %s had no topic %q at %s", c.Cluster, name, p.At)
	}
	return &Topic{
		Name: name, Partitions: len(t.Partitions), Configs: maps.Clone(p.image.Config(controller.TopicConfig, name)), Replicas: t.ReplicationFactor(),
		c: c, point: p, found: t,
	}, nil
}

// Plan locates the topic's records, so that gaps are known before anything is written. Read calls it if needed.
func (t *Topic) Plan(ctx context.Context) error { return PlanTopics(ctx, t) }

// PlanTopics is Plan for one or more topics of the same catalog and point. They get the same At, so a transaction is in all of them or in none.
func PlanTopics(ctx context.Context, topics ...*Topic) error {
	if len(topics) == 0 {
		return nil
	}
	pl, err := topics[0].c.planWithOutcomes(ctx, topics[0].point, func(other *controller.Topic) bool {
		return slices.ContainsFunc(topics, func(t *Topic) bool { return t.found.ID == other.ID })
	})
	if err != nil {
		return err
	}
	if err := topics[0].c.findFinalRecords(ctx, pl); err != nil {
		return err
	}
	var rejected []string
	for _, t := range topics {
		pl.named = append(pl.named, t.found.ID)
		t.At = pl.At
		t.Omissions = offlinePartitions(pl.Point, func(other *controller.Topic) bool { return other.ID == t.found.ID })
		t.Gaps = slices.DeleteFunc(slices.Clone(pl.gaps), func(gap string) bool {
			return slices.ContainsFunc(topics, func(other *Topic) bool {
				return other.found.ID != t.found.ID && strings.Contains(gap, other.found.ID.String()) // see logName
			})
		})
		if _, ok := pl.image.TopicByID(t.found.ID); !ok {
			t.Gaps = append(t.Gaps, t.Name+": the topic was new, and had not been backed up yet")
		}
		if !t.AcceptGaps {
			rejected = append(rejected, t.Gaps...)
		}
	}
	if len(rejected) > 0 {
		return topics[0].c.rejectGaps(ctx, pl, slices.Compact(slices.Sorted(slices.Values(rejected))))
	}
	for _, t := range topics {
		t.plan = pl
	}
	return nil
}

// Read calls emit with the records that a read_committed consumer would get from a restored cluster, each partition's in order. dir is an
// empty directory for temporary files.
func (t *Topic) Read(ctx context.Context, e env.Env, dir string, emit func(partition int32, r kafkaproto.Record) error) error {
	if t.plan == nil {
		if err := t.Plan(ctx); err != nil {
			return err
		}
	}
	tiered, err := t.c.openCarrier(t.point, e, dir)
	if err != nil {
		return err
	}
	defer tiered.Close()
	skip := recordIn(&t.Gaps, t.AcceptGaps)
	logs := t.plan.logsOf(t.found.ID)
	readers := newCommittedReaders(t.plan, logs, emit)
	objects := newTieredReader(ctx, resources.CommandTransfers(), tiered, skip, nil)
	for id, h := range logs {
		readers[id].skip = skip
		if h.manifest == nil {
			continue
		}
		for _, o := range h.manifest.Objects {
			objects.read(h.manifest.Log, o, func(batches []byte) error { return readers[id].take(&history{end: o.Next}, batches) })
		}
	}
	if err := objects.Wait(); err != nil {
		return err
	}
	if err := t.c.readLogs(ctx, t.plan, logs, 0, skip, readers.take); err != nil {
		return err
	}
	decided, err := t.c.outcomesOf(ctx, t.plan, readers.undecided(), skip)
	if err != nil {
		return err
	}
	for _, id := range slices.SortedFunc(maps.Keys(readers), kafkaproto.TopicPartition.Compare) {
		if err := readers[id].finish(decided); err != nil {
			return err
		}
	}
	return nil
}
