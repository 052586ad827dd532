package link

// How `link back` finds the records that the source would lack afterwards, because one of the clusters has deleted them.
//
// A waiver applies to whole topics, so each message lists all of its topics, however many there are.

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// waiver selects the topics that may return without their deleted records.
type waiver struct {
	all    bool
	topics []string
}

func (w waiver) covers(topic string) bool { return w.all || slices.Contains(w.topics, topic) }

// losses has a detail for each topic, which may be empty.
type losses map[string]string

func (l losses) String() string {
	var list []string
	for _, topic := range slices.Sorted(maps.Keys(l)) {
		if detail := l[topic]; detail != "" {
			topic += " (" + detail + ")"
		}
		list = append(list, topic)
	}
	return strings.Join(list, ", ")
}

// objectToLosses warns of the losses in waived topics, and objects to the others. remedy may be empty.
func (b *backRun) objectToLosses(p *backPlan, cause string, all losses, remedy string) {
	waived, others := losses{}, losses{}
	for topic, detail := range all {
		if b.waiver.covers(topic) {
			waived[topic] = detail
		} else {
			others[topic] = detail
		}
	}
	if len(waived) > 0 {
		p.note("warning: %s, in %s", cause, waived)
	}
	if remedy != "" {
		remedy += ". Otherwise, "
	}
	if len(others) > 0 {
		topics := strings.Join(slices.Sorted(maps.Keys(others)), ",")
		p.beforeReturn.object(fmt.Errorf("%s, in %s: %s--skip-deleted-in %s returns without these records", cause, others, remedy, topics))
	}
}

// planLosses must precede planGroups, which removes the excluded groups.
func (b *backRun) planLosses(_ context.Context, p *backPlan) error {
	for _, name := range b.waiver.topics {
		if p.byName[name] == nil && !isGoingBack(&b.link) { // otherwise it may have been deleted
			p.note("warning: --skip-deleted-in names %.249q, which is no topic that returns", name)
		}
	}
	readers := p.readers()
	b.checkDeletedHere(p, readers)
	b.checkDeletedThere(p, readers)
	p.noteRestamped()
	b.noteCompacted(p)
	return nil
}

func (b *backRun) noteCompacted(p *backPlan) {
	compacted := losses{}
	for _, t := range p.topics {
		if copied := b.copyOf(t); copied != nil && copied.Compacted && !strings.Contains(b.node().TopicConfig(p.local.image, t.Name, "cleanup.policy"), "compact") {
			compacted[t.Name] = ""
		}
	}
	if len(compacted) > 0 {
		p.note("warning: the source may lack records that it has compacted before cleanup.policy was changed there, in %s: %s", compacted, copyback.CopyWholeTopic)
	}
}

func (p *backPlan) noteRestamped() {
	restamped := losses{}
	for _, t := range p.topics {
		var records int64
		for _, part := range t.partitions {
			if part.mark != nil {
				records += part.mark.Restamped
			}
		}
		if records > 0 {
			restamped[t.Name] = fmt.Sprintf("records: %d", records)
		}
	}
	if len(restamped) > 0 {
		p.note("warning: the source has replaced the timestamps of copies while message.timestamp.type was LogAppendTime there, in %s", restamped)
	}
}

// topicReaders has the committed offsets in a topic, by group and partition.
type topicReaders map[string]map[int32]int64

// readers returns the groups of all types, by topic.
func (p *backPlan) readers() map[string]topicReaders {
	all := map[string]topicReaders{}
	for group, offsets := range p.local.groups() {
		for _, o := range offsets {
			if all[o.Topic] == nil {
				all[o.Topic] = topicReaders{}
			}
			if all[o.Topic][group] == nil {
				all[o.Topic][group] = map[int32]int64{}
			}
			all[o.Topic][group][o.Partition] = o.Offset
		}
	}
	return all
}

// haveRead reports whether the topic has groups, and each of them has reached an offset above 0.
func (r topicReaders) haveRead(partition int32, offset int64) bool {
	for _, offsets := range r {
		if offsets[partition] < offset {
			return false
		}
	}
	return len(r) > 0
}

// checkDeletedHere objects if this cluster no longer has records that the source lacks, unless every group of their topic has read them.
// That is how Kafka Streams purges its repartition topics. A log does not tell retention from DeleteRecords.
func (b *backRun) checkDeletedHere(p *backPlan, readers map[string]topicReaders) {
	unread, read := losses{}, losses{}
	for _, t := range p.topics {
		var deleted int64
		into := read
		for _, part := range t.partitions {
			offsets, below := part.deletedHere()
			deleted += offsets
			if offsets > 0 && !readers[t.Name].haveRead(part.Partition, below) {
				into = unread
			}
		}
		if deleted > 0 {
			into[t.Name] = fmt.Sprintf("deleted offsets: %d", deleted)
		}
	}
	if isGoingBack(&b.link) {
		gone := maps.Clone(b.record.Topics)
		for t := range p.local.image.Topics() {
			delete(gone, t.ID.String())
		}
		for _, t := range gone {
			unread[t.Name] = "the whole topic"
		}
	}
	if len(read) > 0 {
		p.note("the source does not receive the deleted records of %s, which every group has read", read)
	}
	b.objectToLosses(p, "retention or a request has deleted records that the source lacks", unread, "")
}

// deletedHere returns the number of offsets that this cluster has deleted before they were copied, and an offset above them.
func (p *backPartition) deletedHere() (offsets, below int64) {
	if p.mark != nil {
		offsets, below = p.mark.Skipped, p.mark.SkippedTo
	}
	if p.next() < p.here.Start {
		return offsets + p.here.Start - p.next(), p.here.Start
	}
	return offsets, below
}

// checkDeletedThere looks for records that only this cluster still has, although the source had them at the switch, or has received them
// since. Two clusters never apply retention at the same moment, so that is a loss only if this one would keep the records indefinitely,
// or a group has yet to read them.
func (b *backRun) checkDeletedThere(p *backPlan, readers map[string]topicReaders) {
	kept, expiring, unread := losses{}, losses{}, losses{}
	for _, t := range p.topics {
		if !slices.ContainsFunc(t.partitions, func(part *backPartition) bool { return part.sourceHasDeleted(0) }) {
			continue
		}
		configured := func(key string) string { return b.node().TopicConfig(p.local.image, t.Name, key) }
		if strings.Contains(configured("cleanup.policy"), "delete") && min(copying.Limit(configured("retention.ms")), copying.Limit(configured("retention.bytes"))) < math.MaxInt64 {
			expiring[t.Name] = ""
		} else {
			kept[t.Name] = ""
		}
		var behind []string
		for group, offsets := range readers[t.Name] {
			for index, at := range offsets {
				if part := p.partition(topicPartition{Topic: t.Name, Partition: index}); part != nil && b.groups.selects(group) && part.sourceHasDeleted(at) {
					behind = append(behind, group)
				}
			}
		}
		if len(behind) > 0 {
			unread[t.Name] = "groups " + listOf(behind)
		}
	}
	const cause = "the source has deleted records which only this cluster still has"
	if len(expiring) > 0 {
		p.note("warning: %s, in %s", cause, expiring)
	}
	b.objectToLosses(p, cause, kept, copyback.CopyWholeTopic)
	b.objectToLosses(p, "the source has deleted records which groups have not read", unread, copyback.CopyWholeTopic)
}

// sourceHasDeleted reports whether the source has deleted any of the records that this cluster has from an offset on.
func (p *backPartition) sourceHasDeleted(from int64) bool {
	from = max(from, p.here.Start)
	if from < min(p.start, p.shared.End) {
		return true
	}
	m := p.mark
	if m == nil || m.Records == 0 || from >= m.Next {
		return false
	}
	earlierCopies := max(0, m.Records-(m.Next-from)) // at least
	return max(p.position(from), m.FirstCopy()+earlierCopies) < min(p.start, m.At)
}
