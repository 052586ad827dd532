package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transactions that are very large, very many, on a full disk, or on the wrong node.

// TestOneTransactionOverTenThousandPartitions begins with a single Produce request, and then with AddPartitionsToTxn, as older clients.
func TestOneTransactionOverTenThousandPartitions(t *testing.T) {
	partitions := 10_000
	if againstKafka {
		partitions = 2_000 // it refuses to make so many at once
	}
	b, g := startTransactions(t)
	topic := g.topic("wide", partitions)
	p := g.initialize("wide")
	coordinator := fmt.Sprintf("__transaction_state:%d", coordinatorPartition("wide", 5))
	for round, commit := range []bool{true, false} {
		before := endOffset(t, b, coordinator)
		req := everywhere(topic, partitions, nil)
		req.Version, req.TransactionID, req.TimeoutMillis = 12, &p.txn, 60_000
		if round == 1 {
			req.Version = 11
			all := addOf(3, p, topic+":0")
			all.Version, all.Topics[0].Partitions = 3, nil
			for i := range partitions {
				all.Topics[0].Partitions = append(all.Topics[0].Partitions, int32(i))
			}
			for _, row := range openWire(t, b.addr).must(t, all).(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions {
				if row.ErrorCode != 0 {
					t.Fatalf("partition %d is not added: code %d", row.Partition, row.ErrorCode)
				}
			}
		}
		batch := batch{producerID: p.id, epoch: p.epoch, codec: transactionalBatch, first: g.clientTime(0), records: []kmsg.Record{{Value: []byte(fmt.Sprint(round))}}}
		for i := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[i].Records = batch.bytes()
		}
		began := time.Now()
		for _, row := range openWire(t, b.addr).must(t, req).(*kmsg.ProduceResponse).Topics[0].Partitions {
			if row.ErrorCode != 0 {
				t.Fatalf("round %d: partition %d: code %d", round, row.Partition, row.ErrorCode)
			}
		}
		produced := time.Since(began)
		g.finish(&p, commit)
		g.mustSay(map[bool]string{true: `State:"CompleteCommit"`, false: `State:"CompleteAbort"`}[commit])
		records := endOffset(t, b, coordinator) - before
		t.Logf("produced in %v, complete after %v, %d records of the coordinator", produced.Round(time.Millisecond), time.Since(began).Round(time.Millisecond), records)
		if records > 10 {
			t.Errorf("the coordinator has written %d records", records)
		}
	}
	for _, partition := range []int{0, 1, partitions / 2, partitions - 1} {
		resp, err := openWire(t, b.addr).fetch(topic, int32(partition), 0)
		if err != nil || resp.ErrorCode != 0 || resp.LastStableOffset != 4 {
			t.Errorf("partition %d: last stable offset %d, code %d, %v", partition, resp.LastStableOffset, resp.ErrorCode, err)
		}
	}
}

// coordinatorPartition is where a coordinator keeps a group or transactional id: the hash of Java's strings.
func coordinatorPartition(id string, partitions int32) int32 {
	var hash int32
	for _, c := range []byte(id) {
		hash = 31*hash + int32(c)
	}
	return hash & 0x7fffffff % partitions
}

// endOffset is the offset after the last record of a partition, "topic:0".
func endOffset(t *testing.T, b *broker, row string) int64 {
	t.Helper()
	req := endsOf(false, row, -1)
	req.Version = 5
	return openWire(t, b.addr).must(t, req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
}

// TestUnusedTransactionalIDsExpire: some clients use a new ID for every run.
func TestUnusedTransactionalIDsExpire(t *testing.T) {
	parallel(t)
	notKafka(t) // it takes minutes to give out the ids
	const ids, clients = 100_000, 100
	b, g := startTransactions(t, "--set", "log.flush.policy=never", "--set", "transactional.id.expiration.ms=15000", "--set", "transaction.remove.expired.transaction.cleanup.interval.ms=500")
	before := memory(t, b.pid(), "VmRSS")
	began := time.Now()
	var all sync.WaitGroup
	for client := range clients {
		w := openWire(t, b.addr)
		all.Go(func() {
			for i := range ids / clients {
				req := initOf(fmt.Sprintf("once-%d-%d", client, i))
				req.Version = 4
				if resp, err := w.ask(req); err != nil || resp.(*kmsg.InitProducerIDResponse).ErrorCode != 0 {
					t.Errorf("client %d, id %d: %+v, %v", client, i, resp, err)
					return
				}
			}
		})
	}
	all.Wait()
	grown := memory(t, b.pid(), "VmRSS") - before
	t.Logf("%d ids in %v, %d MB", ids, time.Since(began).Round(time.Millisecond), grown>>20)
	if grown > 200<<20 {
		t.Errorf("%d ids take %d MB", ids, grown>>20)
	}
	p := g.initialize("in-use")
	row := g.topic("t", 1) + ":0"
	deadline := time.Now().Add(2 * time.Minute)
	for round := 0; ; round++ {
		listed := g.ask("lister", 2, kmsg.NewPtrListTransactionsRequest()).(*kmsg.ListTransactionsResponse)
		g.forget() // it may be long
		if len(listed.TransactionStates) == 1 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d ids are left", len(listed.TransactionStates))
		}
		g.try(12, produceOf(g, 12, p, row, 0, "a"))
		g.finish(&p, true) // while the others expire
		time.Sleep(100 * time.Millisecond)
	}
	g.try(5, endOf(txnProducer{"once-0-0", 1, 0}, true))
	g.mustSay(fmt.Sprintf("ErrorCode:%d", kerr.InvalidProducerIDMapping.Code))
}

// TestDiskFullDuringTransaction runs out of space at the first record of one transaction, and at the end of another.
func TestDiskFullDuringTransaction(t *testing.T) {
	parallel(t)
	notKafka(t)
	const size = 256 << 20
	d := &fullDisk{t: t, disk: smallDisk(t, "tmpfs", size), size: size, filler: recordBatch(randomBytes(900_000))}
	if err := takeRoom(d.path("theirs"), size*2/3); err != nil {
		t.Fatal(err)
	}
	d.b = newBroker(t, "--set", "log.wal.file.bytes=8388608", "--set", "transaction.state.log.num.partitions=5", "--set", "offsets.topic.num.partitions=5")
	d.b.dir = filepath.Join(d.disk, "data")
	d.b.start()
	settleGroups(t, d.b)
	settleTransactions(t, d.b)
	g := newTranscript(t, d.b, map[[16]byte]string{{}: "none"}, "x")
	row := g.topic("t", 1) + ":0"
	createTopic(t, d.b, "filler", 1)
	d.w = openWire(t, d.b.addr)
	begun, fresh := g.initialize("begun"), g.initialize("fresh")
	g.try(12, produceOf(g, 12, begun, row, 0, "before"))
	d.fill()
	for range 5 {
		for _, ask := range []struct {
			version int16
			req     kmsg.Request
		}{
			{12, produceOf(g, 12, fresh, row, 0, "without room")}, {3, addOf(3, fresh, row)}, {4, addOffsetsOf(fresh, "g")}, {5, offsetsOf(g, 5, fresh, "g", row)},
			{5, endOf(begun, true)}, {5, initOf("another")},
		} {
			g.ask("a", ask.version, ask.req)
			if code := codeIn(g.lastLine()); code != 0 && !kerr.IsRetriable(kerr.ErrorForCode(code)) {
				t.Errorf("%s: %s", kmsg.NameForKey(ask.req.Key()), g.lastLine())
			}
		}
	}
	if p, err := d.w.fetch("filler", 0, 0); err != nil || p.ErrorCode != 0 {
		t.Errorf("reading without a byte left: code %d, %v", p.ErrorCode, err)
	}
	for _, name := range []string{"rest", "theirs"} {
		if err := os.Remove(d.path(name)); err != nil {
			t.Fatal(err)
		}
	}
	untilDone := func(version int16, req kmsg.Request) {
		t.Helper()
		g.until(version, req, func() bool { return codeIn(g.lastLine()) == 0 })
	}
	untilDone(5, endOf(begun, true))
	untilDone(12, produceOf(g, 12, fresh, row, 0, "with room again"))
	untilDone(5, endOf(fresh, true))
	g.describe(fresh.txn)
	g.describe(begun.txn)
	got := strings.Join(g.committedValues(row), ", ")
	if got != "before, with room again" && got != "before, without room" { // the last attempt may have been written after all
		t.Errorf("committed are %s", got)
	}
	d.b.verify()
}

// codeIn is the first error code in an answer of a transcript.
func codeIn(line string) int16 {
	var code int16
	if _, after, ok := strings.Cut(line, "ErrorCode:"); ok {
		fmt.Sscanf(after, "%d", &code)
	}
	return code
}

// TestNonLeaderRejectsTransactionMarkers: a follower returns NOT_LEADER_OR_FOLLOWER, and a broker without a replica
// UNKNOWN_TOPIC_OR_PARTITION.
func TestNonLeaderRejectsTransactionMarkers(t *testing.T) {
	c := startThree(t)
	c.createTopic("everywhere", 1)
	createTopic(t, c.node(1), "alone", 1) // with one replica, somewhere
	leaders, _ := c.healthy("everywhere")
	alone, err := metadataOf(c.node(1).addr, "alone")
	if err != nil {
		t.Fatal(err)
	}
	for node := int32(1); node <= clusterNodes; node++ {
		want := [2]int16{}
		if leaders[0] != node {
			want[0] = kerr.NotLeaderForPartition.Code
		}
		if alone.Topics[0].Partitions[0].Leader != node {
			want[1] = kerr.UnknownTopicOrPartition.Code
		}
		req := markerOf(txnProducer{"", 1 << 40, 0}, true, 0, "alone:0", "everywhere:0")
		req.Version = 1
		codes := map[string]int16{}
		for _, topic := range openWire(t, c.node(node).addr).must(t, req).(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics {
			codes[topic.Topic] = topic.Partitions[0].ErrorCode
		}
		if got := [2]int16{codes["everywhere"], codes["alone"]}; got != want {
			t.Errorf("node %d: codes %v, want %v", node, got, want)
		}
	}
}
