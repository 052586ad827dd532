package broker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	coord "github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/deadletter"
	"github.com/streambus/streambus/coordinator/shares/leader"
	"github.com/streambus/streambus/coordinator/shares/persister"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/coordinator/txns/markerchannel"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/cluster"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/security/certs"
)

// testBroker is a node in one process: a Server over a real partition manager, real group coordinators and a real engine on a file system
// in memory, with a metadata machine in the place of the quorum. Made by startBroker.
//
// Tests run it in bubble.Test, with virtual time and an in-memory network. Outside a bubble it listens on a real socket. That is for tests
// of sendfile and the kernel's buffers, for measurements and fuzzing, and for zstd, whose pooled codecs must not enter a bubble.
type testBroker struct {
	t       testing.TB
	server  *Server
	addr    string
	env     env.Env
	fs      *env.FaultFS
	mem     *env.MemFS // below fs
	engine  *log.Engine
	manager *partition.Manager
	groups  *coord.Host
	txns    *coord.Host
	shares  *coord.Host
	state   *persister.Persister
	quorum  *testQuorum
	logged  *logBuffer
	tls     *certs.TLS // nil if the listener has no TLS
	prompt  bool       // see withPromptResponses
}

// brokerSetup is what startBroker's options change.
type brokerSetup struct {
	maintenance time.Duration // the engine's interval; 0: its default
	settings    []string      // key=value, as --set
	prompt      bool
	clock       env.Clock // for startServer outside a bubble, or one whose timers are the bubble's
	events      Events
	verifier    partition.Verifier
	carrier     *remotelog.Carrier
	onDisk      bool
	keepsISR    bool
	lease       func() time.Time
	secure      bool
	names       *security.PrincipalMapping
	login       []LoginMechanism
	nodeLogin   *LoginMechanism
	audit       *audit.Log
	logLevel    slog.Level

	authorizer authorizer
}

type brokerOption func(*brokerSetup)

// withConfig sets properties, "key=value".
func withConfig(settings ...string) brokerOption {
	return func(s *brokerSetup) { s.settings = append(s.settings, settings...) }
}

// withPromptResponses lets almost no virtual time pass while a client reads. The test moves the clock with advance, and fails if a
// response or a disconnect needs a later timer.
func withPromptResponses() brokerOption { return func(s *brokerSetup) { s.prompt = true } }

func withEvents(e Events) brokerOption { return func(s *brokerSetup) { s.events = e } }

// keepingISR has the partitions watch their followers, as in a cluster.
func keepingISR() brokerOption { return func(s *brokerSetup) { s.keepsISR = true } }

// laterQuorum is the quorum of a broker whose partitions are made before it.
type laterQuorum struct{ b *testBroker }

func (q laterQuorum) Submit(ctx context.Context, c controller.Command) (any, error) {
	return q.b.quorum.Submit(ctx, c)
}

// onDisk puts the log on a real disk, without injected faults.
func onDisk() brokerOption { return func(s *brokerSetup) { s.onDisk = true } }

// withoutMaintenance delays the engine's maintenance beyond the test. A fetch at the log's end then never verifies its batches, which
// would otherwise begin after two intervals, and allocates.
func withoutMaintenance() brokerOption { return func(s *brokerSetup) { s.maintenance = time.Hour } }

// withOpenTransactions installs a fake coordinator that verifies every transaction as open.
func withOpenTransactions() brokerOption {
	return func(s *brokerSetup) { s.verifier = openTransactions{} }
}

type openTransactions struct{}

func (openTransactions) Verify(_ partition.VerifyRequest, done func(error)) { done(nil) }

// startBroker starts a broker (node id 1) that is stopped with the test.
func startBroker(t testing.TB, options ...brokerOption) *testBroker {
	t.Helper()
	set := brokerSetup{logLevel: slog.LevelWarn}
	for _, o := range options {
		o(&set)
	}
	// The log and the partitions must use the same log.flush.policy.
	cfg, _, err := config.Load(config.Sources{Set: append([]string{"node.id=1", "log.flush.policy=never"}, set.settings...)})
	must(t, err)
	mem := env.NewMem()
	b := &testBroker{t: t, env: bubble.Env(t), prompt: set.prompt, mem: mem, fs: env.NewFaultFS(mem), logged: &logBuffer{}}
	b.env.FS = b.fs
	if set.clock != nil {
		b.env.Clock = set.clock
	}
	path := "data"
	if set.onDisk {
		b.env.FS, path = env.System().FS, t.TempDir()
	}
	must(t, b.env.FS.MkdirAll(path))
	dir, err := log.OpenDirectory(b.env, path, 1)
	must(t, err)
	b.engine, err = log.Open(log.Options{
		Directory: dir, Env: b.env, FlushPolicy: partition.FlushPolicy(cfg), FileBytes: fileBytes(set.onDisk), MaintenanceInterval: set.maintenance,
	})
	must(t, err)
	messenger := b.newCourier()
	if set.verifier == nil {
		set.verifier = messenger
	}
	managing := partition.Options{Env: b.env, NodeID: 1, Dirs: []partition.Dir{{Path: path, Directory: dir, Engine: b.engine}}, Config: cfg, Verifier: set.verifier}
	if set.keepsISR {
		managing.Quorum = laterQuorum{b}
	}
	managing.Carrier = set.carrier
	managing.Lease = set.lease
	b.manager = partition.NewManager(managing)
	l := bubble.Listen(t)
	b.addr = l.Addr().String()
	b.quorum = newTestQuorum(t, b.env.Clock, dir.ID(), l.Addr().(*net.TCPAddr).Port)
	b.quorum.watch(followDynamic(cfg))
	b.state = &persister.Persister{Clock: b.env.Clock, NodeID: 1, Image: func() *controller.Image { return b.quorum.Image() }, Partitions: b.manager}
	b.groups = b.newGroups(cfg)
	b.shares = b.newShares(cfg)
	b.txns = b.newTransactions(cfg, messenger)
	b.quorum.watch(b.manager.Apply)
	b.quorum.watch(b.followGroups(cfg))
	b.quorum.watch(b.txns.Apply)
	deliveries := &leader.Leader{Clock: b.env.Clock, State: b.state, Options: func(group string) leader.Options { return leader.OptionsOf(cfg, b.quorum.Image(), group) }}
	deliveries.Send = (&deadletter.Sender{
		Clock: b.env.Clock, NodeID: 1, Config: cfg, Image: func() *controller.Image { return b.quorum.Image() }, Partitions: b.manager,
		Submit: b.quorum.Submit, Ending: context.Background(), Logger: slog.New(slog.DiscardHandler),
	}).Send
	b.quorum.watch(func(next *controller.Image, c controller.Changes) {
		b.shares.Publish(persister.Metadata(cfg, next))
		b.shares.Apply(next, c)
		deliveries.Apply()
	})
	b.server = NewServer(Options{
		Env: b.env, Config: cfg, NodeID: 1, ClusterID: func() string { return b.quorum.Image().ClusterID() },
		Quorum: b.quorum, Partitions: b.manager, Groups: b.groups, Transactions: b.txns, Courier: messenger, ShareState: b.state, Deliveries: deliveries, Events: set.events, authorizer: set.authorizer, NodeLogin: set.nodeLogin, Audit: set.audit,
		Logger: slog.New(slog.NewTextHandler(b.logged, &slog.HandlerOptions{Level: set.logLevel})),
	})
	go b.server.Serve(l, "PLAINTEXT")
	t.Cleanup(func() {
		b.server.Close()
		b.txns.Close()
		b.groups.Close()
		b.shares.Close()
		b.manager.Close()
		_ = b.engine.Close()
		_ = dir.Close()
	})
	return b
}

// newGroups makes the coordinators of groups, wired as a node does it.
func (b *testBroker) newGroups(cfg *config.Config) *coord.Host {
	return coord.NewHost(coord.Options{
		Env: b.env, NodeID: 1, Topic: kafkaproto.OffsetsTopic, Partitions: b.manager,
		New: func(int32, kafkaproto.LeaderEpoch) coord.Machine {
			return groups.New(cluster.Options(cfg, b.quorum.Image()))
		},
		Timer: func(key string) any { return groups.TimerFired{Key: key} }, Writes: groups.Writes, Courier: b.state,
	})
}

// newShares makes the share coordinators, wired as a node does it.
func (b *testBroker) newShares(cfg *config.Config) *coord.Host {
	b.state.Shares = coord.NewHost(coord.Options{
		Env: b.env, NodeID: 1, Topic: kafkaproto.ShareGroupsTopic, Partitions: b.manager, Courier: b.state,
		New: func(p int32, _ kafkaproto.LeaderEpoch) coord.Machine {
			return shares.New(p, persister.Metadata(cfg, b.quorum.Image()))
		},
		Timer: func(key string) any { return shares.TimerFired{Key: key} }, Writes: shares.Writes,
	})
	return b.state.Shares.(*coord.Host)
}

// newCourier makes a courier that newTransactions completes.
func (b *testBroker) newCourier() *markerchannel.Courier {
	return &markerchannel.Courier{
		Clock: b.env.Clock, NodeID: 1, Image: func() *controller.Image { return b.quorum.Image() },
		Settings: func() markerchannel.Settings {
			return markerchannel.Settings{VerifyClients: true, RetryBackoff: 20 * time.Millisecond, RetryTime: 100 * time.Millisecond, MarkerTimeout: time.Minute}
		},
	}
}

// newTransactions makes the coordinators of transactions, wired as a node does it.
func (b *testBroker) newTransactions(cfg *config.Config, c *markerchannel.Courier) *coord.Host {
	o := txns.Options{
		Version: 2, MaxTimeout: cfg.Duration("transaction.max.timeout.ms"), Expiration: cfg.Duration("transactional.id.expiration.ms"),
		ExpiryCheck: time.Hour, Patience: 100 * time.Millisecond,
	}
	host := coord.NewHost(coord.Options{
		Env: b.env, NodeID: 1, Topic: kafkaproto.TransactionsTopic, Partitions: b.manager, Courier: c,
		New:   func(_ int32, epoch kafkaproto.LeaderEpoch) coord.Machine { return txns.New(o, int32(epoch)) },
		Timer: func(key string) any { return txns.TimerFired{Key: key} }, Writes: txns.Writes,
	})
	c.Partitions, c.Transactions, c.Groups = b.manager, host, b.groups
	return host
}

// followGroups sends new metadata, and deleted topics, to the coordinators of groups.
func (b *testBroker) followGroups(cfg *config.Config) func(*controller.Image, controller.Changes) {
	last := controller.NewImage()
	var topics *cluster.Topics
	return func(next *controller.Image, c controller.Changes) {
		topics = topics.After(next, c)
		b.groups.Publish(groups.Metadata{Options: cluster.Options(cfg, next), Topics: topics})
		b.groups.Apply(next, c)
		var gone groups.TopicsDeleted
		for t := range last.Topics() {
			if _, ok := next.TopicByID(t.ID); !ok {
				gone.Topics, gone.IDs = append(gone.Topics, t.Name), append(gone.IDs, t.ID)
			}
		}
		if len(gone.Topics) > 0 {
			b.groups.Broadcast(gone)
		}
		last = next
	}
}

// fileBytes makes WAL files small if they are in memory, so that tests also cover sealed files.
func fileBytes(onDisk bool) int64 {
	if onDisk {
		return log.DefaultFileBytes
	}
	return 4 << 20
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// advance moves the bubble's clock, and waits until the broker has handled the timers that were due.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// createTopic makes a topic with configs given as "key=value".
func (b *testBroker) createTopic(name string, partitions int32, configs ...string) *controller.Topic {
	b.t.Helper()
	topic := controller.CreateTopic{Name: name, NumPartitions: partitions, ReplicationFactor: 1, Configs: map[string]*string{}}
	for _, kv := range configs {
		k, v, _ := strings.Cut(kv, "=")
		topic.Configs[k] = &v
	}
	result, err := b.quorum.Submit(context.Background(), controller.CreateTopics{Topics: []controller.CreateTopic{topic}})
	must(b.t, err)
	must(b.t, result.([]controller.CreateTopicResult)[0].Err)
	got, _ := b.quorum.Image().Topic(name)
	return got
}

func (b *testBroker) deleteTopic(name string) {
	b.t.Helper()
	_, err := b.quorum.Submit(context.Background(), controller.DeleteTopics{Topics: []controller.DeleteTopic{{Name: name}}})
	must(b.t, err)
}

// reregister changes the metadata as a restart does: all partitions get a new leader epoch.
func (b *testBroker) reregister() {
	b.t.Helper()
	b.quorum.registration.Incarnation[0]++
	result, err := b.quorum.Submit(context.Background(), b.quorum.registration)
	must(b.t, err)
	_, err = b.quorum.Submit(context.Background(), controller.UnfenceBroker{ID: 1, Epoch: result.(controller.RegisterBrokerResult).Epoch})
	must(b.t, err)
}

// partition is a topic's partition on this node.
func (b *testBroker) partition(topic string, n int32) *partition.Partition {
	b.t.Helper()
	p, err := b.server.findPartition(b.quorum.Image(), partitionKey{name: topic, partition: n})
	must(b.t, err)
	return p
}

// testQuorum is a quorum of one without raft: the controller's machine under a lock.
type testQuorum struct {
	clock        env.Clock
	registration controller.RegisterBroker

	mu       sync.Mutex
	machine  *controller.Machine
	watchers []func(*controller.Image, controller.Changes)
	// reject, if set, is called before each command. An error simulates a quorum without a majority.
	reject func(controller.Command) error

	imageMu sync.RWMutex
	image   *controller.Image
}

func newTestQuorum(t testing.TB, clock env.Clock, directory [16]byte, port int) *testQuorum {
	t.Helper()
	q := &testQuorum{clock: clock, image: controller.NewImage()}
	q.machine = controller.NewMachine(q.image, controller.Defaults{NumPartitions: 1, ReplicationFactor: 1, SessionTimeout: time.Hour})
	submit := func(c controller.Command) any {
		result, err := q.Submit(context.Background(), c)
		must(t, err)
		return result
	}
	submit(controller.CreateCluster{ID: [16]byte{1, 2, 3}})
	q.registration = controller.RegisterBroker{
		ID: 1, Incarnation: [16]byte{9}, Directories: [][16]byte{directory}, Clean: true,
		Listeners: []controller.Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Host: "127.0.0.1", Port: int32(port)}},
	}
	result := submit(q.registration)
	submit(controller.UnfenceBroker{ID: 1, Epoch: result.(controller.RegisterBrokerResult).Epoch})
	return q
}

func (q *testQuorum) Submit(_ context.Context, c controller.Command) (any, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.reject != nil {
		if err := q.reject(c); err != nil {
			return nil, err
		}
	}
	if r, ok := c.(controller.Randomized); ok {
		c = r.Randomize(env.System().Rand.Read)
	}
	result := q.machine.Step(q.clock.Now(), controller.Input{Ticket: 1, Command: c})
	if err := q.commit(result.Records); err != nil {
		return nil, err
	}
	return result.Replies[0].Value, result.Replies[0].Err
}

// commit applies events. mu is held.
func (q *testQuorum) commit(events []controller.Event) error {
	before := q.machine.Image()
	image, changes, err := before.ApplyBatch(before.LastIndex()+1, 1, before.Batch(1, events).Encode(nil))
	if err != nil {
		return err
	}
	q.machine.Committed(image)
	q.imageMu.Lock()
	q.image = image
	q.imageMu.Unlock()
	for _, w := range q.watchers {
		w(image, changes)
	}
	return nil
}

func (q *testQuorum) Image() *controller.Image {
	q.imageMu.RLock()
	defer q.imageMu.RUnlock()
	return q.image
}

func (q *testQuorum) Leader() (id, epoch int32, ok bool) { return 1, 1, true }

func (q *testQuorum) watch(f func(*controller.Image, controller.Changes)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.watchers = append(q.watchers, f)
	f(q.image, controller.Changes{All: true})
}

// logBuffer keeps what the broker logs.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// lines are the log lines so far.
func (l *logBuffer) lines() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.FieldsFunc(l.b.String(), func(r rune) bool { return r == '\n' })
}

// client is a raw connection that sends and receives frames, one at a time or pipelined.
type client struct {
	t           testing.TB
	nc          net.Conn
	in          *bufio.Reader
	correlation int32
	id          string // client id
	prompt      bool   // see withPromptResponses
}

// readTimeout is how long a test waits for an expected response.
const readTimeout = 20 * time.Second

func (c *client) setReadDeadline() {
	timeout := readTimeout
	if c.prompt {
		timeout = time.Millisecond
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(timeout))
}

func (b *testBroker) dial() *client {
	b.t.Helper()
	nc, err := bubble.Dial(b.t, b.addr)
	must(b.t, err)
	b.t.Cleanup(func() { nc.Close() })
	if b.tls != nil {
		nc = b.tls.Connect(nc, "localhost")
	}
	return &client{t: b.t, nc: nc, in: bufio.NewReader(nc), id: "test", prompt: b.prompt}
}

// dialAs is dial with another client id.
func (b *testBroker) dialAs(id string) *client {
	c := b.dial()
	c.id = id
	return c
}

// frameOf encodes a request, its length first.
func frameOf(req kmsg.Request, correlation int32) []byte { return frameFrom("test", req, correlation) }

func frameFrom(clientID string, req kmsg.Request, correlation int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(nil, req, correlation)
}

// send sends a request in the version it has, and returns its correlation id.
func (c *client) send(req kmsg.Request) int32 {
	c.t.Helper()
	c.correlation++
	c.sendRaw(frameFrom(c.id, req, c.correlation))
	return c.correlation
}

func (c *client) sendRaw(b []byte) {
	c.t.Helper()
	_, err := c.nc.Write(b)
	must(c.t, err)
}

// exchange sends a frame and discards its response, without allocating.
func (c *client) exchange(frame []byte) {
	c.sendRaw(frame)
	head, err := c.in.Peek(4)
	must(c.t, err)
	_, err = c.in.Discard(4 + int(binary.BigEndian.Uint32(head)))
	must(c.t, err)
}

// frame reads the next response, and returns its correlation id and the bytes after it.
func (c *client) frame() (correlation int32, body []byte) {
	c.t.Helper()
	c.setReadDeadline()
	var size [4]byte
	_, err := io.ReadFull(c.in, size[:])
	must(c.t, err)
	body = make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err = io.ReadFull(c.in, body)
	must(c.t, err)
	return int32(binary.BigEndian.Uint32(body)), body[4:]
}

// receive reads the next response, which must belong to req.
func (c *client) receive(correlation int32, req kmsg.Request) kmsg.Response {
	c.t.Helper()
	got, body := c.frame()
	if got != correlation {
		c.t.Fatalf("got the answer to request %d, want %d", got, correlation)
	}
	resp := req.ResponseKind()
	if resp.IsFlexible() && req.Key() != keyAPIVersions {
		body = body[1:] // no tagged fields in the header
	}
	if err := resp.ReadFrom(body); err != nil {
		c.t.Fatalf("cannot decode the answer to key %d version %d: %v", req.Key(), req.GetVersion(), err)
	}
	return resp
}

// roundTrip sends req, and waits for its response.
func roundTrip[R kmsg.Response](c *client, req kmsg.Request) R {
	c.t.Helper()
	return c.receive(c.send(req), req).(R)
}

// mustBeWaiting requires that the broker becomes idle without sending anything or closing the connection.
func (c *client) mustBeWaiting() {
	c.t.Helper()
	_ = c.nc.SetReadDeadline(time.Now().Add(time.Nanosecond)) // the clock moves only when the bubble is idle
	_, err := c.in.Peek(1)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("the broker has responded or disconnected too early (error: %v)", err)
	}
}

// mustBeClosed waits until the broker closes the connection. It must not send any bytes before.
func (c *client) mustBeClosed() {
	c.t.Helper()
	c.setReadDeadline()
	if bubble.Inside(c.t) && !c.prompt {
		_ = c.nc.SetReadDeadline(time.Now().Add(time.Second)) // before authTimeout or drainTimeout closes it anyway
	}
	n, err := io.Copy(io.Discard, c.in)
	if n != 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("the connection is still open (%d bytes came, %v)", n, err)
	}
}

// batchOf builds a batch of records with these values.
func batchOf(values ...string) []byte {
	return buildBatch(func(*kafkaproto.Builder) {}, values...)
}

func buildBatch(change func(*kafkaproto.Builder), values ...string) []byte {
	b := kafkaproto.NewBuilder()
	change(b)
	for i, v := range values {
		b.Append(kafkaproto.Record{OffsetDelta: int32(i), Timestamp: 1_700_000_000_000, Value: []byte(v)})
	}
	batch, err := b.Batch()
	if err != nil {
		panic(err)
	}
	return batch
}

// produceRequest is a Produce of one partition by name (version 9 and acks=all; change it as needed).
func produceRequest(topic string, partition int32, records []byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 9, -1, 10_000
	t := kmsg.NewProduceRequestTopic()
	t.Topic = topic
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition, p.Records = partition, records
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// mustProduce sends values as one batch and returns their base offset.
func (c *client) mustProduce(topic string, partition int32, values ...string) int64 {
	c.t.Helper()
	resp := roundTrip[*kmsg.ProduceResponse](c, produceRequest(topic, partition, batchOf(values...)))
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		c.t.Fatalf("produce: %v", kafkaproto.ErrorForCode(p.ErrorCode))
	}
	return p.BaseOffset
}

// fetchRequest is a sessionless Fetch of one partition by name (version 12; change it as needed).
func fetchRequest(topic string, partition int32, offset int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxBytes, req.MinBytes, req.MaxWaitMillis = 12, 1<<20, 1, 0
	req.SessionEpoch = -1
	addFetch(req, topic, kafkaproto.TopicID{}, partition, offset)
	return req
}

func addFetch(req *kmsg.FetchRequest, topic string, id kafkaproto.TopicID, partition int32, offset int64) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 1<<20
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.TopicID = topic, id
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
}

// valuesIn lists the values of all records in batches.
func valuesIn(t testing.TB, batches []byte) []string {
	t.Helper()
	var values []string
	for len(batches) > 0 {
		b, rest, err := kafkaproto.NextBatch(batches)
		must(t, err)
		must(t, b.CheckCRC())
		must(t, kafkaproto.Records(b, func(r kafkaproto.Record) error {
			values = append(values, string(r.Value))
			return nil
		}))
		batches = rest
	}
	return values
}
