package partition

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// startVerifying starts a node whose verification requests the test completes.
func startVerifying(t *testing.T) (*testNode, *Partition, *fakeVerifier) {
	n := startNode(t, "always")
	v := newFakeVerifier()
	n.withVerifier(v)
	return n, n.one("t"), v
}

func TestFirstBatchOfATransactionIsParkedUntilItIsVerified(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		first := n.request(p, AppendRequest{
			Records: build(producer(1, 4, 0, true), "a"), Acks: -1, Timeout: 1 << 40, Client: true, Version: 12, TransactionalID: "tx", CurrentLeaderEpoch: -1,
		})
		second := n.send(p, -1, build(producer(1, 4, 1, true), "b"))
		third := n.send(p, -1, build(producer(1, 4, 2, true), "c"))
		q := <-v.calls
		if q.TransactionalID != "tx" || q.ProducerID != 1 || q.ProducerEpoch != 4 || !q.Add || q.Partition != p.id {
			t.Fatalf("verification request %+v", q.VerifyRequest)
		}
		if p.TxnState(1, 4) != TxnVerifying {
			t.Fatal("the transaction is being verified")
		}
		n.send(p, -1, batch("others pass")).waitOK()
		for _, r := range []*reply{first, second, third} {
			synctest.Wait()
			r.silent()
		}
		q.done(nil)
		for i, r := range []*reply{first, second, third} {
			if res := r.waitOK(); int(res.BaseOffset) != i+1 {
				t.Fatalf("offset %d for batch %d", res.BaseOffset, i)
			}
		}
		if p.TxnState(1, 4) != TxnOpen {
			t.Fatal("the transaction is open")
		}
		n.send(p, -1, build(producer(1, 4, 3, true), "d")).waitOK()
		if len(v.calls) != 0 {
			t.Fatal("an open transaction needs no question")
		}
		n.marker(p, 1, 4, true)
		if p.TxnState(1, 4) != TxnUnknown {
			t.Fatal("the transaction has ended")
		}
		next := n.send(p, -1, build(producer(1, 4, 4, true), "e"))
		(<-v.calls).done(nil)
		next.waitOK()
	})
}

func TestStaleProducerEpochIsRejectedWithoutVerification(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		n.marker(p, 1, 7, true)
		n.send(p, -1, build(producer(1, 6, 0, true), "late")).waitErr(kafkaproto.ErrProducerFenced)
		if len(v.calls) != 0 {
			t.Error("unexpected verification request")
		}
	})
}

func TestRejectedTransactionsAppendNothing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		a, b := n.send(p, -1, build(producer(1, 0, 0, true), "a")), n.send(p, -1, build(producer(1, 0, 1, true), "b"))
		(<-v.calls).done(kafkaproto.ErrInvalidTxnState)
		a.waitErr(kafkaproto.ErrInvalidTxnState)
		b.waitErr(kafkaproto.ErrInvalidTxnState)
		if a.released.Load() != 1 || p.Status().End != 0 {
			t.Fatal("something is left of it")
		}
		again := n.send(p, -1, build(producer(1, 0, 0, true), "a"))
		(<-v.calls).done(nil)
		again.waitOK()
	})
}

func TestParkedBatchesAreNotAppendedAfterTheirMarker(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		late := n.send(p, -1, build(producer(1, 0, 0, true), "late"))
		q := <-v.calls
		n.marker(p, 1, 0, false)
		late.waitErr(kafkaproto.ErrInvalidTxnState)
		q.done(nil)
		if got := dropMarkers(t, p, fetch(0)); len(got) != 0 {
			t.Fatalf("%q landed behind the marker", got)
		}
	})
}

func TestMarkerFencesParkedBatchesLikeLateBatches(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		waits := n.send(p, -1, build(producer(1, 0, 0, true), "waits"))
		q := <-v.calls
		n.endV2(p, 1, 1).waitOK()
		waits.waitErr(kafkaproto.ErrProducerFenced)
		n.send(p, -1, build(producer(1, 0, 0, true), "comes after")).waitErr(kafkaproto.ErrProducerFenced)
		q.done(nil)
		if got := dropMarkers(t, p, fetch(0)); len(got) != 0 {
			t.Fatalf("%q landed behind the marker", got)
		}
	})
}

func TestMarkersOfOlderEpochsLeaveNewerBatchesAlone(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		newer := n.send(p, -1, build(producer(1, 5, 0, true), "new"))
		q := <-v.calls
		n.marker(p, 1, 4, false)
		synctest.Wait()
		newer.silent()
		q.done(nil)
		newer.waitOK()
	})
}

func TestNewerProducerEpochReplacesOlderVerification(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		older := n.send(p, -1, build(producer(1, 0, 0, true), "old"))
		q := <-v.calls
		newer := n.send(p, -1, build(producer(1, 1, 0, true), "new"))
		older.waitErr(kafkaproto.ErrProducerFenced)
		q.done(nil) // comes too late
		n.send(p, -1, build(producer(1, 0, 1, true), "older yet")).waitErr(kafkaproto.ErrProducerFenced)
		(<-v.calls).done(nil)
		newer.waitOK()
		if got := values(t, p.Read(fetch(0))); !slices.Equal(got, []string{"new"}) {
			t.Fatalf("read %q", got)
		}
	})
}

func TestParkedBatchesAreBounded(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		var all []*reply
		for i := range maxParked {
			all = append(all, n.send(p, -1, build(producer(1, 0, int32(i), true), "x")))
		}
		n.send(p, -1, build(producer(1, 0, maxParked, true), "x")).waitErr(kafkaproto.ErrNotEnoughReplicas)
		(<-v.calls).done(nil)
		for _, r := range all {
			r.waitOK()
		}
	})
}

func TestParkedBatchesEndWithTheirTopic(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		r := n.send(p, -1, build(producer(1, 0, 0, true), "x"))
		q := <-v.calls
		n.happen(&controller.TopicDeleted{ID: p.id.Topic})
		r.waitErr(kafkaproto.ErrUnknownTopicOrPartition)
		q.done(nil)
	})
}

// endV2 appends a marker of transactions v2, whose epoch is that of the next transaction.
func (n *testNode) endV2(p *Partition, id int64, epoch int16) *reply {
	r := newReply(n.t)
	p.AppendMarker(MarkerRequest{
		Marker: Marker{ProducerID: kafkaproto.ProducerID(id), ProducerEpoch: kafkaproto.ProducerEpoch(epoch), Commit: true, Version: 2},
		Done:   func(res AppendResult) { r.results <- res }, Timeout: 1 << 40,
	})
	return r
}

func TestTheNextTransactionsFirstBatchMayComeBeforeTheMarker(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		first := n.send(p, -1, build(producer(1, 0, 0, true), "first"))
		(<-v.calls).done(nil)
		first.waitOK()
		next := n.send(p, -1, build(producer(1, 1, 0, true), "next"))
		q := <-v.calls
		n.endV2(p, 1, 1).waitOK()
		synctest.Wait()
		next.silent()
		q.done(nil)
		next.waitOK()
		if got := dropMarkers(t, p, fetch(0)); !slices.Equal(got, []string{"first", "next"}) {
			t.Fatalf("read %q", got)
		}
	})
}

func TestALateMarkerDoesNotEndTheNextTransaction(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		first := n.send(p, -1, build(producer(1, 0, 0, true), "first"))
		(<-v.calls).done(nil)
		first.waitOK()
		n.endV2(p, 1, 1).waitOK()
		n.endV2(p, 1, 1).waitOK() // a retry after a lost response; there is no open transaction to end
		next := n.send(p, -1, build(producer(1, 1, 0, true), "next"))
		(<-v.calls).done(nil)
		next.waitOK()
		n.endV2(p, 1, 1).waitErr(kafkaproto.ErrInvalidProducerEpoch)
		if p.TxnState(1, 1) != TxnOpen {
			t.Fatal("the late marker has ended the transaction")
		}
		n.endV2(p, 1, 2).waitOK()
	})
}

func TestNonTransactionalBatchIsRejectedInOpenTransaction(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		first := n.send(p, -1, build(producer(1, 0, 0, true), "inside"))
		(<-v.calls).done(nil)
		first.waitOK()
		n.send(p, -1, build(producer(1, 0, 1, false), "outside")).waitErr(kafkaproto.ErrInvalidTxnState)
		n.marker(p, 1, 0, true)
		n.send(p, -1, build(producer(1, 0, 1, false), "outside")).waitOK()
	})
}

func TestRetriableVerificationErrorPreservesBatchOrder(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		first := n.send(p, -1, build(producer(1, 0, 0, true), "first"))
		(<-v.calls).done(kafkaproto.ErrNotEnoughReplicas.With("the coordinator is loading"))
		first.waitErr(kafkaproto.ErrNotEnoughReplicas)
		second := n.send(p, -1, build(producer(1, 0, 1, true), "second"))
		(<-v.calls).done(nil)
		second.waitErr(kafkaproto.ErrOutOfOrderSequenceNumber)
		for i, value := range []string{"first", "second"} {
			r := n.send(p, -1, build(producer(1, 0, int32(i), true), value))
			if i == 0 {
				(<-v.calls).done(nil)
			}
			r.waitOK()
		}
	})
}

func TestANewProducerOfTransactionsV2BeginsWithSequenceZero(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		send := func(sequence int32) *reply {
			r := n.request(p, AppendRequest{Records: build(producer(1, 0, sequence, true), "x"), Acks: -1, Timeout: 1 << 40,
				Client: true, Version: 12, TransactionalID: "tx", CurrentLeaderEpoch: -1})
			(<-v.calls).done(nil)
			return r
		}
		send(3).waitErr(kafkaproto.ErrOutOfOrderSequenceNumber)
		send(0).waitOK()
		n.request(p, AppendRequest{Records: build(producer(2, 0, 3, false), "its first records were deleted"), Acks: -1, Timeout: 1 << 40,
			Client: true, Version: 12, CurrentLeaderEpoch: -1}).waitOK()
	})
}
