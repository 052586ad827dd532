package telemetry

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/admin/telemetry/lag"
)

// groupLag serves the groups that this node coordinates: by topic under names of our own, by partition under those of kafka_exporter.
type groupLag struct {
	sample    func() *lag.Sample
	now       func() time.Time
	maxGroups int // limit on groups with their own series; those with the smallest lag are aggregated
}

// otherGroups stands for groups without series of their own.
const otherGroups = "(other)"

var (
	groupMembers = family{name: "streambus_group_members", kind: "gauge", help: "Members of a group.", labels: []string{"group"}}
	groupRecords = family{name: "streambus_group_lag_records", kind: "gauge", labels: []string{"group", "topic"},
		help: "Consumer lag of a group on a topic, in records, excluding transaction markers, aborted records and partitions without a committed offset."}
	groupSeconds = family{name: "streambus_group_lag_seconds", kind: "gauge", labels: []string{"group", "topic"},
		help: "Age of the oldest record of a topic that a group has not read yet, in partitions with a committed offset."}
	groupUncommitted = family{name: "streambus_group_uncommitted_partitions", kind: "gauge", labels: []string{"group", "topic"},
		help: "Partitions of a topic that a group's lag omits, because they have no committed offset."}
	groupDiagnosis = family{name: "streambus_group_diagnosis", kind: "gauge", labels: []string{"group", "state", "severity"},
		help: "1 for the diagnosis of a group. The severity is warning if it misses its objective or retention threatens unread records, and otherwise none."}
	groupWait = family{name: "streambus_group_wait_seconds", kind: "gauge", labels: []string{"group"},
		help: "How long the oldest unread record of a group has waited at least, by the broker's clock."}
	groupRebalances = family{name: "streambus_group_rebalances_total", kind: "counter", labels: []string{"group"},
		help: "Rebalances of a group: its generation or group epoch."}

	exporterMembers = family{name: "kafka_consumergroup_members", kind: "gauge", help: "Members of a group.", labels: []string{"consumergroup"}}
	exporterOffset  = family{name: "kafka_consumergroup_current_offset", kind: "gauge", help: "Committed offset of a group in a partition.",
		labels: []string{"consumergroup", "topic", "partition"}}
	exporterLag = family{name: "kafka_consumergroup_lag", kind: "gauge", help: "Consumer lag of a group on a partition, in records.",
		labels: []string{"consumergroup", "topic", "partition"}}
	exporterOffsetSum = family{name: "kafka_consumergroup_current_offset_sum", kind: "gauge", help: "Sum of a group's committed offsets in a topic.",
		labels: []string{"consumergroup", "topic"}}
	exporterLagSum = family{name: "kafka_consumergroup_lag_sum", kind: "gauge", help: "Consumer lag of a group on a topic, in records, in partitions with a committed offset.",
		labels: []string{"consumergroup", "topic"}}
)

func (*groupLag) families() []*family {
	return []*family{
		&groupMembers, &groupRecords, &groupSeconds, &groupUncommitted, &groupDiagnosis, &groupWait, &groupRebalances,
		&exporterMembers, &exporterOffset, &exporterLag, &exporterOffsetSum, &exporterLagSum,
	}
}

func (g *groupLag) read() reading {
	r := &lagReading{}
	s, now := g.sample(), g.now()
	for i := range s.Groups {
		from := &s.Groups[i]
		of := groupRow{name: from.Name, members: len(from.Members), diagnosis: from}
		for j := range from.Topics {
			t := &from.Topics[j]
			if from.Share || (t.Committed == 0 && !t.Subscribed) {
				continue
			}
			row := topicLag{topic: t.Name, partitions: t.Partitions, uncommitted: len(t.Logs) - t.Committed, offsets: t.Committed}
			row.records, row.behind, row.committed, row.known = t.Sum(now)
			of.topics, of.behind, of.records = append(of.topics, row), max(of.behind, row.behind), of.records+row.records
		}
		r.groups = append(r.groups, of)
	}
	if len(r.groups) > g.maxGroups {
		r.sumOthers(g.maxGroups)
	}
	return r
}

// lagReading has the groups of one scrape.
type lagReading struct{ groups []groupRow }

type groupRow struct {
	name    string
	members int
	topics  []topicLag
	behind  time.Duration
	records int64

	diagnosis *lag.Group // nil in a sum
}

func (g *groupRow) warns() bool { return g.diagnosis != nil && g.diagnosis.Warning }

// topicLag is a group's lag on a topic.
type topicLag struct {
	topic                string
	partitions           []lag.Partition // nil in a sum
	records, committed   int64
	behind               time.Duration
	offsets, uncommitted int  // partitions with a committed offset, and without one
	known                bool // a leader has reported the end offset of some partition
}

func (t *topicLag) add(o *topicLag) {
	t.records, t.committed, t.behind, t.known = t.records+o.records, t.committed+o.committed, max(t.behind, o.behind), t.known || o.known
	t.uncommitted += o.uncommitted
}

// sumOthers keeps maxGroups groups, those with a warning and then those with the largest lag, and aggregates the rest into one.
func (r *lagReading) sumOthers(maxGroups int) {
	slices.SortStableFunc(r.groups, func(a, b groupRow) int {
		return cmp.Or(cmp.Compare(bit(b.warns()), bit(a.warns())), cmp.Compare(b.behind, a.behind), cmp.Compare(b.records, a.records))
	})
	others, sum := groupRow{name: otherGroups}, topicLag{topic: otherTopics}
	for _, g := range r.groups[maxGroups:] {
		others.members += g.members
		for i := range g.topics {
			sum.add(&g.topics[i])
		}
	}
	others.topics, others.records, others.behind = []topicLag{sum}, sum.records, sum.behind
	r.groups = append(r.groups[:maxGroups:maxGroups], others)
}

func (r *lagReading) countSeries(add func(string, int)) {
	for i := range r.groups {
		add("", 5+7) // and the sum of topics without series of their own
		for j := range r.groups[i].topics {
			t := &r.groups[i].topics[j]
			add(t.topic, 5+2*t.offsets)
		}
	}
}

func (r *lagReading) write(dst []byte, own *selection) []byte {
	if len(r.groups) == 0 {
		return dst
	}
	members, exported := rows{}, rows{}
	for i := range r.groups {
		members.add(groupMembers.labels, r.groups[i].name)
		exported.add(exporterMembers.labels, r.groups[i].name)
	}
	count := func(i int) (float64, bool) { return float64(r.groups[i].members), true }
	dst = exported.write(members.write(dst, &groupMembers, count), &exporterMembers, count)
	ofDiagnosed := func(f *family, value func(*lag.Group) float64) {
		dst = members.write(dst, f, func(i int) (float64, bool) {
			if g := r.groups[i].diagnosis; g != nil {
				return value(g), true
			}
			return 0, false
		})
	}
	ofDiagnosed(&groupRebalances, func(g *lag.Group) float64 { return float64(g.Epoch) })
	ofDiagnosed(&groupWait, func(g *lag.Group) float64 { return g.Wait.Seconds() })
	return r.writePartitions(r.writeTopics(r.writeDiagnoses(dst), own), own)
}

func (r *lagReading) writeDiagnoses(dst []byte) []byte {
	var labels rows
	for i := range r.groups {
		g, severity := &r.groups[i], "none"
		if g.warns() {
			severity = "warning"
		}
		if g.diagnosis != nil {
			labels.add(groupDiagnosis.labels, g.name, string(g.diagnosis.State), severity)
		}
	}
	return labels.write(dst, &groupDiagnosis, func(int) (float64, bool) { return 1, true })
}

func (r *lagReading) writeTopics(dst []byte, own *selection) []byte {
	var of []topicLag
	labels, exported := rows{}, rows{}
	add := func(group string, t *topicLag) {
		of = append(of, *t)
		labels.add(groupRecords.labels, group, t.topic)
		exported.add(exporterLagSum.labels, group, t.topic)
	}
	for i := range r.groups {
		g, others, summed := &r.groups[i], topicLag{topic: otherTopics}, false
		for j := range g.topics {
			if t := &g.topics[j]; own.has(t.topic) {
				add(g.name, t)
			} else {
				others.add(t)
				summed = true
			}
		}
		if summed {
			add(g.name, &others)
		}
	}
	records := func(i int) (float64, bool) { return float64(of[i].records), of[i].known }
	dst = labels.write(dst, &groupRecords, records)
	dst = labels.write(dst, &groupSeconds, func(i int) (float64, bool) { return of[i].behind.Seconds(), of[i].known })
	dst = labels.write(dst, &groupUncommitted, func(i int) (float64, bool) { return float64(of[i].uncommitted), true })
	dst = exported.write(dst, &exporterLagSum, records)
	return exported.write(dst, &exporterOffsetSum, func(i int) (float64, bool) {
		return float64(of[i].committed), of[i].known || of[i].offsets > 0 || of[i].committed > 0
	})
}

func (r *lagReading) writePartitions(dst []byte, own *selection) []byte {
	var of []partitionLag
	var labels rows
	for i := range r.groups {
		g, others, summed := &r.groups[i], topicLag{}, false
		for j := range g.topics {
			t := &g.topics[j]
			if t.topic == otherTopics || !own.has(t.topic) {
				others.add(t)
				summed = true
				continue
			}
			for k := range t.partitions {
				if t.partitions[k].Committed < 0 {
					continue
				}
				of = append(of, exportedLag(&t.partitions[k]))
				labels.add(exporterLag.labels, g.name, t.topic, strconv.Itoa(int(t.partitions[k].ID)))
			}
		}
		if summed { // an alert on kafka_consumergroup_lag must see these too
			of = append(of, partitionLag{others.committed, others.records, others.known})
			labels.add(exporterLag.labels, g.name, otherTopics, "")
		}
	}
	dst = labels.write(dst, &exporterOffset, func(i int) (float64, bool) { return float64(of[i].committed), true })
	return labels.write(dst, &exporterLag, func(i int) (float64, bool) { return float64(of[i].records), of[i].known })
}

// partitionLag has the values of kafka_exporter's series for one group and partition.
type partitionLag struct {
	committed, records int64
	known              bool
}

// exportedLag is negative if the committed offset is beyond the log's end, as in kafka_exporter. That reveals a truncation, such as that of
// an unclean election.
func exportedLag(p *lag.Partition) partitionLag {
	l := partitionLag{committed: int64(p.Committed), records: p.Records, known: p.Known() || p.Stale}
	if p.Known() && p.Committed > p.End {
		l.records = int64(p.End - p.Committed)
	}
	return l
}
