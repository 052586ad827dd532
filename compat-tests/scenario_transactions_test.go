package compat

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// txnTimeout is the transaction timeout of the scenario's producers. No wait may succeed because a transaction has expired.
const txnTimeout = 3 * waitTimeout

// transactions takes a client through the life of transactions, as a reader and, where it can, as a producer.
func (s *scenario) transactions() {
	s.step("read committed", s.readCommitted, "open_reader", "open_reader:committed")
	s.step("transactional producer", func(t *testing.T) {
		topic := s.topic("transactions")
		createTopic(t, s.sys, topic, 2)
		p := s.openTxn(topic)
		s.txnCommit(t, p, topic)
		s.txnAbort(t, p, topic)
		s.txnFenced(t, p, topic)
		s.ownReads(t, topic, "committed 0", "committed 1", "after 0", "after 1")
	}, "txn_open")
	s.probe("txn_open", fields{"transactional_id": "probe", "timeout_ms": txnTimeout.Milliseconds()})
}

// readCommitted has the test's own client write what the client reads.
func (s *scenario) readCommitted(t *testing.T) {
	topic := s.topic("committed")
	createTopic(t, s.sys, topic, 2)
	own := openClient(t, s.sys, kgo.TransactionalID(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer own.Close()
	for _, name := range []string{"first", "aborted", "aborted again", "last"} {
		if err := own.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for p := range int32(2) {
			r := &kgo.Record{Topic: topic, Partition: p, Value: fmt.Appendf(nil, "%s %d", name, p)}
			if err := own.ProduceSync(t.Context(), r).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		if err := own.EndTransaction(t.Context(), kgo.TransactionEndTry(!strings.HasPrefix(name, "aborted"))); err != nil {
			t.Fatal(err)
		}
	}
	s.reads(t, topic, "read_committed", "first", "last")
	s.reads(t, topic, "read_uncommitted", "first", "aborted", "aborted again", "last")
}

// reads holds what the client's reader of a level is given of each of two partitions, and that nothing follows, against the names of the
// transactions that it has to see.
func (s *scenario) reads(t *testing.T, topic, isolation string, want ...string) {
	t.Helper()
	for p := range 2 {
		var opened struct{ Reader int }
		s.d.must("open_reader", fields{"topic": topic, "partition": p, "from": "start", "isolation": isolation}, &opened)
		got := append(s.read(opened.Reader, len(want), readTimeout), s.read(opened.Reader, 1, 300*time.Millisecond)...)
		var names []string
		for _, r := range got {
			names = append(names, strings.TrimSuffix(string(r.Value), fmt.Sprintf(" %d", p)))
		}
		if !slices.Equal(names, want) {
			t.Errorf("partition %d: %s is given %q, want %q", p, isolation, names, want)
		}
		s.closeReader(opened.Reader)
	}
}

// ownReads holds what the test's own client is given with read_committed against the values that have to be there.
func (s *scenario) ownReads(t *testing.T, topic string, want ...string) {
	t.Helper()
	own := openClient(t, s.sys, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	defer own.Close()
	var got []string
	poll := func(within time.Duration, enough int) {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		for len(got) < enough && ctx.Err() == nil {
			own.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		}
	}
	poll(readTimeout, len(want))
	poll(300*time.Millisecond, len(want)+1) // nothing may follow
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the values are %q, want %q", got, want)
	}
}

// stableAt waits until the last stable offsets are where the given number of records and markers ends.
func (s *scenario) stableAt(t *testing.T, topic string, want int64) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s is stable up to %d", topic, want), func() bool {
		listed, err := s.admin.ListCommittedOffsets(t.Context(), topic)
		if err != nil || listed.Error() != nil {
			return false
		}
		first, _ := listed.Lookup(topic, 0)
		second, _ := listed.Lookup(topic, 1)
		return first.Offset == want && second.Offset == want
	})
}

func (s *scenario) openTxn(id string) (producer int) {
	s.d.t.Helper()
	var opened struct{ Producer int }
	s.d.must("txn_open", fields{"transactional_id": id, "timeout_ms": txnTimeout.Milliseconds()}, &opened)
	return opened.Producer
}

// write begins a transaction and writes a record to each of the two partitions.
func (s *scenario) write(t *testing.T, producer int, topic, name string) {
	t.Helper()
	s.d.must("txn_begin", fields{"producer": producer}, nil)
	var records []sentRecord
	for p := range int32(2) {
		records = append(records, sentRecord{Partition: &p, Key: []byte("key"), Value: fmt.Appendf(nil, "%s %d", name, p)})
	}
	var got struct{ Offsets [][2]int64 }
	s.d.must("txn_produce", fields{"producer": producer, "topic": topic, "records": records}, &got)
	if got.Offsets == nil {
		return
	}
	for p, at := range got.Offsets {
		if end := s.end(t, topic, p); at[0] != int64(p) || at[1] != end-1 {
			t.Errorf("%s %d is acknowledged at %d, and the partition ends at %d", name, p, at, end)
		}
	}
}

// addOffset commits an offset of the topic's own group within the transaction.
func (s *scenario) addOffset(producer int, topic string, offset int64) {
	s.d.t.Helper()
	if !s.client.lacks("txn_offsets") {
		s.d.must("txn_offsets", fields{"producer": producer, "group": topic, "group_offsets": [][3]any{{topic, 0, offset}}}, nil)
	}
}

// wantOffset holds the committed offset against what it has to be; 0 is none.
func (s *scenario) wantOffset(t *testing.T, topic string, want int64) {
	t.Helper()
	if s.client.lacks("txn_offsets") {
		return
	}
	var at int64
	eventually(t, "the offsets of "+topic+" are stable", func() bool {
		fetched, err := s.admin.FetchOffsets(t.Context(), topic)
		if err != nil || fetched.Error() != nil {
			return false
		}
		o, _ := fetched.Lookup(topic, 0)
		at = max(o.At, 0)
		return at == want
	})
}

// txnCommit: nothing is stable of an open transaction, and all of it soon after the commit.
func (s *scenario) txnCommit(t *testing.T, p int, topic string) {
	t.Helper()
	s.write(t, p, topic, "committed")
	s.addOffset(p, topic, 1)
	s.stableAt(t, topic, 0)
	s.d.must("txn_commit", fields{"producer": p}, nil)
	s.wantOffset(t, topic, 1)
	s.stableAt(t, topic, 2)
}

// txnAbort: the offsets of an aborted transaction don't count.
func (s *scenario) txnAbort(t *testing.T, p int, topic string) {
	t.Helper()
	s.write(t, p, topic, "aborted")
	s.addOffset(p, topic, 2)
	s.d.must("txn_abort", fields{"producer": p}, nil)
	s.stableAt(t, topic, 4)
	s.wantOffset(t, topic, 1)
}

// txnFenced: a successor aborts what its predecessor has begun, which can't go on.
func (s *scenario) txnFenced(t *testing.T, first int, topic string) {
	t.Helper()
	s.write(t, first, topic, "fenced")
	var second struct{ Producer int }
	eventually(t, "a successor begins", func() bool { // Sarama 1.45 gives up while the open transaction is aborted
		return s.d.ask("txn_open", fields{"transactional_id": topic, "timeout_ms": txnTimeout.Milliseconds()}, &second) == nil
	})
	if err := s.d.ask("txn_commit", fields{"producer": first}, nil); err == nil {
		t.Error("a producer commits after its successor has begun")
	}
	s.write(t, second.Producer, topic, "after")
	s.d.must("txn_commit", fields{"producer": second.Producer}, nil)
	s.stableAt(t, topic, 8)
	s.d.must("txn_close", fields{"producer": first}, nil)
	s.d.must("txn_close", fields{"producer": second.Producer}, nil)
}
