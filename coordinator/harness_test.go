package coordinator

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

const topicName = "__states"

// node is node 1 on an in-memory disk, with a real engine and partitions, metadata supplied by the test, and a Host of
// toy machines.
type node struct {
	t      testing.TB
	mem    *env.MemFS
	faults *env.FaultFS
	clock  *env.FakeClock // nil for the real clock
	disk   string         // if set, a directory on the real disk to use instead
	// newMachine, if set, replaces the toy machines.
	newMachine func(int32) Machine
	verifier   partition.Verifier
	img        *controller.Image
	topics     uint64

	dir     *log.Directory
	engine  *log.Engine
	manager *partition.Manager
	host    *Host
	options Options

	mu       sync.Mutex
	machines []*toy
	loads    []string
	failures []error
}

func startNode(t testing.TB, change func(*node)) *node {
	t.Helper()
	n := &node{t: t, mem: env.NewMem(), clock: env.NewFakeClock(time.UnixMilli(1_700_000_000_000)), img: controller.NewImage()}
	if change != nil {
		change(n)
	}
	n.open()
	t.Cleanup(n.close)
	return n
}

func (n *node) env() env.Env {
	e := env.Env{Clock: env.System().Clock, Rand: env.System().Rand, FS: n.faults}
	if n.clock != nil {
		e.Clock = n.clock
	}
	if n.disk != "" {
		e.FS = env.System().FS
	}
	return e
}

func (n *node) open() {
	n.t.Helper()
	if n.faults == nil {
		n.faults = env.NewFaultFS(n.mem)
	}
	cfg, _, err := config.Load(config.Sources{Set: []string{"log.flush.policy=always"}})
	n.must(err)
	dir, size := "data", int64(16<<20)
	if n.disk != "" {
		dir, size = n.disk, log.DefaultFileBytes
	}
	n.dir, err = log.OpenDirectory(n.env(), dir, 1)
	n.must(err)
	n.engine, err = log.Open(log.Options{Directory: n.dir, Env: n.env(), FlushPolicy: log.FlushAlways, FileBytes: size})
	n.must(err)
	n.manager = partition.NewManager(partition.Options{Env: n.env(), NodeID: 1, Dirs: []partition.Dir{{Path: dir, Directory: n.dir, Engine: n.engine}}, Config: cfg, Verifier: n.verifier})
	o := n.options
	o.Env, o.NodeID, o.Topic, o.Partitions = n.env(), 1, topicName, n.manager
	o.Logger = slog.New(slog.NewTextHandler(testLog{n.t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	o.New = func(p int32, _ kafkaproto.LeaderEpoch) Machine {
		if n.newMachine != nil {
			return n.newMachine(p)
		}
		m := newToy(p)
		n.mu.Lock()
		n.machines = append(n.machines, m)
		n.mu.Unlock()
		return m
	}
	if o.Timer == nil {
		o.Timer = func(key string) any { return fired(key) }
	}
	o.Events = Events{
		Loaded: func(p int32, records int, _ time.Duration) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.loads = append(n.loads, fmt.Sprintf("%d:%d", p, records))
		},
		Failed: func(_ int32, err error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.failures = append(n.failures, err)
		},
	}
	n.host = NewHost(o)
	n.apply(controller.Changes{All: true})
}

func (n *node) apply(c controller.Changes) {
	n.manager.Apply(n.img, c)
	n.host.Apply(n.img, c)
}

func (n *node) close() {
	if n.engine == nil {
		return
	}
	n.host.Close()
	n.manager.Close()
	_ = n.engine.Close()
	_ = n.dir.Close()
	n.engine, n.faults = nil, nil
}

// advance lets the node become idle, moves the clock by d, and waits until all work that became due is done. It needs a synctest bubble.
func (n *node) advance(d time.Duration) {
	synctest.Wait()
	n.clock.Advance(d)
	synctest.Wait()
}

// restart restarts the node on the contents of fs, with new leader epochs.
func (n *node) restart(fs *env.MemFS) {
	n.t.Helper()
	n.close()
	n.mem = fs
	n.img = n.elected(n.img)
	n.open()
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// applyEvents replays metadata events and applies the result to the partitions and shards.
func (n *node) applyEvents(events ...controller.Event) {
	n.t.Helper()
	next, changes, err := n.img.Replay(events)
	n.must(err)
	n.img = next
	n.apply(changes)
}

// topic creates the topic.
func (n *node) topic(partitions int) kafkaproto.TopicID {
	n.t.Helper()
	n.topics++
	var id kafkaproto.TopicID
	binary.BigEndian.PutUint64(id[:], n.topics)
	events := []controller.Event{&controller.TopicCreated{ID: id, Name: topicName}}
	for i := range partitions {
		events = append(events, &controller.PartitionChanged{Topic: id, Partition: controller.Partition{
			ID: kafkaproto.PartitionID(i), Replicas: []int32{1}, ISR: []int32{1}, Leader: 1,
		}})
	}
	n.applyEvents(events...)
	return id
}

// changed returns the events that apply a change to every partition of the topic.
func (n *node) changed(change func(*controller.Partition)) (events []controller.Event) {
	t, _ := n.img.Topic(topicName)
	for _, p := range t.Partitions {
		part := *p
		part.LeaderEpoch++
		part.PartitionEpoch++
		change(&part)
		events = append(events, &controller.PartitionChanged{Topic: t.ID, Partition: part})
	}
	return events
}

func (n *node) elected(img *controller.Image) *controller.Image {
	n.t.Helper()
	next, _, err := img.Replay(n.changed(func(*controller.Partition) {}))
	n.must(err)
	return next
}

// lead moves the leadership of all partitions to a node, in a new epoch.
func (n *node) lead(id int32) {
	n.t.Helper()
	n.applyEvents(n.changed(func(p *controller.Partition) { p.Leader = id })...)
}

// part returns a partition of the topic.
func (n *node) part(i int) *partition.Partition {
	n.t.Helper()
	t, _ := n.img.Topic(topicName)
	p, err := n.manager.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(i)})
	n.must(err)
	return p
}

func (n *node) failed() []error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return append([]error(nil), n.failures...)
}

func (n *node) loaded() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Join(n.loads, " ")
}

// reply is the future result of a submitted input.
type reply struct {
	t  testing.TB
	ch chan result
}

type result struct {
	value any
	err   error
}

// submit submits an input to a partition's machine.
func (n *node) submit(p int32, input any) *reply {
	r := &reply{t: n.t, ch: make(chan result, 2)}
	n.host.Submit(p, input, func(value any, err error) { r.ch <- result{value, err} })
	return r
}

// parked checks how many replies of the idle shard are waiting for the high watermark.
func (n *node) parked(p int32, replies int) {
	n.t.Helper()
	s := n.host.view.Load().shards[p]
	testwait.Idle(n.t, fmt.Sprintf("%d answers are parked", replies), func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return !s.running && len(s.parkedReplies) == replies
	})
}

// request submits an input, retrying until the shard is loaded, and returns the reply's value.
func (n *node) request(p int32, input any) any {
	n.t.Helper()
	for {
		a := n.submit(p, input).wait()
		if errors.Is(a.err, kafkaproto.ErrCoordinatorLoadInProgress) {
			time.Sleep(100 * time.Microsecond)
			continue
		}
		n.must(a.err)
		return a.value
	}
}

func (r *reply) wait() result {
	r.t.Helper()
	select {
	case a := <-r.ch:
		return a
	case <-time.After(20 * time.Second):
		r.t.Fatal("no answer")
		return result{}
	}
}

func (r *reply) ok(want any) {
	r.t.Helper()
	if a := r.wait(); a.err != nil || a.value != want {
		r.t.Fatalf("answered %v, %v, want %v", a.value, a.err, want)
	}
}

func (r *reply) fails(want *kafkaproto.Error) {
	r.t.Helper()
	if a := r.wait(); kafkaproto.ErrorForCode(kafkaproto.Code(a.err)) != want {
		r.t.Fatalf("answered %v, %v, want %s", a.value, a.err, want.Name)
	}
}

// pending checks that no reply has arrived once the node is idle.
func (r *reply) pending() {
	r.t.Helper()
	synctest.Wait()
	select {
	case a := <-r.ch:
		r.t.Fatalf("answered %v, %v before its time", a.value, a.err)
	default:
	}
}

// holdSyncs keeps SyncData from returning until the function it returns is called.
func (n *node) holdSyncs() (release func()) {
	gate := make(chan struct{})
	n.faults.Change(func(h *env.FaultHooks) { h.SyncData = func(string) error { <-gate; return nil } })
	var once sync.Once
	faults := n.faults
	release = func() {
		once.Do(func() {
			faults.Change(func(h *env.FaultHooks) { h.SyncData = nil })
			close(gate)
		})
	}
	n.t.Cleanup(release)
	return release
}

type testLog struct{ t testing.TB }

func (l testLog) Write(p []byte) (int, error) {
	if l.t.Context().Err() == nil {
		l.t.Log(strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

// Inputs of a toy.
type (
	set   struct{ key, value string } // returns the record's offset
	get   string                      // returns the value
	wait  string                      // gets its reply at the next call
	call  string                      // completes the waiting requests and itself
	timed struct {
		key string
		at  time.Time
	}
	fired string // an expired timer; stored as a value, without a record
	inTxn struct {
		producer   machine.Producer
		key, value string
	}
	crash        struct{}                    // panics
	news         string                      // published
	getPublished struct{}                    // returns the published values, and the last one before Loaded
	two          struct{ key, value string } // two records in one step
	forget       string                      // a notification, without a reply
	count        struct{}                    // returns the number of records replayed
	loose        struct{ n, bytes int }      // n records of the given size, which may be split

	letter       string   // a record, and a message that is resent until it is acknowledged
	countUnacked struct{} // returns the number of unacknowledged letters
	allLetters   struct{} // returns the names of all letters
)

// mailDestination is the destination of all letters.
var mailDestination = machine.Place{Topic: "mail", Partition: 3}

// toy is a machine with a map: its records are keys and values.
type toy struct {
	partition int32
	values    map[string]string
	open      map[machine.Producer]map[string]string
	waiting   map[string][]machine.Ticket
	offset    int64
	replayed  int
	leads     int
	news      []string
	atLoad    int // how many values were published before Loaded
}

func newToy(p int32) *toy {
	return &toy{partition: p, values: map[string]string{}, open: map[machine.Producer]map[string]string{}, waiting: map[string][]machine.Ticket{}, offset: -1}
}

func (m *toy) Step(now time.Time, t machine.Ticket, input any) (r machine.Result[machine.Record]) {
	respond := func(v any) { r.Replies = append(r.Replies, machine.Reply{Ticket: t, Value: v}) }
	record := func(k, v string) {
		r.Records = append(r.Records, machine.Record{Key: []byte(k), Value: []byte(v)})
	}
	switch in := input.(type) {
	case set:
		record(in.key, in.value)
		respond(m.offset + 1)
	case two:
		record(in.key+"1", in.value)
		record(in.key+"2", in.value)
		respond(m.offset + 2)
	case loose:
		for i := range in.n {
			record(fmt.Sprint("loose", i), string(make([]byte, in.bytes)))
		}
		r.Loose = true
		respond(m.offset + int64(in.n))
	case get:
		respond(m.values[string(in)])
	case wait:
		m.waiting[string(in)] = append(m.waiting[string(in)], t)
	case call:
		for _, w := range m.waiting[string(in)] {
			r.Replies = append(r.Replies, machine.Reply{Ticket: w, Value: "called"})
		}
		delete(m.waiting, string(in))
		respond("called")
	case timed:
		r.Timers = []machine.Timer{{Key: in.key, At: in.at}}
		respond("set")
	case letter:
		record("letter "+string(in), "open")
		r.Sends = append(r.Sends, machine.Send{To: mailDestination, Message: string(in)})
		respond("posted")
	case machine.Outcome:
		name := in.Send.Message.(string)
		if in.Err != nil {
			r.Timers = []machine.Timer{{Key: "letter " + name, At: now.Add(time.Millisecond)}}
			break
		}
		record("letter "+name, in.Answer.(string))
	case countUnacked:
		respond(len(m.letters(true)))
	case allLetters:
		respond(m.letters(false))
	case fired:
		if name, ok := strings.CutPrefix(string(in), "letter "); ok {
			r.Sends = []machine.Send{{To: mailDestination, Message: name}}
			break
		}
		m.values["fired"] += string(in) + " "
	case inTxn:
		r.Producer = &in.producer
		record(in.key, in.value)
		respond("pending")
	case forget:
		delete(m.values, string(in))
	case count:
		respond(m.replayed)
	case crash:
		panic("a bug")
	case news:
		m.news = append(m.news, string(in))
	case getPublished:
		respond(fmt.Sprint(m.news, " ", m.atLoad))
	}
	return r
}

func (m *toy) Replay(offset int64, p machine.Producer, r machine.Record) error {
	if offset <= m.offset {
		return fmt.Errorf("offset %d after %d", offset, m.offset)
	}
	m.offset = offset
	m.replayed++
	if string(r.Key) == "bad" {
		return errors.New("a bad record")
	}
	into := m.values
	if p.ID >= 0 {
		if m.open[p] == nil {
			m.open[p] = map[string]string{}
		}
		into = m.open[p]
	}
	into[string(r.Key)] = string(r.Value)
	return nil
}

func (m *toy) ReplayMarker(offset int64, p machine.Producer, commit bool) {
	m.offset = offset
	if commit {
		for k, v := range m.open[p] {
			m.values[k] = v
		}
	}
	delete(m.open, p)
}

func (m *toy) Loaded(time.Time) (r machine.Result[machine.Record]) {
	m.leads++
	m.atLoad = len(m.news)
	for _, name := range m.letters(true) {
		r.Sends = append(r.Sends, machine.Send{To: mailDestination, Message: name})
	}
	return r
}

// letters returns the sorted names of all letters, or only of the unacknowledged ones.
func (m *toy) letters(open bool) (names []string) {
	for key, value := range m.values {
		if name, ok := strings.CutPrefix(key, "letter "); ok && (value == "open" || !open) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// markerOf returns a marker for transaction version 1.
func markerOf(p machine.Producer, coordinatorEpoch int32, commit bool) partition.Marker {
	return partition.Marker{
		ProducerID: kafkaproto.ProducerID(p.ID), ProducerEpoch: kafkaproto.ProducerEpoch(p.Epoch), CoordinatorEpoch: coordinatorEpoch, Commit: commit,
	}
}
