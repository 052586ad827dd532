package link

// A promotion reports the lag of each group's offsets. The source is usually unreachable by then, so the report uses
// only local information: how far the offsets are from the ends of the mirrors, and when they were last copied. It is
// unknown how many of the records in between the group had processed at the source.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/offsetlog"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/partition"
)

// groupLagTimeout limits how long the report delays a promotion.
const groupLagTimeout = 5 * time.Second

const exactlyOnceNote = "exactly-once processing ends at a promotion, because offsets and records are copied separately: " +
	"groups may process records twice, or skip those whose results were not copied"

// groupReport is a broker's part of the report.
type groupReport struct {
	Partitions []int32          `json:"partitions"` // the partitions of __consumer_offsets that the broker has read
	Groups     []wire.LinkGroup `json:"groups"`     // the groups in those partitions
	// Ages holds the seconds since this broker last copied each group's offsets, whichever broker coordinates the
	// group.
	Ages map[string]float64 `json:"ages"`
}

// copyTimes holds, for each group, the start time of the last sync pass that copied all its offsets.
type copyTimes struct {
	mu sync.Mutex
	at map[string]time.Time
}

// record records a sync pass. If all is set, the pass has listed every group of the source, and other groups are
// removed.
func (c *copyTimes) record(began time.Time, listed []string, incomplete map[string]bool, all bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.at
	if all || old == nil {
		c.at = map[string]time.Time{}
	}
	for _, group := range listed {
		if !incomplete[group] {
			c.at[group] = began
		} else if at, ok := old[group]; ok {
			c.at[group] = at
		}
	}
}

func (c *copyTimes) ages(now time.Time) map[string]float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	ages := make(map[string]float64, len(c.at))
	for group, at := range c.at {
		ages[group] = float64(now.Sub(at).Milliseconds()+1) / 1000
	}
	return ages
}

// localGroupLags computes group lags from the partitions of __consumer_offsets that this broker leads. It reads their
// logs, because a standby runs no coordinators. ends holds the end offsets of the mirrors, with -1 for an unknown one.
func (run *runningLink) localGroupLags(ctx context.Context, ends []offset) *groupReport {
	out := &groupReport{Ages: run.offsetsCopied.ages(run.now())}
	t, ok := run.Quorum.Image().Topic(kafkaproto.OffsetsTopic)
	if !ok {
		return out
	}
	ctx, cancel := context.WithTimeout(ctx, groupLagTimeout-time.Second) // leaves time to respond with a partial result
	defer cancel()
	endOf := map[topicPartition]int64{}
	for _, end := range ends {
		endOf[end.topicPartition] = end.Offset
	}
	run.node().ForEachLed([]*controller.Topic{t}, func(_ *controller.Topic, at topicPartition, m partition.Mirror) {
		offsets, err := offsetlog.Read(ctx, m)
		if err != nil {
			run.Logger.Warn("reading group offsets failed", "link", run.opened.Name, "partition", at.String(), "error", err)
			return
		}
		out.Partitions = append(out.Partitions, at.Partition)
		out.Groups = append(out.Groups, run.sumGroupLags(offsets, endOf)...)
	})
	return out
}

// sumGroupLags sums the lag over the mirror partitions, for each group that the link copies.
func (run *runningLink) sumGroupLags(offsets map[offsetlog.Key]int64, ends map[topicPartition]int64) []wire.LinkGroup {
	lags := map[string]wire.LinkGroup{}
	for key, committed := range offsets {
		end, mirrored := ends[topicPartition{Topic: key.Topic, Partition: key.Partition}]
		if !mirrored || committed < 0 || !run.groups.selects(key.Group) {
			continue
		}
		lag := lags[key.Group]
		lag.Group = key.Group
		lag.Partitions++
		if end < 0 {
			lag.UnknownPartitions++
		} else {
			lag.RecordsBehind += max(0, end-committed)
		}
		lags[key.Group] = lag
	}
	return slices.Collect(maps.Values(lags))
}

// gatherGroupLags returns the group lags, sorted by name, and notes that explain them and list what is unknown. It
// never fails a promotion.
func (run *runningLink) gatherGroupLags(ctx context.Context, mirrors *report) ([]wire.LinkGroup, []string) {
	if !run.mirrorsCoordinators() && !run.copiesOffsets() {
		return nil, []string{exactlyOnceNote, "the link copies no offsets (--skip groups), so the source's groups start at their auto.offset.reset"}
	}
	image := run.Quorum.Image()
	all, err := run.requestGroupLags(ctx, image, mirrors)
	partitions := 0
	if t, ok := image.Topic(kafkaproto.OffsetsTopic); ok {
		partitions = len(t.Partitions)
	}
	byPartition := mirrors.byPartition()
	for i := range all.Groups {
		group := &all.Groups[i]
		group.SecondsBehind = cmp.Or(all.Ages[group.Group], -1)
		if run.mirrorsCoordinators() && partitions > 0 { // the link copies __consumer_offsets like any topic
			if p := byPartition[topicPartition{Topic: kafkaproto.OffsetsTopic, Partition: int32(kafkaproto.CoordinatorPartition(group.Group, int32(partitions)))}]; p != nil {
				group.SecondsBehind = p.SecondsBehind
			}
		}
	}
	slices.SortFunc(all.Groups, func(a, b wire.LinkGroup) int { return cmp.Compare(a.Group, b.Group) })

	notes := []string{exactlyOnceNote}
	if len(all.Groups) > 0 {
		notes = append(notes, "each listed group resumes RECORDS-BEHIND records before the ends of its partitions, and lacks its commits of the last "+
			"SECONDS-BEHIND seconds; how many of those records it had processed at the source is unknown")
	}
	if unread := partitions - len(all.Partitions); unread > 0 {
		cause := cmp.Or(summary(lines(err)), "they have no leader, or reading them failed or timed out")
		notes = append(notes, fmt.Sprintf("the groups of %d of the %d partitions of %s are unknown: %s", unread, partitions, kafkaproto.OffsetsTopic, cause))
	}
	notes = append(notes, "consumer groups without copied offsets start at their auto.offset.reset")
	if _, ok := image.Topic(kafkaproto.ShareGroupsTopic); ok {
		notes = append(notes, "the lag of share groups is unknown: they receive again the records whose acknowledgements were not copied")
	}
	return all.Groups, notes
}

// requestGroupLags merges the reports of the brokers that respond.
func (run *runningLink) requestGroupLags(ctx context.Context, image *controller.Image, mirrors *report) (all groupReport, errs error) {
	ctx, cancel := context.WithTimeout(ctx, groupLagTimeout)
	defer cancel()
	r := request{Groups: true}
	for _, p := range mirrors.Partitions {
		r.Ends = append(r.Ends, offset{topicPartition: p.topicPartition(), Offset: p.End})
	}
	all.Ages = map[string]float64{}
	var mu sync.Mutex
	inParallel(unfencedBrokers(image), maxConcurrentPartitions, func(id int32) {
		part, err := callNode[report](ctx, run.source, id, opReport, r)
		if err == nil && part.Groups == nil {
			err = fmt.Errorf("the response of broker %d lacks the groups", id)
		}
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			errs = errors.Join(errs, err)
			return
		}
		all.Partitions = append(all.Partitions, part.Groups.Partitions...)
		all.Groups = append(all.Groups, part.Groups.Groups...)
		for group, age := range part.Groups.Ages {
			all.Ages[group] = min(age, cmp.Or(all.Ages[group], age))
		}
	})
	return all, errs
}
