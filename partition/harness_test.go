package partition

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// testNode is node 1 of a single-node cluster, with a real storage engine on an in-memory disk, and metadata that the
// test constructs.
type testNode struct {
	t            testing.TB
	mem          *env.MemFS
	faults       *env.FaultFS
	clock        *env.FakeClock
	policy       string
	settings     []string    // further broker configs
	allowOffline atomic.Bool // logs may be offline
	paths        []string    // of the data directories; the first is data

	verifier *fakeVerifier // nil for none

	dirs        []Dir
	engine      *log.Engine
	manager     *Manager
	img         *controller.Image
	topics      uint64
	quarantined []kafkaproto.TopicPartition // quarantined
}

var testStart = time.UnixMilli(1_700_000_000_000)

const testTime = kafkaproto.Timestamp(1_700_000_000_000)

// startNode starts a node with that log.flush.policy. It is stopped when the test ends.
func startNode(t testing.TB, policy string, settings ...string) *testNode {
	t.Helper()
	n := &testNode{t: t, mem: env.NewMem(), clock: env.NewFakeClock(testStart), policy: policy, settings: settings, img: controller.NewImage()}
	n.open()
	t.Cleanup(func() { n.close() })
	return n
}

func (n *testNode) open() {
	n.t.Helper()
	n.start(n.openDirs())
}

// openDirs opens the log directories, and returns the config that it used.
func (n *testNode) openDirs() *config.Config {
	n.t.Helper()
	n.faults = env.NewFaultFS(n.mem)
	e := n.env()
	cfg, _, err := config.Load(config.Sources{Set: append([]string{"log.flush.policy=" + n.policy}, n.settings...)})
	n.must(err)
	n.dirs = nil
	for _, path := range append([]string{"data"}, n.paths...) {
		d := Dir{Path: path}
		d.Directory, err = log.OpenDirectory(e, path, 1)
		n.must(err)
		d.Engine, err = log.Open(log.Options{Directory: d.Directory, Env: e, FlushPolicy: FlushPolicy(cfg), FileBytes: 4 << 20})
		n.must(err)
		n.dirs = append(n.dirs, d)
	}
	n.engine = n.dirs[0].Engine
	return cfg
}

func (n *testNode) env() env.Env {
	return env.Env{Clock: n.clock, Rand: env.System().Rand, FS: n.faults}
}

func (n *testNode) start(cfg *config.Config) {
	o := Options{Env: n.env(), NodeID: 1, Dirs: n.dirs, Config: cfg, Events: Events{
		Quarantined: func(id kafkaproto.TopicPartition) { n.quarantined = append(n.quarantined, id) },
		Offline: func(ids []kafkaproto.TopicPartition, err error) {
			if !n.allowOffline.Load() {
				n.t.Errorf("offline: %v: %v", ids, err)
			}
		},
		BadConfig: func(topic string, err error) { n.t.Errorf("config of %s: %v", topic, err) },
	}}
	if n.verifier != nil {
		o.Verifier = n.verifier
	}
	n.manager = NewManager(o)
	n.manager.Apply(n.img, controller.Changes{All: true})
}

func (n *testNode) close() {
	if n.engine == nil {
		return
	}
	n.manager.Close()
	for _, d := range n.dirs {
		_ = d.Engine.Close()
		_ = d.Directory.Close()
	}
	n.engine = nil
}

// advance lets the node become idle, moves the clock by d, and waits until all work that became due is done. It needs a synctest bubble.
func (n *testNode) advance(d time.Duration) {
	synctest.Wait()
	n.clock.Advance(d)
	synctest.Wait()
}

// restart stops the node cleanly and starts it under new leader epochs.
func (n *testNode) restart() {
	n.t.Helper()
	n.close()
	n.bump()
	n.open()
}

// bump gives all partitions a new leader epoch, as a registration does, without notifying the manager.
func (n *testNode) bump() {
	n.t.Helper()
	var events []controller.Event
	for t := range n.img.Topics() {
		for _, p := range t.Partitions {
			part := *p
			part.LeaderEpoch++
			part.PartitionEpoch++
			events = append(events, &controller.PartitionChanged{Topic: t.ID, Partition: part})
		}
	}
	var err error
	n.img, _, err = n.img.Replay(events)
	n.must(err)
}

// happen replays metadata events and applies the new image to the manager.
func (n *testNode) happen(events ...controller.Event) {
	n.t.Helper()
	next, changes, err := n.img.Replay(events)
	n.must(err)
	n.img = next
	n.manager.Apply(next, changes)
}

// topic creates a topic of that many partitions that this node leads. Configs come as key, value, key, value.
func (n *testNode) topic(name string, partitions int, configs ...string) kafkaproto.TopicID {
	n.t.Helper()
	n.topics++
	var id kafkaproto.TopicID
	binary.BigEndian.PutUint64(id[:], n.topics)
	events := []controller.Event{&controller.TopicCreated{ID: id, Name: name}}
	for i := range partitions {
		events = append(events, &controller.PartitionChanged{Topic: id, Partition: controller.Partition{
			ID: kafkaproto.PartitionID(i), Replicas: []int32{1}, ISR: []int32{1}, Leader: 1,
		}})
	}
	events = append(events, setConfigs(name, configs...)...)
	n.happen(events...)
	return id
}

func setConfigs(topic string, configs ...string) []controller.Event {
	var events []controller.Event
	for i := 0; i+1 < len(configs); i += 2 {
		events = append(events, &controller.ConfigChanged{
			Resource: controller.ConfigResource{Kind: controller.TopicConfig, Name: topic}, Key: configs[i], Value: &configs[i+1],
		})
	}
	return events
}

// one creates a topic of one partition and returns that.
func (n *testNode) one(name string, configs ...string) *Partition {
	n.t.Helper()
	return n.partition(n.topic(name, 1, configs...), 0)
}

func (n *testNode) partition(topic kafkaproto.TopicID, i int) *Partition {
	n.t.Helper()
	p, err := n.manager.Partition(kafkaproto.TopicPartition{Topic: topic, Partition: kafkaproto.PartitionID(i)})
	n.must(err)
	return p
}

func (n *testNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// holdSyncs blocks SyncData of WAL files until the returned function is called.
func (n *testNode) holdSyncs() (release func()) { return holdSyncs(n.t, n.faults) }

func holdSyncs(t testing.TB, faults *env.FaultFS) (release func()) {
	gate := make(chan struct{})
	faults.Change(func(h *env.FaultHooks) {
		h.SyncData = func(string) error { <-gate; return nil }
	})
	var once sync.Once
	release = func() {
		once.Do(func() {
			faults.Change(func(h *env.FaultHooks) { h.SyncData = nil })
			close(gate)
		})
	}
	t.Cleanup(release)
	return release
}

// reply is the future result of an append.
type reply struct {
	t        testing.TB
	results  chan AppendResult
	released atomic.Int32
}

func newReply(t testing.TB) *reply { return &reply{t: t, results: make(chan AppendResult, 2)} }

// wait waits for the result.
func (r *reply) wait() AppendResult {
	r.t.Helper()
	select {
	case res := <-r.results:
		return res
	case <-time.After(20 * time.Second):
		r.t.Fatal("the append did not complete")
		return AppendResult{}
	}
}

// waitOK waits for a result without an error.
func (r *reply) waitOK() AppendResult {
	r.t.Helper()
	res := r.wait()
	if res.Err != nil {
		r.t.Fatalf("append: %v", res.Err)
	}
	return res
}

// waitErr waits for that error.
func (r *reply) waitErr(want *kafkaproto.Error) AppendResult {
	r.t.Helper()
	res := r.wait()
	if got := kafkaproto.ErrorForCode(kafkaproto.Code(res.Err)); got != want {
		r.t.Fatalf("append returned %v, want %s", res.Err, want.Name)
	}
	return res
}

// silent checks that there is no result yet.
func (r *reply) silent() {
	r.t.Helper()
	select {
	case res := <-r.results:
		r.t.Fatalf("append completed early: %+v", res)
	default:
	}
}

// send appends as a producer of the newest version does.
func (n *testNode) send(p *Partition, acks int16, records []byte) *reply {
	return n.request(p, AppendRequest{Records: records, Acks: acks, Timeout: 30 * time.Second, Client: true, Version: 13, CurrentLeaderEpoch: -1})
}

func (n *testNode) request(p *Partition, r AppendRequest) *reply {
	out := newReply(n.t)
	r.Release = func() { out.released.Add(1) }
	r.Done = func(res AppendResult) { out.results <- res }
	p.Append(r)
	return out
}

// batch makes a batch of records with these values at the test's time.
func batch(values ...string) []byte { return build(nil, values...) }

// build makes a batch after set has changed the builder.
func build(set func(*kafkaproto.Builder), values ...string) []byte {
	b := kafkaproto.NewBuilder()
	if set != nil {
		set(b)
	}
	for i, v := range values {
		b.Append(kafkaproto.Record{Timestamp: testTime + kafkaproto.Timestamp(i), Key: []byte("k"), Value: []byte(v)})
	}
	out, err := b.Batch()
	if err != nil {
		panic(err)
	}
	return out
}

// producer is an idempotent or transactional producer's settings.
func producer(id int64, epoch int16, sequence int32, transactional bool) func(*kafkaproto.Builder) {
	return func(b *kafkaproto.Builder) {
		b.ProducerID, b.ProducerEpoch = kafkaproto.ProducerID(id), kafkaproto.ProducerEpoch(epoch)
		b.BaseSequence, b.Transactional = sequence, transactional
	}
}

// fetch is a consumer's read of everything from an offset on.
func fetch(offset int64) ReadRequest {
	return ReadRequest{
		Offset: kafkaproto.Offset(offset), MaxBytes: 1 << 20, MinOneBatch: true, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, ReplicaID: -1,
		FlushedEnd: -1,
	}
}

// bytesOf reads the spans and releases them.
func bytesOf(t testing.TB, res ReadResult) []byte {
	t.Helper()
	if res.Err != nil {
		t.Fatalf("read: %v", res.Err)
	}
	defer res.Read.Release()
	out, err := res.Read.Append(nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// values reads the values of a consumer's read.
func values(t testing.TB, res ReadResult) []string {
	t.Helper()
	var out []string
	rest := bytesOf(t, res)
	for len(rest) > 0 {
		b, next, err := kafkaproto.NextBatch(rest)
		if err != nil {
			t.Fatal(err)
		}
		if err := b.CheckCRC(); err != nil {
			t.Fatal(err)
		}
		err = kafkaproto.Records(b, func(r kafkaproto.Record) error {
			out = append(out, string(r.Value))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		rest = next
	}
	return out
}

// wantErr checks an error's Kafka code.
func wantErr(t testing.TB, err error, want *kafkaproto.Error) {
	t.Helper()
	if kafkaproto.ErrorForCode(kafkaproto.Code(err)) != want {
		t.Fatalf("got %v, want %s", err, want.Name)
	}
}

// fakeVerifier holds verification requests until the test completes them.
type fakeVerifier struct {
	calls chan verifyCall
}

type verifyCall struct {
	VerifyRequest
	done func(error)
}

func newFakeVerifier() *fakeVerifier { return &fakeVerifier{calls: make(chan verifyCall, 16)} }

func (v *fakeVerifier) Verify(r VerifyRequest, done func(error)) { v.calls <- verifyCall{r, done} }

// signal wakes the goroutine that waits on c, which has capacity 1. It never blocks.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
