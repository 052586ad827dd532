package compat

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A bank: orders to move money between accounts come in a topic, eight members of a group carry them out, each in one
// transaction that holds the movements of both accounts and the order's offset, and auditors read the movements with
// read_committed. Nodes are killed meanwhile, and movers are paused and go on when another has their transactional id. Whatever
// happens, each order is carried out once and seen whole.

const (
	bankSeed       = 890
	bankAccounts   = 50
	bankBalance    = 1000 // of each account at the start
	bankPartitions = 6    // of the movements
	bankInputs     = 12   // partitions of the orders
	bankOrders     = "bank-orders"
	bankMovements  = "bank-movements"
	bankBacklog    = 300              // orders that wait for movers
	bankTimeout    = 10 * time.Second // of a transaction
	bankSession    = 3 * time.Second
	bankSettled    = 10 * time.Second // after the last kill nothing hangs
)

// bankMovers are the libraries of the eight movers.
var bankMovers = []string{
	"franz-go", "kafka-clients-4.4.0", "confluent-kafka", "franz-go", "kafka-clients-4.4.0", "confluent-kafka", "franz-go", "kafka-clients-4.4.0",
}

// order is one that was sent: it moves an amount between two accounts.
type order struct{ from, to, amount int }

// bank is one run.
type bank struct {
	t         *testing.T
	sys       system
	nodes     []*broker
	admin     *kadm.Client
	commands  commands
	rand      *rand.Rand
	killEvery time.Duration
	movers    []*mover // by transactional id; the last that began
	all       []*mover
	auditors  []*auditor
	killed    time.Time // when a node was killed last
	kills     int
	fenced    int // movers that were stopped by their successor

	mu     sync.Mutex
	orders []order
}

// TestBank kills a node every ten seconds for five minutes or for a DURATION, first with transactions of version 2 and then with those of
// version 1. It takes too long for every run of the tests: `make compat-full` runs it.
func TestBank(t *testing.T) {
	if !full && os.Getenv("DURATION") == "" {
		t.Skip("COMPAT_FULL=1 or a DURATION runs it")
	}
	for _, version := range []int{2, 1} {
		t.Run(fmt.Sprintf("transaction.version=%d", version), func(t *testing.T) {
			b := startBank(t, 10*time.Second)
			b.setVersion(version)
			b.run(int(runTime(t, 5*time.Minute) / b.killEvery))
		})
	}
}

// run is everything but the start.
func (b *bank) run(kills int) {
	b.t.Helper()
	defer b.explain()
	for _, m := range b.movers {
		m.d.waitReady()
	}
	for _, m := range b.movers { // all at once, for each one that joins later is a rebalance
		b.begin(m)
	}
	stop := b.takeOrders()
	for _, m := range b.movers {
		eventually(b.t, m.name+" carries out its first order", func() bool { return m.count(b.t, "committed") > 0 })
	}
	b.disturb(kills)
	stop()
	b.settle()
	b.judge()
}

func startBank(t *testing.T, killEvery time.Duration) *bank {
	t.Helper()
	b := &bank{t: t, rand: rand.New(rand.NewPCG(runSeed(t, bankSeed), 1)), killEvery: killEvery}
	if againstKafka {
		node := startBroker(t, slices.Concat(scenarioFlags, []string{"--set", "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000"})...)
		b.sys, b.nodes = node, []*broker{node}
	} else {
		c := startThree(t, scenarioFlags...)
		b.sys, b.nodes = c, c.nodes
	}
	b.commands = newCommands(t, b.sys)
	b.admin = kadm.NewClient(openClient(t, b.sys))
	createTopic(t, b.sys, bankOrders, bankInputs)
	createTopic(t, b.sys, bankMovements, bankPartitions)
	for slot := range bankMovers {
		b.movers = append(b.movers, b.launchMover(slot))
	}
	b.auditors = []*auditor{startAuditor(t, b.sys, "franz-go"), startAuditor(t, b.sys, "kafka-clients-4.4.0"), startAuditor(t, b.sys, "confluent-kafka")}
	return b
}

// setVersion lowers the feature that says which transactions clients use, if it is higher. They find out when they connect anew.
func (b *bank) setVersion(version int) {
	b.t.Helper()
	if version == 2 {
		return
	}
	if out, err := b.commands.run(fmt.Sprintf("feature downgrade transaction.version=%d", version)); err != nil {
		b.t.Fatalf("%v\n%s", err, out)
	}
}

// takeOrders sends orders, never more than bankBacklog ahead of what the first auditor has seen, until it is stopped.
func (b *bank) takeOrders() (stop func()) {
	client := openClient(b.t, b.sys, append([]kgo.Opt{kgo.DefaultProduceTopic(bankOrders), kgo.RecordPartitioner(kgo.ManualPartitioner())}, backSoon...)...)
	ctx, cancel := context.WithCancel(b.t.Context())
	choose := rand.New(rand.NewPCG(bankSeed, 2))
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			if b.sent()-b.auditors[0].done() >= bankBacklog {
				time.Sleep(10 * time.Millisecond)
				continue
			}
			b.send(client, choose, 20)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (b *bank) sent() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.orders)
}

func (b *bank) send(client *kgo.Client, choose *rand.Rand, n int) {
	b.mu.Lock()
	var records []*kgo.Record
	for range n {
		o := order{choose.IntN(bankAccounts), choose.IntN(bankAccounts - 1), 1 + choose.IntN(100)}
		if o.to >= o.from {
			o.to++
		}
		value := fmt.Appendf(nil, "%d %d %d %d", len(b.orders), o.from, o.to, o.amount)
		records = append(records, &kgo.Record{Partition: int32(len(b.orders) % bankInputs), Value: value})
		b.orders = append(b.orders, o)
	}
	b.mu.Unlock()
	if err := client.ProduceSync(b.t.Context(), records...).FirstErr(); err != nil {
		b.t.Errorf("sending orders: %v", err)
	}
}

// mover is a process that carries out orders.
type mover struct {
	name string // with which it signs its movements
	slot int
	d    *driver
	path string
}

// explain tells of a run that has failed who waits for whom.
func (b *bank) explain() {
	if !b.t.Failed() {
		return
	}
	for _, command := range []string{"group describe movers", "txn list", "txn find-hanging --max-transaction-timeout 0s"} {
		out, err := b.commands.run(command)
		b.t.Logf("%s: %v\n%s", command, err, out)
	}
	for _, m := range b.all {
		b.t.Logf("%s says at last:\n%s", m.name, tail(m.path, 5))
	}
}

// launchMover starts the process that is to have the transactional id of a slot.
func (b *bank) launchMover(slot int) *mover {
	b.t.Helper()
	m := &mover{name: fmt.Sprintf("mover-%d.%d", slot, len(b.all)), slot: slot, d: launchDriver(b.t, b.t, b.sys, clientNamed(b.t, bankMovers[slot]))}
	m.path = filepath.Join(b.t.TempDir(), m.name)
	b.all = append(b.all, m)
	return m
}

// begin has a mover take its transactional id, and so fence whoever had it.
func (b *bank) begin(m *mover) {
	b.t.Helper()
	b.movers[m.slot] = m
	m.d.must("move", fields{
		"name": m.name, "transactional_id": fmt.Sprintf("mover-%d", m.slot), "group": "movers", "input": bankOrders, "topic": bankMovements,
		"partitions": bankPartitions, "timeout_ms": bankTimeout.Milliseconds(), "session_timeout_ms": bankSession.Milliseconds(), "path": m.path,
	}, nil)
}

// said are the lines that the mover has written down, cut into words.
func (m *mover) said(t testing.TB) [][]string {
	t.Helper()
	text, err := os.ReadFile(m.path)
	if err != nil {
		t.Fatal(err)
	}
	var lines [][]string
	for line := range strings.Lines(string(text)) {
		if strings.HasSuffix(line, "\n") {
			lines = append(lines, strings.Fields(line))
		}
	}
	return lines
}

// count is how many lines begin with a word.
func (m *mover) count(t testing.TB, word string) int {
	t.Helper()
	n := 0
	for _, line := range m.said(t) {
		if line[0] == word {
			n++
		}
	}
	return n
}

// disturb has each node killed in turn, and each time a mover paused until another one has taken its place.
func (b *bank) disturb(kills int) {
	b.t.Helper()
	for until := b.kills + kills; b.kills < until && !b.t.Failed(); {
		next := b.launchMover(b.rand.IntN(len(b.movers)))
		next.d.waitReady()
		time.Sleep(time.Until(b.killed.Add(b.killEvery)))
		node := b.nodes[b.kills%len(b.nodes)]
		b.killed = time.Now()
		b.kills++
		if len(b.nodes) > 1 {
			node.kill9()
		}
		// A node that comes back late shows that everybody goes on without it.
		early := b.rand.IntN(2) == 0
		if len(b.nodes) > 1 && early {
			node.start()
		}
		b.succeed(next)
		if len(b.nodes) > 1 && !early {
			node.start()
		}
		b.replace()
	}
}

// succeed pauses a mover wherever it is, has the next one take its transactional id, and lets it go on.
func (b *bank) succeed(next *mover) {
	b.t.Helper()
	old := b.movers[next.slot]
	if err := syscall.Kill(old.d.cmd.Process.Pid, syscall.SIGSTOP); err != nil {
		b.t.Fatal(err)
	}
	b.begin(next)
	eventually(b.t, next.name+" has taken the place of "+old.name, func() bool { return next.count(b.t, "committed") > 0 })
	if err := syscall.Kill(old.d.cmd.Process.Pid, syscall.SIGCONT); err != nil {
		b.t.Fatal(err)
	}
	eventually(b.t, old.name+" is fenced", func() bool { return old.count(b.t, "fenced") > 0 })
	old.d.kill() // it may wait long for its group before it ends by itself
	b.fenced++
}

// replace starts movers anew whose transactions took longer than they may: the coordinator aborts these, and fences who has begun
// them.
func (b *bank) replace() {
	b.t.Helper()
	for slot, m := range b.movers {
		if m.count(b.t, "fenced") > 0 {
			b.t.Logf("%s was fenced without a successor", m.name)
			m.d.quit()
			next := b.launchMover(slot)
			next.d.waitReady()
			b.begin(next)
		}
	}
}

// settle waits until every order is carried out and seen, and looks for transactions that nobody will end.
func (b *bank) settle() {
	b.t.Helper()
	time.Sleep(time.Until(b.killed.Add(bankSettled))) // by then no transaction may hang
	if hanging := b.commands.rows(b.t, "txn find-hanging --max-transaction-timeout 0s"); len(hanging) > 0 {
		b.t.Errorf("%v after the last kill no coordinator knows %v", time.Since(b.killed).Round(time.Second), hanging)
	}
	for deadline := time.Now().Add(waitTimeout); !b.allSeen() && time.Now().Before(deadline); {
		b.replace()
		time.Sleep(100 * time.Millisecond)
	}
	for _, m := range b.movers {
		m.d.must("move_stop", nil, nil)
	}
	eventuallyWithin(b.t, bankSettled, "nothing is open", func() bool {
		stable, err1 := b.admin.ListCommittedOffsets(b.t.Context(), bankMovements)
		ends, err2 := b.admin.ListEndOffsets(b.t.Context(), bankMovements)
		if err1 != nil || err2 != nil || stable.Error() != nil || ends.Error() != nil {
			return false
		}
		same := len(ends[bankMovements]) == bankPartitions
		ends.Each(func(end kadm.ListedOffset) {
			at, _ := stable.Lookup(end.Topic, end.Partition)
			same = same && at.Offset == end.Offset
		})
		return same
	})
}

func (b *bank) allSeen() bool {
	return !slices.ContainsFunc(b.auditors, func(a *auditor) bool { return a.done() < b.sent() })
}

// judge holds what the auditors saw against the orders, and against what the movers were told of their transactions.
func (b *bank) judge() {
	b.t.Helper()
	var found findings
	counts := map[string]int{}
	for _, a := range b.auditors {
		a.stop()
		a.check(b.orders, &found)
		for _, m := range b.all {
			for _, line := range m.said(b.t) {
				counts[line[0]]++
				a.checkTold(m.name, line, &found)
			}
		}
	}
	for word := range counts {
		counts[word] /= len(b.auditors)
	}
	b.checkInputs(&found)
	b.t.Logf("%d orders; %d kills; transactions by how they ended %v; %d movers fenced by successors; %s", len(b.orders), b.kills, counts, b.fenced, b.auditors[0])
	if found.count > 0 {
		b.t.Errorf("%v", &found)
	}
}

// checkInputs: what the group has committed is exactly what there was.
func (b *bank) checkInputs(found *findings) {
	fetched, err := b.admin.FetchOffsets(b.t.Context(), "movers")
	if err != nil {
		b.t.Fatal(err)
	}
	for p, end := range endOffsets(b.t, b.sys, bankOrders, bankInputs) {
		if o, _ := fetched.Lookup(bankOrders, int32(p)); o.At != end {
			found.add("%s-%d ends at %d, and the movers have committed %d", bankOrders, p, end, o.At)
		}
	}
}
