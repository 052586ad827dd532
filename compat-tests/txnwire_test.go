package compat

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The requests of transactions, as Apache Kafka answers them: transcripts of txnwire_*_test.go in testdata/txnwire.

func TestTxnResponsesMatchKafkaWithoutStateTopic(t *testing.T) {
	b := startBroker(t)
	runScenario(t, b, map[[16]byte]string{{}: "none"}, "txnwire", "no-coordinator", transactionsWithoutCoordinator)
}

func TestTxnResponsesMatchKafka(t *testing.T) {
	b := startBroker(t, "--set", "transaction.state.log.num.partitions=5", "--set", "offsets.topic.num.partitions=5",
		"--set", "transaction.abort.timed.out.transaction.cleanup.interval.ms=100", "--set", "transaction.max.timeout.ms=600000")
	settleGroups(t, b)
	settleTransactions(t, b)
	runScenarios(t, b, map[[16]byte]string{{}: "none"}, "txnwire", txnScenarios)
}

// TestTxnResponsesMatchKafkaOnEpochExhaustion takes 100,000 requests, so it uses a dedicated broker that does not sync.
func TestTxnResponsesMatchKafkaOnEpochExhaustion(t *testing.T) {
	b := startBroker(t, "--set", "log.flush.policy=never")
	settleTransactions(t, b)
	runScenario(t, b, map[[16]byte]string{{}: "none"}, "txnwire", "last-epoch", lastEpochsOfProducerIDs)
}

// settleTransactions waits until there are producer ids, and every partition of __transaction_state has its coordinator.
func settleTransactions(t *testing.T, b *broker) {
	t.Helper()
	w := openWire(t, b.addr)
	initProducer(t, w)
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version, find.CoordinatorType = 4, 1
	describe := kmsg.NewPtrDescribeTransactionsRequest()
	for i := range 30 {
		find.CoordinatorKeys = append(find.CoordinatorKeys, fmt.Sprint(i))
	}
	describe.TransactionalIDs = find.CoordinatorKeys
	eventually(t, "coordinators of transactions", func() bool {
		for _, c := range w.must(t, find).(*kmsg.FindCoordinatorResponse).Coordinators {
			if c.ErrorCode != 0 {
				return false
			}
		}
		for _, d := range w.must(t, describe).(*kmsg.DescribeTransactionsResponse).TransactionStates {
			if d.ErrorCode != transactionalIDNotFound {
				return false
			}
		}
		return true
	})
}

const (
	concurrentTransactions  = 51
	transactionalIDNotFound = 105
)

// topic makes a topic of this scenario alone.
func (g *transcript) topic(name string, partitions int, configs ...string) string {
	g.t.Helper()
	name = g.group(name)
	createTopic(g.t, g.broker, name, partitions, configs...)
	maps.Copy(g.ids, topicIDs(g.t, g.broker, name))
	return name
}

// try repeats a request while it is answered with CONCURRENT_TRANSACTIONS, as clients do, and writes down the last time.
func (g *transcript) try(version int16, req kmsg.Request) kmsg.Response {
	g.t.Helper()
	return g.until(version, req, func() bool {
		return !strings.Contains(g.lastLine(), fmt.Sprintf("ErrorCode:%d", concurrentTransactions))
	})
}

// until repeats a request until something holds, and writes down the last time.
func (g *transcript) until(version int16, req kmsg.Request, holds func() bool) kmsg.Response {
	g.t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(5 * time.Millisecond) {
		resp := g.ask("a", version, req)
		if holds() {
			return resp
		}
		if time.Now().After(deadline) {
			g.t.Fatalf("still after %v: %s", waitTimeout, g.lastLine())
		}
		g.forget()
	}
}

func (g *transcript) lastLine() string {
	lines := strings.Split(strings.TrimSuffix(g.out.String(), "\n"), "\n")
	return lines[len(lines)-1]
}

// describe writes down what has become of a transaction when its end is complete.
func (g *transcript) describe(txn string) {
	g.t.Helper()
	g.until(0, describeTxns(txn), func() bool { return !strings.Contains(g.lastLine(), `State:"Prepare`) })
}

// txnProducer is who a request says it is.
type txnProducer struct {
	txn   string
	id    int64
	epoch int16
}

// initialize sends InitProducerID for a transactional ID, and returns its producer.
func (g *transcript) initialize(txn string) txnProducer {
	g.t.Helper()
	resp := g.try(5, initOf(txn)).(*kmsg.InitProducerIDResponse)
	return txnProducer{txn, resp.ProducerID, resp.ProducerEpoch}
}

// finish ends a transaction as clients of version 2 do, and waits until it has ended.
func (g *transcript) finish(p *txnProducer, commit bool) {
	g.t.Helper()
	resp := g.try(5, endOf(*p, commit)).(*kmsg.EndTxnResponse)
	p.id, p.epoch = resp.ProducerID, resp.ProducerEpoch
	g.describe(p.txn)
}

// Builders of requests; what a scenario needs beyond them it changes itself.

func initOf(txn string) *kmsg.InitProducerIDRequest {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &txn, 60_000
	return req
}

// initAs says who the client has been.
func initAs(p txnProducer) *kmsg.InitProducerIDRequest {
	req := initOf(p.txn)
	req.ProducerID, req.ProducerEpoch = p.id, p.epoch
	return req
}

// partitionsOf reads "topic:01" as partitions 0 and 1 of a topic.
func partitionsOf(row string) (topic string, partitions []int32) {
	topic, digits, _ := strings.Cut(row, ":")
	for _, d := range digits {
		partitions = append(partitions, d-'0')
	}
	return topic, partitions
}

// addOf adds partitions, "topic:01"; from version 4 on as brokers do.
func addOf(version int16, p txnProducer, rows ...string) *kmsg.AddPartitionsToTxnRequest {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	if version >= 4 {
		txn := kmsg.NewAddPartitionsToTxnRequestTransaction()
		txn.TransactionalID, txn.ProducerID, txn.ProducerEpoch = p.txn, p.id, p.epoch
		for _, row := range rows {
			t := kmsg.NewAddPartitionsToTxnRequestTransactionTopic()
			t.Topic, t.Partitions = partitionsOf(row)
			txn.Topics = append(txn.Topics, t)
		}
		req.Transactions = append(req.Transactions, txn)
		return req
	}
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.txn, p.id, p.epoch
	for _, row := range rows {
		t := kmsg.NewAddPartitionsToTxnRequestTopic()
		t.Topic, t.Partitions = partitionsOf(row)
		req.Topics = append(req.Topics, t)
	}
	return req
}

// verifyOf asks whether partitions were added.
func verifyOf(p txnProducer, rows ...string) *kmsg.AddPartitionsToTxnRequest {
	req := addOf(4, p, rows...)
	req.Transactions[0].VerifyOnly = true
	return req
}

func addOffsetsOf(p txnProducer, group string) *kmsg.AddOffsetsToTxnRequest {
	req := kmsg.NewPtrAddOffsetsToTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = p.txn, p.id, p.epoch, group
	return req
}

func endOf(p txnProducer, commit bool) *kmsg.EndTxnRequest {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.txn, p.id, p.epoch, commit
	return req
}

// offsetsOf commits offset 10 for partition 0, 11 for partition 1...
func offsetsOf(g *transcript, version int16, p txnProducer, group string, rows ...string) *kmsg.TxnOffsetCommitRequest {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = p.txn, p.id, p.epoch, group
	for _, row := range rows {
		t := kmsg.NewTxnOffsetCommitRequestTopic()
		name, partitions := partitionsOf(row)
		if t.Topic = name; version >= 6 {
			t.Topic, t.TopicID = "", g.anyTopicID(name)
		}
		for _, n := range partitions {
			partition := kmsg.NewTxnOffsetCommitRequestTopicPartition()
			partition.Partition, partition.Offset, partition.Metadata = n, int64(10+n), text("meta")
			t.Partitions = append(t.Partitions, partition)
		}
		req.Topics = append(req.Topics, t)
	}
	return req
}

// markerOf ends a producer's transaction on partitions, as a coordinator does.
func markerOf(p txnProducer, commit bool, coordinatorEpoch int32, rows ...string) *kmsg.WriteTxnMarkersRequest {
	marker := kmsg.NewWriteTxnMarkersRequestMarker()
	marker.ProducerID, marker.ProducerEpoch, marker.Committed, marker.CoordinatorEpoch = p.id, p.epoch, commit, coordinatorEpoch
	for _, row := range rows {
		t := kmsg.NewWriteTxnMarkersRequestMarkerTopic()
		t.Topic, t.Partitions = partitionsOf(row)
		marker.Topics = append(marker.Topics, t)
	}
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Markers = append(req.Markers, marker)
	return req
}

// produceOf writes a transactional batch to a partition. Its sequence is the number of records before.
func produceOf(g *transcript, version int16, p txnProducer, row string, sequence int, values ...string) *kmsg.ProduceRequest {
	name, partitions := partitionsOf(row)
	b := batch{producerID: p.id, epoch: p.epoch, sequence: int32(sequence), codec: transactionalBatch, first: g.clientTime(sequence)}
	for i, v := range values {
		b.records = append(b.records, kmsg.Record{Value: []byte(v), TimestampDelta64: int64(i)})
	}
	req := produceRequest(name, partitions[0], b.bytes())
	if req.TransactionID = &p.txn; version >= 13 {
		req.Topics[0].Topic, req.Topics[0].TopicID = "", g.anyTopicID(name)
	}
	return req
}

// readOf fetches a partition from an offset on.
func readOf(g *transcript, version int16, committed bool, row string, offset int64) *kmsg.FetchRequest {
	name, partitions := partitionsOf(row)
	req := fetchRequest(name, partitions[0], offset)
	req.MaxWaitMillis, req.MinBytes = 0, 0
	if version >= 13 {
		req.Topics[0].Topic, req.Topics[0].TopicID = "", g.anyTopicID(name)
	}
	if committed {
		req.IsolationLevel = 1
	}
	return req
}

// endsOf asks for the offset after a partition's last record.
func endsOf(committed bool, row string, time int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	if committed {
		req.IsolationLevel = 1
	}
	t := kmsg.NewListOffsetsRequestTopic()
	var partitions []int32
	t.Topic, partitions = partitionsOf(row)
	for _, n := range partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = n, time
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return req
}

func describeTxns(txns ...string) *kmsg.DescribeTransactionsRequest {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = txns
	return req
}

// producersOf asks who writes to partitions.
func producersOf(rows ...string) *kmsg.DescribeProducersRequest {
	req := kmsg.NewPtrDescribeProducersRequest()
	for _, row := range rows {
		t := kmsg.NewDescribeProducersRequestTopic()
		t.Topic, t.Partitions = partitionsOf(row)
		req.Topics = append(req.Topics, t)
	}
	return req
}

// stableOf fetches a group's offsets as a consumer that reads only what is committed.
func stableOf(g *transcript, version int16, group string, rows ...string) *kmsg.OffsetFetchRequest {
	req := fetchOf(g, group, version, rows...)
	req.RequireStable = true
	return req
}
