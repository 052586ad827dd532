package compat

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fencedProducer has another one with its transactional id, and tries all that it could before.
func fencedProducer(g *transcript) {
	topic, group := g.topic("t", 2), g.group("g")
	old := g.initialize(g.group("t"))
	g.try(12, produceOf(g, 12, old, topic+":0", 0, "of the old one"))
	g.try(5, offsetsOf(g, 5, old, group, topic+":0"))
	g.note("the second one aborts what the first one has begun")
	p := g.initialize(old.txn)
	g.describe(old.txn)
	g.ask("a", 0, producersOf(topic+":01"))
	g.triesEverything(old, topic, group)
	g.note("while the new one has a transaction")
	g.try(12, produceOf(g, 12, p, topic+":0", 0, "of the new one"))
	g.triesEverything(old, topic, group)
	g.finish(&p, true)
	g.note("the old one asks for a new epoch: it gets none, but the transaction of the new one is aborted")
	for v := int16(3); v <= 5; v++ {
		g.try(v, initAs(old))
		g.try(12, produceOf(g, 12, p, topic+":0", 0, "aborted by the old one"))
		g.try(v, initAs(old))
		g.try(5, endOf(p, true))
		p = g.initialize(p.txn)
	}
	g.note("an id of another transactional id")
	g.triesEverything(txnProducer{p.txn, g.initialize(g.group("other")).id, p.epoch}, topic, group)
	g.describe(p.txn)
	g.ask("a", 18, readOf(g, 18, true, topic+":0", 0))
	g.ask("a", 9, stableOf(g, 9, group, topic+":0"))
}

// triesEverything in every version that can't end well.
func (g *transcript) triesEverything(p txnProducer, topic, group string) {
	for v := int16(0); v <= 5; v++ {
		g.try(v, addOf(v, p, topic+":1"))
		g.try(min(v, 4), addOffsetsOf(p, group))
		g.try(v, endOf(p, true))
		g.try(v, endOf(p, false))
	}
	g.try(4, verifyOf(p, topic+":0"))
	for v := int16(0); v <= 6; v++ {
		g.try(v, offsetsOf(g, v, p, group, topic+":0"))
	}
	for v := int16(3); v <= 13; v++ {
		g.try(v, produceOf(g, v, p, topic+":0", 1, "late"))
		g.try(v, produceOf(g, v, p, topic+":1", 0, "late"))
	}
}

// endsThatRaiseTheEpoch are those of transactions of version 2 (KIP-890).
func endsThatRaiseTheEpoch(g *transcript) {
	topic := g.topic("t", 1)
	for _, commit := range []bool{true, false} {
		txn := g.group(map[bool]string{true: "commits", false: "aborts"}[commit])
		g.note("commit %v: none has begun; commit first", commit)
		p := g.initialize(txn)
		g.try(5, endOf(p, true))
		g.try(5, endOf(txnProducer{txn, p.id, p.epoch - 1}, false))
		g.finish(&p, false)
		g.note("commit %v: repeated, and the other way", commit)
		g.try(12, produceOf(g, 12, p, topic+":0", 0, "a"))
		old := p
		g.finish(&p, commit)
		g.try(5, endOf(old, commit))
		g.try(5, endOf(old, !commit))
		g.note("commit %v: late, while the next one is open", commit)
		g.try(12, produceOf(g, 12, p, topic+":0", 0, "b"))
		g.try(5, endOf(old, commit))
		g.try(5, endOf(old, !commit))
		g.describe(txn)
		g.finish(&p, commit)
		g.note("commit %v: once more without a transaction", commit)
		g.try(5, endOf(p, true))
		g.finish(&p, false)
		g.try(5, endOf(txnProducer{txn, p.id, p.epoch - 1}, false))
		g.try(5, endOf(txnProducer{txn, p.id, p.epoch - 2}, false))
		g.try(5, endOf(txnProducer{txn, p.id, p.epoch + 1}, false))
		g.describe(txn)
	}
	g.note("unknown and empty ids, another's producer")
	for _, commit := range []bool{true, false} {
		g.try(5, endOf(txnProducer{g.group("unknown"), 1 << 40, 0}, commit))
		g.try(5, endOf(txnProducer{"", 1 << 40, 0}, commit))
		g.try(5, endOf(txnProducer{g.group("commits"), 1 << 40, 0}, commit))
		g.try(5, endOf(txnProducer{g.group("commits"), -1, -1}, commit))
	}
	g.ask("a", 18, readOf(g, 18, true, topic+":0", 0))
}

// endsThatKeepTheEpoch are those of clients that know nothing of version 2.
func endsThatKeepTheEpoch(g *transcript) {
	topic := g.topic("t", 1)
	for v := int16(0); v <= 4; v++ {
		for _, commit := range []bool{true, false} {
			txn := g.group(map[bool]string{true: "commits", false: "aborts"}[commit])
			g.note("EndTxn %d, commit %v: none has begun", v, commit)
			p := g.initialize(txn)
			g.try(v, endOf(p, true))
			g.try(v, endOf(p, false))
			g.note("EndTxn %d, commit %v: one without records, repeated, and the other way", v, commit)
			g.try(3, addOf(3, p, topic+":0"))
			g.try(v, endOf(p, commit))
			g.describe(txn)
			g.try(v, endOf(p, commit))
			g.try(v, endOf(p, !commit))
			g.note("EndTxn %d, commit %v: two in the same epoch", v, commit)
			for range 2 {
				g.try(3, addOf(3, p, topic+":0"))
				g.try(11, produceOf(g, 11, p, topic+":0", 0, "a"))
				g.try(v, endOf(p, commit))
				g.describe(txn)
			}
			g.try(v, endOf(txnProducer{txn, p.id, p.epoch - 1}, commit))
			g.try(v, endOf(txnProducer{txn, p.id, p.epoch + 1}, commit))
			g.try(v, endOf(txnProducer{txn, 1 << 40, 0}, commit))
			g.try(v, endOf(txnProducer{g.group("unknown"), 1 << 40, 0}, commit))
			g.try(v, endOf(txnProducer{"", p.id, p.epoch}, commit))
		}
	}
	g.note("a client that changes between the versions within a transaction and after it")
	p := g.initialize(g.group("mixed"))
	g.try(3, addOf(3, p, topic+":0"))
	g.finish(&p, true)
	g.try(12, produceOf(g, 12, p, topic+":0", 0, "a"))
	g.try(4, endOf(p, true))
	g.describe(p.txn)
	g.try(5, endOf(p, true))
	g.finish(&p, false)
	g.try(4, endOf(p, false))
}

func addedPartitions(g *transcript) {
	topic := g.topic("t", 3)
	p := g.initialize(g.group("t"))
	for v := int16(0); v <= 5; v++ {
		g.note("AddPartitionsToTxn %d: a good and a missing one, a missing topic, none, internal topics, twice", v)
		g.try(v, addOf(v, p, topic+":07"))
		g.try(v, addOf(v, p, topic+":0", "nowhere:0"))
		g.describe(p.txn)
		g.try(v, addOf(v, p))
		g.try(v, addOf(v, p, topic+":"))
		g.describe(p.txn)
		g.try(v, addOf(v, p, "__consumer_offsets:0", "__transaction_state:0", topic+":0"))
		g.try(v, addOf(v, p, topic+":1"))
		g.try(v, addOf(v, p, topic+":1"))
		g.try(v, addOf(v, p, topic+":22", topic+":2"))
		g.describe(p.txn)
		g.note("AddPartitionsToTxn %d: unknown and empty ids, other epochs, another's producer", v)
		for _, as := range []txnProducer{
			{g.group("unknown"), 1 << 40, 0}, {"", p.id, p.epoch}, {p.txn, p.id, p.epoch - 1}, {p.txn, p.id, p.epoch + 1}, {p.txn, 1 << 40, 0}, {p.txn, -1, -1},
		} {
			g.try(v, addOf(v, as, topic+":0"))
			g.try(v, addOf(v, as, "nowhere:0"))
		}
		g.finish(&p, v%2 == 0)
	}
	g.note("several transactions in a request, and none")
	other := g.initialize(g.group("other"))
	for v := int16(4); v <= 5; v++ {
		req := addOf(v, p, topic+":0")
		req.Transactions = append(req.Transactions, addOf(v, other, topic+":1", "nowhere:1").Transactions[0],
			verifyOf(txnProducer{g.group("unknown"), 1 << 40, 0}, topic+":1").Transactions[0])
		g.try(v, req)
	}
	g.finish(&p, false)
}

func verifiedPartitions(g *transcript) {
	topic := g.topic("t", 3)
	p := g.initialize(g.group("t"))
	g.note("before a transaction, in one, after it")
	g.ask("a", 4, verifyOf(p, topic+":01"))
	g.try(12, produceOf(g, 12, p, topic+":1", 0, "a"))
	for v := int16(4); v <= 5; v++ {
		g.ask("a", v, verifyOf(p, topic+":01"))
		g.ask("a", v, verifyOf(p, topic+":17", "nowhere:0"))
		g.ask("a", v, verifyOf(txnProducer{p.txn, p.id, p.epoch - 1}, topic+":01"))
		g.ask("a", v, verifyOf(txnProducer{p.txn, p.id, p.epoch + 1}, topic+":01"))
		g.ask("a", v, verifyOf(txnProducer{p.txn, 1 << 40, 0}, topic+":01"))
		g.ask("a", v, verifyOf(txnProducer{g.group("unknown"), p.id, p.epoch}, topic+":01"))
		g.ask("a", v, verifyOf(txnProducer{"", p.id, p.epoch}, topic+":01"))
	}
	g.finish(&p, true)
	g.ask("a", 4, verifyOf(p, topic+":01"))
}

// producesOutsideOfTransactions are of producers that have a transactional id, and no right to write there as they do.
func producesOutsideOfTransactions(g *transcript) {
	topic := g.topic("t", 3)
	p := g.initialize(g.group("t"))
	for v := int16(3); v <= 13; v++ {
		g.note("Produce %d without a transactional id", v)
		req := produceOf(g, v, p, topic+":0", 0, "a")
		req.TransactionID = nil
		g.try(v, req)
		g.note("Produce %d without AddPartitionsToTxn: to one that exists, to none", v)
		g.try(v, produceOf(g, v, p, topic+":0", 0, "a"))
		g.try(v, produceOf(g, v, p, topic+":7", 0, "a"))
		g.try(v, produceOf(g, v, p, "nowhere:0", 0, "a"))
		if v < 12 {
			g.note("Produce %d to another partition than the one that was added, then to that, from a wrong sequence", v)
			g.try(3, addOf(3, p, topic+":1"))
			g.try(v, produceOf(g, v, p, topic+":2", 0, "a"))
		}
		g.try(v, produceOf(g, v, p, topic+":1", 7, "a"))
		g.try(v, produceOf(g, v, p, topic+":1", 0, "a"))
		g.try(v, produceOf(g, v, p, topic+":1", 5, "a"))
		g.note("Produce %d: other epochs, another's producer, unknown and empty ids", v)
		for _, as := range []txnProducer{
			{p.txn, p.id, p.epoch - 1}, {p.txn, p.id, p.epoch + 1}, {p.txn, 1 << 40, 0}, {g.group("unknown"), 1<<40 + 1, 0}, {"", p.id, p.epoch}, {p.txn, -1, -1},
		} {
			g.try(v, produceOf(g, v, as, topic+":1", 1, "a"))
		}
		g.note("Produce %d: without the mark of a transaction, while there is one, and with another acks", v)
		plain := produceOf(g, v, p, topic+":1", 1, "a")
		raw := plain.Topics[0].Partitions[0].Records
		plain.Topics[0].Partitions[0].Records = sequenced(p.id, p.epoch, 1, "plain")
		plain.TransactionID = nil
		g.try(v, plain)
		plain.Topics[0].Partitions[0].Records, plain.TransactionID, plain.Acks = raw, &p.txn, 1
		g.try(v, plain)
		g.finish(&p, v%2 == 0)
	}
	g.note("two producers in one request")
	both := produceOf(g, 12, p, topic+":0", 0, "a")
	other := txnProducer{p.txn, p.id, p.epoch + 1}
	both.Topics[0].Partitions = append(both.Topics[0].Partitions, produceOf(g, 12, other, topic+":1", 0, "a").Topics[0].Partitions[0])
	both.Topics = append(both.Topics, produceOf(g, 12, p, "nowhere:0", 0, "a").Topics[0])
	g.try(12, both)
	for _, row := range []string{topic + ":0", topic + ":1", topic + ":2"} {
		g.ask("a", 18, readOf(g, 18, true, row, 0))
		g.ask("a", 0, producersOf(row))
	}
}

// markersOfStrangers come to a partition without its transaction's coordinator.
func markersOfStrangers(g *transcript) {
	topic := g.topic("t", 3)
	for v := int16(1); v <= 2; v++ {
		txn := g.group(fmt.Sprint(v)) // whose coordinator can write no marker afterwards
		g.initialize(txn)
		p := g.initialize(txn)
		g.note("WriteTxnMarkers %d: of an unknown producer, to partitions that are there and not", v)
		g.ask("a", v, markerOf(txnProducer{"", 1<<40 + int64(v), 3}, true, 5, topic+":07", "nowhere:0"))
		g.ask("a", 0, producersOf(topic+":0"))
		g.note("WriteTxnMarkers %d: to missing ones alone, none, no markers", v)
		g.ask("a", v, markerOf(p, true, 5, topic+":7", "nowhere:0"))
		g.ask("a", v, markerOf(p, true, 5))
		g.ask("a", v, kmsg.NewPtrWriteTxnMarkersRequest())
		g.note("WriteTxnMarkers %d: one for an open transaction, an old coordinator epoch, old and new producer epochs", v)
		g.try(12, produceOf(g, 12, p, topic+":1", 0, "a"))
		version2 := func(req *kmsg.WriteTxnMarkersRequest) *kmsg.WriteTxnMarkersRequest {
			if v >= 2 {
				req.Markers[0].TransactionVersion = 2
			}
			return req
		}
		g.ask("a", v, markerOf(txnProducer{p.txn, p.id, p.epoch - 1}, false, 9, topic+":1"))
		g.ask("a", v, version2(markerOf(p, false, 9, topic+":1")))
		g.ask("a", v, markerOf(p, false, 9, topic+":1"))
		g.ask("a", v, markerOf(txnProducer{p.txn, p.id, p.epoch + 1}, false, 8, topic+":1"))
		g.ask("a", v, version2(markerOf(txnProducer{p.txn, p.id, p.epoch + 1}, false, 9, topic+":1")))
		g.ask("a", v, version2(markerOf(txnProducer{p.txn, p.id, p.epoch + 1}, false, 9, topic+":1")))
		g.ask("a", 0, producersOf(topic+":1"))
		g.ask("a", 18, readOf(g, 18, true, topic+":1", 0))
	}
	g.note("to the partitions of coordinators")
	g.ask("a", 2, markerOf(txnProducer{"", 1 << 40, 0}, true, 0, "__consumer_offsets:0", "__transaction_state:0", "__consumer_offsets:9"))
	g.note("several markers of a producer in one request")
	req := markerOf(txnProducer{"", 1 << 41, 0}, true, 0, topic+":2")
	req.Markers = append(req.Markers, markerOf(txnProducer{"", 1 << 41, 1}, false, 0, topic+":2", topic+":0").Markers[0],
		markerOf(txnProducer{"", 1 << 42, 1}, false, 0, topic+":0").Markers[0])
	g.ask("a", 2, req)
	g.ask("a", 18, readOf(g, 18, true, topic+":2", 0))
}

func listedTransactions(g *transcript) {
	topic := g.topic("t", 1)
	p := g.initialize(g.group("open"))
	g.try(12, produceOf(g, 12, p, topic+":0", 0, "a"))
	done := g.initialize(g.group("committed"))
	g.try(12, produceOf(g, 12, done, topic+":0", 0, "a"))
	g.finish(&done, true)
	aborted := g.initialize(g.group("aborted"))
	g.finish(&aborted, false)
	g.initialize(g.group("empty"))
	g.note("each alone, all, an unknown, an empty one, one twice")
	g.ask("a", 0, describeTxns(p.txn, done.txn, aborted.txn, g.group("empty"), g.group("unknown"), "", p.txn))
	g.ask("a", 0, describeTxns())
	for v := int16(0); v <= 2; v++ {
		g.note("ListTransactions %d", v)
		list := func(change func(*kmsg.ListTransactionsRequest)) {
			req := kmsg.NewPtrListTransactionsRequest()
			change(req)
			g.listTransactions(v, req)
		}
		list(func(*kmsg.ListTransactionsRequest) {})
		for _, states := range [][]string{
			{"Ongoing"}, {"Empty", "CompleteCommit"}, {"ongoing"}, {"nonsense"}, {"nonsense", "Ongoing", ""}, {"Dead", "PrepareEpochFence"},
			{"PrepareCommit", "PrepareAbort", "CompleteAbort"}, {"nonsense", "nonsense"},
		} {
			list(func(req *kmsg.ListTransactionsRequest) { req.StateFilters = states })
		}
		list(func(req *kmsg.ListTransactionsRequest) { req.ProducerIDFilters = []int64{p.id} })
		list(func(req *kmsg.ListTransactionsRequest) { req.ProducerIDFilters = []int64{p.id, done.id, 1 << 40, -1} })
		list(func(req *kmsg.ListTransactionsRequest) {
			req.ProducerIDFilters, req.StateFilters = []int64{p.id}, []string{"Empty"}
		})
		if v >= 1 {
			for _, millis := range []int64{0, 1, -5, 3_600_000} {
				time.Sleep(2 * time.Millisecond) // longer than the shortest of them
				list(func(req *kmsg.ListTransactionsRequest) { req.DurationFilterMillis = millis })
			}
		}
		if v >= 2 {
			for _, pattern := range []string{".*", "", "list-open", "open", ".*(open|empty)", "LIST-.*", "(?i)LIST-E.*", "list-[a-c]+.*", `list-\w+`, "(", "[", "*", "a{2", `\`, "(?=list).*n", `(.)ist-e.*\1?`} {
				list(func(req *kmsg.ListTransactionsRequest) { req.TransactionalIDPattern = &pattern })
			}
		}
	}
	g.finish(&p, true)
}

// listTransactions lists the transactional ids of this scenario.
func (g *transcript) listTransactions(version int16, req *kmsg.ListTransactionsRequest) {
	g.begin("lister", version, req)
	listed := g.receive("lister").(*kmsg.ListTransactionsResponse)
	var own []kmsg.ListTransactionsResponseTransactionState
	for _, state := range listed.TransactionStates {
		if len(state.TransactionalID) > len(g.scenario) && state.TransactionalID[:len(g.scenario)+1] == g.scenario+"-" {
			own = append(own, state)
		}
	}
	listed.TransactionStates = own
	g.show("lister", listed)
}

// openTransaction matches a producer with an open transaction in an answer to DescribeProducers.
var openTransaction = regexp.MustCompile(`CurrentTxnStartOffset:\d`)

// requestsWhileMarkersAreMissing come while a transaction can't be completed: one of its partitions takes no marker, as it has seen
// one of a newer coordinator.
func requestsWhileMarkersAreMissing(g *transcript) {
	free, blocked, group := g.topic("free", 1), g.topic("blocked", 1), g.group("g")
	for _, commit := range []bool{true, false} {
		for _, end := range []int16{4, 5} {
			g.note("EndTxn %d, commit %v", end, commit)
			p := g.initialize(g.group(fmt.Sprintf("%v-%d", commit, end)))
			g.ask("a", 1, markerOf(p, false, 9, blocked+":0"))
			g.try(3, addOf(3, p, free+":0", blocked+":0"))
			g.try(11, produceOf(g, 11, p, free+":0", 0, "a"))
			g.try(5, offsetsOf(g, 5, p, group, free+":0"))
			g.ask("a", end, endOf(p, commit))
			g.until(0, producersOf(free+":0"), func() bool { return !openTransaction.MatchString(g.lastLine()) })
			g.until(9, stableOf(g, 9, group, free+":0"), func() bool { return !strings.Contains(g.lastLine(), "ErrorCode:88") })
			g.until(0, describeTxns(p.txn), func() bool {
				return !strings.Contains(g.lastLine(), "Topic:\""+free) && !strings.Contains(g.lastLine(), "__consumer")
			})
			for _, as := range []txnProducer{p, {p.txn, p.id, p.epoch + 1}, {p.txn, p.id, p.epoch + 2}, {p.txn, 1 << 40, 0}} {
				g.ask("a", 3, addOf(3, as, free+":0"))
				g.ask("a", 4, addOffsetsOf(as, group))
				for _, v := range []int16{4, 5} {
					g.ask("a", v, endOf(as, commit))
					g.ask("a", v, endOf(as, !commit))
				}
				g.ask("a", 4, verifyOf(as, free+":0"))
				for _, v := range []int16{4, 5} {
					g.ask("a", v, offsetsOf(g, v, as, group, free+":0"))
				}
				for _, v := range []int16{11, 12} {
					g.ask("a", v, produceOf(g, v, as, free+":0", 0, "too early"))
				}
				g.ask("a", 5, initAs(as))
			}
			g.ask("a", 5, initOf(p.txn))
			g.ask("a", 0, describeTxns(p.txn))
		}
	}
}

func timedOutTransaction(g *transcript) {
	topic := g.topic("t", 1)
	txn := g.group("t")
	for _, v := range []int16{4, 5} {
		g.note("EndTxn %d comes too late", v)
		req := initOf(txn)
		req.TransactionTimeoutMillis = 1
		resp := g.try(5, req).(*kmsg.InitProducerIDResponse)
		p := txnProducer{txn, resp.ProducerID, resp.ProducerEpoch}
		g.try(3, addOf(3, p, topic+":0"))
		g.until(0, describeTxns(txn), func() bool { return strings.Contains(g.lastLine(), `State:"CompleteAbort`) })
		g.try(v, endOf(p, true))
		g.try(v, endOf(p, false))
		g.try(12, produceOf(g, 12, p, topic+":0", 0, "late"))
		g.try(5, initAs(p))
		g.ask("a", 0, producersOf(topic+":0"))
	}
	g.ask("a", 18, readOf(g, 18, true, topic+":0", 0))
}

func transactionOfADeletedTopic(g *transcript) {
	kept, gone := g.topic("kept", 1), g.topic("gone", 1)
	p := g.initialize(g.group("t"))
	g.try(12, produceOf(g, 12, p, kept+":0", 0, "a"))
	g.try(12, produceOf(g, 12, p, gone+":0", 0, "a"))
	if _, err := kadm.NewClient(openClient(g.t, g.broker)).DeleteTopics(g.t.Context(), gone); err != nil {
		g.t.Fatal(err)
	}
	eventually(g.t, "the topic is gone", func() bool {
		m, err := metadataOf(g.broker.addr, gone)
		return err == nil && m.Topics[0].ErrorCode == unknownTopicOrPartition
	})
	g.describe(p.txn)
	g.try(12, produceOf(g, 12, p, gone+":0", 1, "b"))
	g.finish(&p, true)
	g.ask("a", 18, readOf(g, 18, true, kept+":0", 0))
}

// highestEpochs come from clients that were never given them, and from coordinators that fence such clients.
func highestEpochs(g *transcript) {
	topic := g.topic("t", 2)
	p := g.initialize(g.group("t"))
	for _, epoch := range []int16{1<<15 - 2, 1<<15 - 1} {
		g.note("epoch %d of a producer that has epoch 0", epoch)
		as := txnProducer{p.txn, p.id, epoch}
		g.try(5, initAs(as))
		g.try(3, addOf(3, as, topic+":0"))
		g.try(4, addOffsetsOf(as, g.group("g")))
		g.try(5, offsetsOf(g, 5, as, g.group("g"), topic+":0"))
		g.try(12, produceOf(g, 12, as, topic+":0", 0, "a"))
		for _, v := range []int16{4, 5} {
			g.try(v, endOf(as, true))
			g.try(v, endOf(as, false))
		}
		g.note("epoch %d of an idempotent producer", epoch)
		for sequence := range int32(2) {
			id := int64(1<<40) + int64(epoch)
			g.ask("a", 12, produceRequest(topic, 1, sequenced(id, epoch, sequence, "a")))
		}
	}
	g.note("markers with the last epoch, of an open transaction and once more")
	g.try(12, produceOf(g, 12, p, topic+":0", 0, "a"))
	for _, version := range []int8{2, 2, 0} {
		marker := markerOf(txnProducer{p.txn, p.id, 1<<15 - 1}, false, 5, topic+":0")
		marker.Markers[0].TransactionVersion = version
		g.ask("a", 2, marker)
	}
	g.ask("a", 0, producersOf(topic+":01"))
	g.try(12, produceOf(g, 12, p, topic+":0", 1, "b"))
	g.ask("a", 18, readOf(g, 18, true, topic+":0", 0))
}

// lastEpochsOfProducerIDs have no next one: the client goes on with another id.
func lastEpochsOfProducerIDs(g *transcript) {
	row := g.topic("t", 1) + ":0"
	g.note("a commit, repeated, and the next transaction")
	p := g.useUpEpochs(g.group("commits"))
	g.try(12, produceOf(g, 12, p, row, 0, "a"))
	old := p
	g.finish(&p, true)
	g.try(5, endOf(old, true))
	g.try(5, endOf(old, false))
	g.try(12, produceOf(g, 12, old, row, 1, "late"))
	g.try(12, produceOf(g, 12, p, row, 0, "b"))
	g.try(5, endOf(old, true))
	g.finish(&p, true)
	g.try(5, initAs(old))
	g.try(5, initAs(p))
	g.note("a client that comes back, asks again, and goes on")
	p = g.useUpEpochs(g.group("comes-back"))
	g.try(5, initAs(p))
	g.describe(p.txn)
	g.try(5, initAs(p))
	g.try(5, initAs(txnProducer{p.txn, p.id, p.epoch - 1}))
	g.describe(p.txn)
	g.note("another client takes over while a transaction is open")
	old = g.useUpEpochs(g.group("taken-over"))
	g.try(12, produceOf(g, 12, old, row, 0, "c"))
	p = g.initialize(old.txn)
	g.try(5, endOf(old, true))
	g.try(5, initAs(old))
	g.try(12, produceOf(g, 12, p, row, 0, "d"))
	g.finish(&p, true)
	g.ask("a", 12, readOf(g, 12, true, row, 0))
}

// useUpEpochs gives a transactional id's producer with the last epoch that clients get.
func (g *transcript) useUpEpochs(txn string) txnProducer {
	g.t.Helper()
	const last = 1<<15 - 2
	w := openWire(g.t, g.broker.addr)
	req := initOf(txn)
	req.Version = 5
	sent := make(chan error, 1)
	go func() { // all at once, as each answer alone takes its time
		var all []byte
		for i := range int32(last) {
			all = w.format.AppendRequest(all, req, i)
		}
		_, err := w.conn.Write(all)
		sent <- err
	}()
	for i := range int32(last) {
		if resp, err := w.receive(req, i); err != nil || resp.(*kmsg.InitProducerIDResponse).ErrorCode != 0 {
			g.t.Fatalf("InitProducerId number %d: %+v, %v", i, resp, err)
		}
	}
	if err := <-sent; err != nil {
		g.t.Fatal(err)
	}
	return g.initialize(txn)
}
