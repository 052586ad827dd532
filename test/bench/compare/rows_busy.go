package main

// Benchmarks of the effect of background work on clients.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/bench"
)

// The subjects of a scene. All have an object store, and do not wait long before they compact, delete or rebalance.
const (
	withStore  = "streambus-store"  // its store is a directory in memory
	withBucket = "streambus-bucket" // its store is test/bench/bucket
	withLogins = "streambus-logins" // has a second listener, with TLS and PLAIN
)

func (s *scene) command(side string) func(settings, place) *exec.Cmd {
	return func(with settings, p place) *exec.Cmd {
		args := []string{
			"--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=" + s.store,
			"--set", "log.cleaner.backoff.ms=100", "--set", "log.retention.check.interval.ms=500", "--set", "group.initial.rebalance.delay.ms=200",
		}
		args = append(args, setFlags(s.properties)...)
		if side != withLogins {
			c := streambusCommand(args...)(with, p)
			c.Env = append(os.Environ(), s.env...)
			return c
		}
		return withoutListen(streambusCommand(append(args,
			"--set", "listeners=PLAINTEXT://"+p.address(0)+",SASL_SSL://"+p.address(3), "--set", "sasl.enabled.mechanisms=PLAIN",
			"--set", "ssl.keystore.type=PEM", "--set", "ssl.keystore.location="+s.identity.file, "--set", openMetrics,
			"--set", `listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bench="secret";`,
		)...)(with, p))
	}
}

// undisturbed is the side without work in the background.
const undisturbed = "undisturbed"

// oldTopic has the records that the background work is about. Its segments are small, so that even a small one has complete ones.
const oldTopic = "old"

func (s *scene) createOld(ctx context.Context) error {
	size := strconv.FormatInt(max(s.oldBytes()/16, 1<<20), 10)
	_, err := s.admin.CreateTopic(ctx, 1, 1, map[string]*string{"segment.bytes": &size}, oldTopic)
	return err
}

// scene is a new broker for one round.
type scene struct {
	*suite
	b     *running
	admin *kadm.Client
	more  []*running // other nodes of its cluster
	// elsewhere is a directory in memory. It stands for the disks of other machines, whose syncs would hold up the broker's on a shared one.
	elsewhere string
	store     string   // remote.log.storage.url
	env       []string // that the broker needs for it

	with       settings // of the broker's side
	properties []string // of the broker, in addition
	old        int64    // size of oldTopic; 0: half of the plan's size
}

// onNewBroker runs a round with a broker of its own.
func (u *suite) onNewBroker(ctx context.Context, side string, round func(*scene) (values, error), properties ...string) (v values, err error) {
	s := &scene{suite: u, properties: properties}
	s.with, side = u.forSide(side)
	if s.elsewhere, err = os.MkdirTemp("/dev/shm", "streambus-compare-"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(s.elsewhere)) }()
	if s.store = "file://" + s.elsewhere; side == withBucket {
		bucket, err := s.startBucket(ctx)
		if err != nil {
			return nil, err
		}
		defer func() { _ = bucket.stop(false) }()
	}
	if s.b, err = s.with.startNew(ctx, subject{command: s.command(side)}); err != nil {
		return nil, err
	}
	defer func() {
		for _, b := range append(s.more, s.b) {
			err = errors.Join(err, b.stop(err != nil))
		}
		syscall.Sync()
	}()
	if s.admin, err = s.b.place.admin(); err != nil {
		return nil, err
	}
	defer s.admin.Close()
	return round(s)
}

// oldBytes is the size of oldTopic.
func (s *scene) oldBytes() int64 { return max(cmp.Or(s.old, s.plan.size/2), 4<<20) }

func (s *scene) fillOld(ctx context.Context) error {
	if err := s.createOld(ctx); err != nil {
		return err
	}
	_, err := s.b.load(ctx, oldTopic, 1, write(bulk(-1), s.oldBytes()))
	return err
}

// fillOldWithKeys writes each key twice.
func (s *scene) fillOldWithKeys(ctx context.Context) error {
	if err := s.createOld(ctx); err != nil {
		return err
	}
	client, err := s.b.place.client(kgo.DefaultProduceTopic(oldTopic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()
	const recordBytes = 1000
	next, first := bench.DistinctValues(recordBytes), kgo.AbortingFirstErrPromise(client)
	records := s.oldBytes() / recordBytes
	for i := range records {
		client.Produce(ctx, &kgo.Record{Key: strconv.AppendInt(nil, i%(records/2), 10), Value: next()}, first.Promise())
	}
	return first.Err()
}

func (s *scene) configureOld(ctx context.Context, name, value string) error {
	altered, err := s.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, oldTopic)
	for _, a := range altered {
		err = cmp.Or(err, a.Err)
	}
	return err
}

// until asks ten times a second.
func until(ctx context.Context, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// awaitBytes waits until a counter of the broker has reached half of oldTopic's size, which is less than its complete segments have.
func (s *scene) awaitBytes(ctx context.Context, counter string) error {
	return until(ctx, func() (bool, error) {
		bytes, err := s.b.metric(ctx, counter)
		return int64(bytes) >= s.oldBytes()/2, err
	})
}

// disturbance is work in the background. work returns when it is over.
type disturbance struct {
	prepare, work func(*scene, context.Context) error
}

var (
	besideCompaction = disturbedRow("busy-compaction", "a topic is compacted by key", disturbance{(*scene).fillOldWithKeys, (*scene).compact})
	besideUploads    = uploadsRow(disturbedRow("busy-uploads", "a topic is uploaded", disturbance{(*scene).fillOld, (*scene).upload}))
	besideNewReplica = disturbedRow("busy-replica", "a second node copies a topic", disturbance{(*scene).addNode, (*scene).replicate})
	besideRebalances = disturbedRow("busy-rebalance", "1,000 members join a classic group and leave it, three times", disturbance{(*scene).openGroups, (*scene).rebalance})
	besideLogins     = loginsRow(disturbedRow("busy-logins", "5,000 clients connect at once, with TLS and a password", disturbance{work: (*scene).logIn}))
)

func uploadsRow(r row) row {
	r.sides[ours] = withBucket
	return r
}

func loginsRow(r row) row {
	r.sides[ours] = withLogins
	r.figures[0].goals, r.figures[1].goals = []goal{atMost(beside, 2, "2 x")}, nil
	return r
}

// logIn returns when all clients are in. One that has waited for ten seconds tries again, as real ones do.
func (s *scene) logIn(ctx context.Context) error {
	clients := 5 * s.plan.members
	t, err := s.runElsewhere(ctx, "logins", "--bootstrap", s.b.place.address(3), "--tls-ca", s.identity.file, "--sasl-mechanism", "PLAIN", "--sasl-user", "bench",
		"--connections", strconv.Itoa(clients), "--once", "--duration", "1m")
	if err == nil && t.Records < clients {
		return fmt.Errorf("%d clients of %d have authenticated: %s", t.Records, clients, t.FirstError)
	}
	fmt.Fprintf(s.log, "%d clients have authenticated, after %d failed attempts\n", t.Records, t.Errors)
	return err
}

func (s *scene) rest(ctx context.Context) error { return pause(ctx, s.duration) }

func (s *scene) compact(ctx context.Context) error {
	if err := s.configureOld(ctx, "max.compaction.lag.ms", "1000"); err != nil { // includes the active segment
		return err
	}
	if err := s.configureOld(ctx, "cleanup.policy", "compact"); err != nil {
		return err
	}
	return s.awaitBytes(ctx, "streambus_log_cleaned_bytes_total")
}

func (s *scene) upload(ctx context.Context) error {
	if err := s.configureOld(ctx, "remote.storage.enable", "true"); err != nil {
		return err
	}
	return s.awaitBytes(ctx, "streambus_tier_uploaded_bytes_total")
}

func (s *scene) addNode(ctx context.Context) error {
	if err := s.fillOld(ctx); err != nil {
		return err
	}
	return s.joinNode(ctx)
}

func (s *scene) joinNode(ctx context.Context) error {
	inMemory := s.with
	inMemory.dir = s.elsewhere
	other, err := inMemory.startNew(ctx, subject{command: func(with settings, p place) *exec.Cmd {
		return s.onAnotherMachine(context.WithoutCancel(ctx), streambusCommand("--node-id", "2", "--join", s.b.place.address(1))(with, p))
	}})
	if err != nil {
		return err
	}
	s.more = append(s.more, other)
	return until(ctx, func() (bool, error) {
		brokers, err := s.admin.ListBrokers(ctx)
		return len(brokers) == 2, err
	})
}

func (s *scene) replicate(ctx context.Context) error {
	moved, err := s.admin.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{oldTopic: {0: {1, 2}}})
	if err := cmp.Or(err, moved.Error()); err != nil {
		return err
	}
	return until(ctx, func() (bool, error) {
		moving, err := s.admin.ListPartitionReassignments(ctx, kadm.TopicsSet{oldTopic: {0: {}}})
		return len(moving[oldTopic]) == 0, err
	})
}

func (s *scene) openGroups(ctx context.Context) error { return joinAndLeave(ctx, s.b, 1) }

func (s *scene) rebalance(ctx context.Context) error {
	for range 3 {
		t, err := s.runElsewhere(ctx, "groups", "--bootstrap", s.b.place.address(0), "--topic", "shared", "--groups", "1",
			"--members", strconv.Itoa(s.plan.members), "--warm-up", "1ms", "--duration", "1ms")
		if err != nil {
			return err
		}
		if t.Errors > 0 {
			return errors.New(t.FirstError)
		}
	}
	return nil
}

const (
	fetchP99  = "producer to consumer: p99"
	fetchP999 = "producer to consumer: p99.9"
)

func disturbedRow(name, title string, d disturbance) row {
	ms := unit("%.1f ms")
	return row{
		name: name, title: "produce of 5 x 100 B at 5,000 records/s, `always`, while " + title,
		sides: [columns]string{ours: withStore, beside: undisturbed}, reference: undisturbed,
		figures: []figure{{p99, ms, nil}, {p999, ms, []goal{atMost(beside, 3, "3 x")}}, {fetchP99, ms, nil}, {fetchP999, ms, nil}},
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			return u.onNewBroker(ctx, side, func(s *scene) (values, error) {
				if side == undisturbed {
					return s.latencies(ctx, disturbance{work: (*scene).rest})
				}
				return s.latencies(ctx, d)
			})
		},
	}
}

// latencies measures a producer, and a second one with its consumer, for as long as the work goes on.
func (s *scene) latencies(ctx context.Context, d disturbance) (values, error) {
	const produced, fetched = "produced", "fetched"
	made, err := s.admin.CreateTopics(ctx, 1, 1, nil, produced, fetched) // now, so that they lie on the first node
	if err = cmp.Or(err, made.Error()); err == nil && d.prepare != nil {
		err = d.prepare(s, ctx)
	}
	if err != nil {
		return nil, err
	}
	syscall.Sync()
	if err := pause(ctx, s.plan.quiet); err != nil { // a disk stays slow for some seconds after much was written or removed
		return nil, err
	}
	measuring, stop := context.WithCancel(ctx)
	defer stop()
	var loads sync.WaitGroup
	var results [2]*bench.Result
	var errs [3]error
	loads.Go(func() {
		results[0], errs[0] = bench.Produce(measuring, bench.ProduceOptions{
			Target: s.b.target(produced, 1), BatchRecords: 5, Acks: -1, Rate: 5000, Duration: time.Hour, WarmUp: s.plan.warmUp / 2,
		})
	})
	loads.Go(func() {
		results[1], errs[1] = bench.EndToEnd(measuring, bench.EndToEndOptions{
			Target: s.b.target(fetched, 1), Rate: perSecond, Acks: -1, Plain: true, Duration: time.Hour, WarmUp: s.plan.warmUp / 2,
		})
	})
	if errs[2] = cmp.Or(s.awaitLoad(ctx, produced, 5000), s.awaitLoad(ctx, fetched, perSecond)); errs[2] == nil {
		errs[2] = d.work(s, ctx)
	}
	stop()
	loads.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	for _, r := range results {
		if r.Errors > 0 {
			return nil, fmt.Errorf("%d errors, the first: %s", r.Errors, r.FirstError)
		}
	}
	v, fetch := loadValues(results[0]), loadValues(results[1])
	v[fetchP99], v[fetchP999] = fetch[p99], fetch[p999]
	return v, nil
}

// awaitLoad waits until a topic has more records than its load writes while it warms up.
func (s *scene) awaitLoad(ctx context.Context, topic string, rate float64) error {
	return until(ctx, func() (bool, error) {
		ends, err := s.admin.ListEndOffsets(ctx, topic)
		return float64(ends[topic][0].Offset) > rate*(s.plan.warmUp/2).Seconds()+50, err
	})
}
