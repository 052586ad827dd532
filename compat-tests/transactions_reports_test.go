package compat

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// What users reported of transactions in other brokers, and what must not happen here: the rows T1 to T9 of requirements.md.

const (
	unknownServerError        = -1
	invalidTransactionTimeout = 50
	producerFenced            = 90
)

// startTransactions starts a broker whose coordinators are ready, and gives a client that speaks with raw requests. What it asked and was
// answered is printed if the test fails.
func startTransactions(t *testing.T, flags ...string) (*broker, *transcript) {
	t.Helper()
	b := startBroker(t, append(flags, "--set", "transaction.state.log.num.partitions=5", "--set", "offsets.topic.num.partitions=5")...)
	settleGroups(t, b)
	settleTransactions(t, b)
	g := newTranscript(t, b, map[[16]byte]string{{}: "none"}, "x")
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("what was asked and answered:\n%s", g.out.String())
		}
	})
	return b, g
}

// mustSay fails the test if the last answer does not contain a text.
func (g *transcript) mustSay(want string) {
	g.t.Helper()
	if !strings.Contains(g.lastLine(), want) {
		g.t.Errorf("answered\n%s\nwithout %s", g.lastLine(), want)
	}
}

// committedValues are what a consumer that reads only committed records gets from a partition.
func (g *transcript) committedValues(row string) []string {
	g.t.Helper()
	p := g.ask("a", 12, readOf(g, 12, true, row, 0)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	aborted := map[int64]bool{}
	var values []string
	for _, batch := range readBatches(g.t, p.RecordBatches) {
		for _, txn := range p.AbortedTransactions {
			if txn.FirstOffset == batch.FirstOffset {
				aborted[txn.ProducerID] = true
			}
		}
		switch {
		case batch.Attributes&controlBatch != 0:
			delete(aborted, batch.ProducerID)
		case !aborted[batch.ProducerID]:
			for _, r := range recordsOf(g.t, batch) {
				values = append(values, string(r.Value))
			}
		}
	}
	return values
}

func (g *transcript) mustRead(row string, want ...string) {
	g.t.Helper()
	if got := g.committedValues(row); !slices.Equal(got, want) {
		g.t.Errorf("%s: committed are %q, want %q", row, got, want)
	}
}

// TestLateEndTxnDoesNotEndNextTransaction: an EndTxn that was sent twice, or comes late, belongs to the epoch that it has ended (T1).
func TestLateEndTxnDoesNotEndNextTransaction(t *testing.T) {
	parallel(t)
	_, g := startTransactions(t)
	row := g.topic("t", 1) + ":0"
	p := g.initialize("late")
	g.try(12, produceOf(g, 12, p, row, 0, "first"))
	first := p
	g.finish(&p, true)
	if p.id != first.id || p.epoch != first.epoch+1 {
		t.Errorf("%+v goes on as %+v", first, p)
	}
	g.try(12, produceOf(g, 12, p, row, 0, "second"))
	for _, commit := range []bool{true, false} {
		g.try(5, endOf(first, commit))
		g.mustSay(fmt.Sprintf("ErrorCode:%d", producerFenced))
	}
	g.describe(p.txn)
	g.mustSay(`State:"Ongoing"`)
	g.mustRead(row, "first")
	g.finish(&p, true)
	g.mustRead(row, "first", "second")
}

// TestConcurrentEndTxn: two clients with the same producer ID end a transaction, with matching and with conflicting outcomes.
func TestConcurrentEndTxn(t *testing.T) {
	parallel(t)
	_, g := startTransactions(t)
	row := g.topic("t", 1) + ":0"
	var want []string
	for round := range 20 {
		p, other := g.initialize("twice"), round%2 == 0
		value := fmt.Sprint(round)
		g.try(12, produceOf(g, 12, p, row, 0, value))
		g.begin("a", 5, endOf(p, true))
		g.begin("b", 5, endOf(p, other))
		a, b := g.end("a").(*kmsg.EndTxnResponse), g.end("b").(*kmsg.EndTxnResponse)
		g.describe(p.txn)
		committed := strings.Contains(g.lastLine(), `State:"CompleteCommit"`)
		if committed {
			want = append(want, value)
		}
		if a.ErrorCode != 0 && b.ErrorCode != 0 || !other && a.ErrorCode == 0 && b.ErrorCode == 0 || a.ErrorCode == 0 && !committed || other && !committed {
			t.Errorf("round %d: codes %d and %d, committed %v", round, a.ErrorCode, b.ErrorCode, committed)
		}
	}
	g.mustRead(row, want...)
}

// TestEmptyTransactionCommits, whether its partitions were only added, or offsets were to be committed and were not (T2).
func TestEmptyTransactionCommits(t *testing.T) {
	parallel(t)
	_, g := startTransactions(t)
	row := g.topic("t", 2) + ":01"
	for _, version := range []int16{4, 5} {
		for _, commit := range []bool{true, false} {
			p := g.initialize("empty")
			g.try(3, addOf(3, p, row))
			g.try(4, addOffsetsOf(p, "g"))
			g.try(version, endOf(p, commit))
			g.mustSay("ErrorCode:0")
			g.describe(p.txn)
			g.mustSay(map[bool]string{true: `State:"CompleteCommit"`, false: `State:"CompleteAbort"`}[commit])
		}
	}
}

// TestPendingMarkersCauseRetriableErrors: while markers are pending, every request gets CONCURRENT_TRANSACTIONS, and never succeeds without
// effect (T3).
func TestPendingMarkersCauseRetriableErrors(t *testing.T) {
	parallel(t)
	_, g := startTransactions(t)
	blocked, free := g.topic("blocked", 1)+":0", g.topic("free", 1)+":0"
	p := g.initialize("completing")
	g.ask("a", 1, markerOf(p, false, 9, blocked)) // the partition takes no marker of an older coordinator afterwards
	g.try(3, addOf(3, p, free, blocked))
	g.ask("a", 5, endOf(p, true))
	p.epoch++
	for _, ask := range []struct {
		version int16
		req     kmsg.Request
	}{
		{3, addOf(3, p, free)}, {4, addOffsetsOf(p, "g")}, {5, offsetsOf(g, 5, p, "g", free)}, {12, produceOf(g, 12, p, free, 0, "early")},
		{5, initOf(p.txn)}, {5, initAs(p)}, {5, endOf(txnProducer{p.txn, p.id, p.epoch - 1}, true)},
	} {
		g.ask("a", ask.version, ask.req)
		g.mustSay(fmt.Sprintf("ErrorCode:%d", concurrentTransactions))
	}
	g.mustRead(free)
}

// TestTransactionTimeoutAboveMaxIsRejected uses the default maximum of 15 minutes (T4).
func TestTransactionTimeoutAboveMaxIsRejected(t *testing.T) {
	parallel(t)
	_, g := startTransactions(t)
	for timeout, code := range map[int32]int16{900_000: 0, 900_001: invalidTransactionTimeout, 0: invalidTransactionTimeout} {
		req := initOf("long")
		req.TransactionTimeoutMillis = timeout
		if got := g.try(4, req).(*kmsg.InitProducerIDResponse).ErrorCode; got != code {
			t.Errorf("%d ms: code %d, want %d", timeout, got, code)
		}
	}
}

// TestAbortsWorkInEveryAdvertisedVersion of EndTxn (T5).
func TestAbortsWorkInEveryAdvertisedVersion(t *testing.T) {
	parallel(t)
	_, g := startTransactions(t)
	row := g.topic("t", 1) + ":0"
	for _, key := range g.ask("a", 4, apiVersions(4)).(*kmsg.ApiVersionsResponse).ApiKeys {
		if key.ApiKey != int16(kmsg.EndTxn) {
			continue
		}
		for v := key.MinVersion; v <= key.MaxVersion; v++ {
			p := g.initialize("aborts")
			g.try(3, addOf(3, p, row))
			g.try(11, produceOf(g, 11, p, row, 0, "aborted"))
			g.try(v, endOf(p, false))
			g.mustSay("ErrorCode:0")
			g.describe(p.txn)
			g.mustSay(`State:"CompleteAbort"`)
		}
		g.mustRead(row)
		return
	}
	t.Error("EndTxn is not advertised")
}

// TestNoUnknownServerErrorOnCoordinatorRestart: some clients treat a commit that returns this error as successful (T6).
func TestNoUnknownServerErrorOnCoordinatorRestart(t *testing.T) {
	parallel(t)
	b, g := startTransactions(t)
	row := g.topic("t", 1) + ":0"
	var want []string
	for round := range 3 {
		value := fmt.Sprint(round)
		p := g.initialize("restarts")
		g.try(12, produceOf(g, 12, p, row, 0, value))
		want = append(want, value)
		b.kill9()
		b.exec()
		g.wires = map[string]*wire{}
		eventually(t, "a connection", func() bool {
			w, err := dialWire(b.addr)
			if err == nil {
				w.close()
			}
			return err == nil
		})
		committed := false
		for deadline := time.Now().Add(readyWithin); !committed && time.Now().Before(deadline); {
			committed = g.ask("a", 5, endOf(p, true)).(*kmsg.EndTxnResponse).ErrorCode == 0
			for _, ask := range []struct {
				version int16
				req     kmsg.Request
			}{{0, describeTxns(p.txn)}, {5, initOf("other")}, {4, verifyOf(p, row)}, {5, offsetsOf(g, 5, p, "g", row)}, {12, produceOf(g, 12, p, row, 5, "gap")}} {
				g.ask("a", ask.version, ask.req)
				if strings.Contains(g.lastLine(), fmt.Sprintf("ErrorCode:%d", unknownServerError)) {
					t.Errorf("%s: %s", kmsg.NameForKey(ask.req.Key()), g.lastLine())
				}
			}
		}
		if !committed {
			t.Fatal("no commit after a restart")
		}
		g.describe(p.txn)
	}
	g.mustRead(row, want...)
}

// TestEndTxnFromAnotherClient ends a transaction as Flink does after a failure: with a producer ID and epoch from a checkpoint, and without
// InitProducerId (T7). The transcript testdata/txnwire/last-epoch.txt covers epoch exhaustion.
func TestEndTxnFromAnotherClient(t *testing.T) {
	parallel(t)
	b, g := startTransactions(t)
	row := g.topic("t", 1) + ":0"
	for _, version := range []int16{4, 5} {
		p := g.initialize(fmt.Sprintf("flink-%d", version))
		g.try(3, addOf(3, p, row))
		g.try(11, produceOf(g, 11, p, row, 0, fmt.Sprint(version)))
		b.kill9()
		b.start()
		g.wires = map[string]*wire{}
		settleTransactions(t, b)
		g.try(version, endOf(p, true))
		g.mustSay("ErrorCode:0")
		g.try(version, endOf(p, true)) // the checkpoint is restored once more
		g.mustSay("ErrorCode:0")
		g.describe(p.txn)
	}
	g.mustRead(row, "4", "5")
}

// TestFencedProducerErrorCodes: partitions return INVALID_PRODUCER_EPOCH, and coordinators PRODUCER_FENCED if the request version supports
// it (T8).
func TestFencedProducerErrorCodes(t *testing.T) {
	parallel(t)
	_, g := startTransactions(t)
	row := g.topic("t", 1) + ":0"
	old := g.initialize("fenced")
	g.try(12, produceOf(g, 12, old, row, 0, "a"))
	p := g.initialize("fenced")
	g.try(12, produceOf(g, 12, p, row, 0, "b"))
	for _, test := range []struct {
		code     int
		versions []int16
		req      func(version int16) kmsg.Request
	}{
		{invalidProducerEpoch, []int16{3, 11, 12, 13}, func(v int16) kmsg.Request { return produceOf(g, v, old, row, 1, "late") }},
		{invalidProducerEpoch, []int16{0, 1}, func(v int16) kmsg.Request { return addOf(v, old, row) }},
		{producerFenced, []int16{2, 3}, func(v int16) kmsg.Request { return addOf(v, old, row) }},
		{invalidProducerEpoch, []int16{0, 1}, func(int16) kmsg.Request { return addOffsetsOf(old, "g") }},
		{producerFenced, []int16{2, 4}, func(int16) kmsg.Request { return addOffsetsOf(old, "g") }},
		{invalidProducerEpoch, []int16{0, 1}, func(int16) kmsg.Request { return endOf(old, true) }},
		{producerFenced, []int16{2, 4, 5}, func(int16) kmsg.Request { return endOf(old, true) }},
	} {
		for _, v := range test.versions {
			g.try(v, test.req(v))
			g.mustSay(fmt.Sprintf("ErrorCode:%d", test.code))
		}
	}
	g.finish(&p, true)
	g.mustRead(row, "b")
	for v, code := range map[int16]int{3: invalidProducerEpoch, 4: producerFenced, 5: producerFenced} {
		g.try(v, initAs(old)) // which would abort an open transaction of the new producer
		g.mustSay(fmt.Sprintf("ErrorCode:%d", code))
	}
}

// TestProducersAndOpenTransactionsAreListed: idle producers and idempotent ones too, and which transaction holds a partition up (T9).
func TestProducersAndOpenTransactionsAreListed(t *testing.T) {
	parallel(t)
	b, g := startTransactions(t)
	topic := g.topic("t", 1)
	row := topic + ":0"
	id, epoch := initProducer(t, openWire(t, b.addr))
	if p := producePartition(t, openWire(t, b.addr), topic, sequenced(id, epoch, 0, "idempotent")); p.ErrorCode != 0 {
		t.Fatalf("%+v", p)
	}
	idle, open := g.initialize("idle"), g.initialize("open")
	g.try(12, produceOf(g, 12, idle, row, 0, "a"))
	g.finish(&idle, true)
	g.try(12, produceOf(g, 12, open, row, 0, "b"))
	admin := kadm.NewClient(openClient(t, b))
	described, err := admin.DescribeProducers(t.Context(), kadm.TopicsSet{topic: {0: {}}})
	if err != nil {
		t.Fatal(err)
	}
	starts := map[int64]int64{}
	described.EachProducer(func(p kadm.DescribedProducer) { starts[p.ProducerID] = p.CurrentTxnStartOffset })
	if want := map[int64]int64{id: -1, idle.id: -1, open.id: 3}; !maps.Equal(starts, want) {
		t.Errorf("transactions begin at %v, want %v", starts, want)
	}
	listed, err := admin.ListTransactions(t.Context(), nil, []string{"Ongoing"})
	if err != nil {
		t.Fatal(err)
	}
	if got := listed.TransactionalIDs(); !slices.Equal(got, []string{"open"}) {
		t.Errorf("open are %v", got)
	}
	txns, err := admin.DescribeTransactions(t.Context(), "open")
	if err != nil {
		t.Fatal(err)
	}
	if d := txns["open"]; d.ProducerID != open.id || !d.Topics.Lookup(topic, 0) || time.Since(time.UnixMilli(d.StartTimestamp)) > time.Minute {
		t.Errorf("described as %+v", d)
	}
}
