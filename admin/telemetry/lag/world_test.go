package lag

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

const step = 5 * time.Second

// world has node 1, which coordinates all groups, and node 2, which leads the two partitions of each of the topics orders and refunds.
type world struct {
	t       *testing.T
	clock   *env.FakeClock
	image   *controller.Image
	sampler *Sampler
	groups  []*fakeGroup
	logs    map[string]*[2]fakeLog

	coordinatorErr, leaderErr error
	reads                     int
}

type fakeLog struct {
	start, end    kafkaproto.Offset
	rate          kafkaproto.Offset // records per step
	abortedUpTo   kafkaproto.Offset // a lookup passes ten of them
	expiringBelow kafkaproto.Offset
	fetch         kafkaproto.Offset // of every client, unless it is 0
}

type fakeGroup struct {
	name string
	diagnosis.Membership
	offsets map[string][]groups.Position
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, clock: env.NewFakeClock(time.UnixMilli(1_700_000_000_000)), image: controller.NewImage(), logs: map[string]*[2]fakeLog{}}
	for i, name := range []string{kafkaproto.OffsetsTopic, "orders", "refunds"} {
		id, leader := kafkaproto.TopicID{byte(i + 1)}, int32(min(i+1, 2))
		w.logs[name] = new([2]fakeLog)
		events := []controller.Event{&controller.TopicCreated{ID: id, Name: name}}
		for p := range kafkaproto.PartitionID(2) {
			events = append(events, &controller.PartitionChanged{Topic: id, Partition: controller.Partition{ID: p, Replicas: []int32{leader}, ISR: []int32{leader}, Leader: leader}})
		}
		w.replay(events...)
	}
	w.moveCoordinator()
	return w
}

func (w *world) replay(events ...controller.Event) {
	var err error
	if w.image, _, err = w.image.Replay(events); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) moveCoordinator() {
	c, _, err := config.Load(config.Sources{})
	if err != nil {
		w.t.Fatal(err)
	}
	w.sampler = New(Options{Clock: w.clock, NodeID: 1, Config: c, Image: func() *controller.Image { return w.image }, Ask: w.listOffsets, Coordinator: w.overview})
}

// overview fails only in the partition of the group g.
func (w *world) overview(partition int32, _ any, done func(any, error)) {
	if w.coordinatorErr != nil && partition == kafkaproto.CoordinatorPartition("g", 2) {
		done(nil, w.coordinatorErr)
		return
	}
	var all []groups.GroupOverview
	for _, g := range w.groups {
		if kafkaproto.CoordinatorPartition(g.name, 2) != partition {
			continue
		}
		o := groups.GroupOverview{ListedGroup: groups.ListedGroup{Group: g.name}, Membership: g.Membership}
		for _, topic := range []string{"orders", "refunds"} {
			if positions := g.offsets[topic]; positions != nil {
				o.Topics = append(o.Topics, groups.TopicPositions{Topic: topic, Partitions: positions, Subscribed: slices.Contains(g.Subscribed, topic)})
			}
		}
		all = append(all, o)
	}
	done(all, nil)
}

func (w *world) listOffsets(_ context.Context, _ int32, r kmsg.Request) (kmsg.Response, error) {
	if w.leaderErr != nil {
		return nil, w.leaderErr
	}
	resp := kmsg.NewPtrListOffsetsResponse()
	for _, t := range r.(*kmsg.ListOffsetsRequest).Topics {
		out := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, w.listPartition(&w.logs[t.Topic][p.Partition], &p))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

// listPartition gives every record a timestamp of 1970.
func (w *world) listPartition(l *fakeLog, p *kmsg.ListOffsetsRequestTopicPartition) kmsg.ListOffsetsResponseTopicPartition {
	fields := map[uint32][]int64{}
	p.UnknownTags.Each(func(tag uint32, value []byte) { fields[tag] = kafkaproto.Int64s(value) })
	b := partition.Unread{Bounds: partition.UnreadBounds{Start: l.start, Stable: l.end, Producer: -1, ExpiringBelow: l.expiringBelow}}
	for pair := range slices.Chunk(fields[kafkaproto.TagUnreadFrom], 2) {
		found := partition.Lookup{Since: -1, Next: max(kafkaproto.Offset(pair[0]), l.start)}
		if found.Next < l.end {
			w.reads++
		}
		found.Next = max(found.Next, min(found.Next+10, l.abortedUpTo))
		found.Records = max(int64(l.end-found.Next), 0)
		if found.Next >= l.abortedUpTo && found.Next < l.end {
			found.Search = partition.SearchFound
			found.Since = 1
		}
		b.Lookups = append(b.Lookups, found)
	}
	for range fields[kafkaproto.TagBacklog] {
		b.Fetches = append(b.Fetches, l.fetch)
		if l.fetch == 0 {
			b.Fetches[len(b.Fetches)-1] = -1
		}
	}
	out := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: int64(l.end)}
	out.UnknownTags.Set(kafkaproto.TagBacklog, b.Encode())
	return out
}

var errDown = errors.New("no connection")

// group adds a group that has committed the start of both partitions of each topic.
func (w *world) group(name string, topics ...string) *fakeGroup {
	g := &fakeGroup{name: name, offsets: map[string][]groups.Position{}}
	for _, topic := range topics {
		w.commit(g, topic, 0, 0)
	}
	w.groups = append(w.groups, g)
	return g
}

// commit sets the offsets of a topic's first partitions.
func (w *world) commit(g *fakeGroup, topic string, offsets ...kafkaproto.Offset) {
	g.offsets[topic] = nil
	for p, offset := range offsets {
		g.offsets[topic] = append(g.offsets[topic], groups.Position{
			Partition: kafkaproto.PartitionID(p), Offset: offset, CommitTime: kafkaproto.Timestamp(w.clock.Now().UnixMilli()),
		})
	}
}

// join makes one member subscribe to a topic.
func (g *fakeGroup) join(topic string, partitions ...int32) {
	m := diagnosis.NewMember("app", "/host")
	m.Assign(topic, partitions)
	g.Members, g.Subscribed, g.Stable = []diagnosis.Member{m}, []string{topic}, true
}

func (w *world) leave(g *fakeGroup, cause diagnosis.Cause) {
	g.Departures.Add(w.clock.Now(), g.Members[0], cause, "")
	g.Members, g.Subscribed, g.Stable = nil, nil, false
}

func (w *world) setObjective(group string, ms int) {
	w.replay(&controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.GroupConfig, Name: group}, Key: "lag.objective.ms", Value: new(fmt.Sprint(ms))})
}

// run takes a sample at each step, after the records have arrived and the applications have acted.
func (w *world) run(d time.Duration, applications ...func()) {
	for range d / step {
		w.clock.Advance(step)
		for _, logs := range w.logs {
			logs[0].end += logs[0].rate
			logs[1].end += logs[1].rate
		}
		for _, act := range applications {
			act()
		}
		w.sampler.Take(w.t.Context())
	}
}

// shows matches the start of the diagnosis of the group g, followed by its partitions.
func (w *world) shows(pattern string, hidden ...string) {
	w.t.Helper()
	req := diagnosis.Request{Hidden: map[string]bool{}}
	for _, topic := range hidden {
		req.Hidden[topic] = true
	}
	d := w.sampler.Last().Group("g").Report(&req).Diagnosis
	text := d.Headline()
	if d.Warning {
		text = "WARNING " + text
	}
	for _, p := range d.Partitions {
		text += " | " + p.String()
	}
	if !regexp.MustCompile("^" + pattern).MatchString(text) {
		w.t.Fatalf("got  %s\nwant %s", text, pattern)
	}
}

// lags checks the lag of a group in the topic orders.
func (w *world) lags(group string, records int64, behind time.Duration) {
	w.t.Helper()
	gotRecords, gotBehind, _, known := w.sampler.Last().Group(group).Topic("orders").Sum(w.clock.Now())
	if !known || gotRecords != records || gotBehind != behind {
		w.t.Fatalf("group %s lags by %d records and %s (known: %v), want %d and %s", group, gotRecords, gotBehind, known, records, behind)
	}
}
