package compat

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

// icebergLoad interleaves the transactions of two producers. Record n has the key n and the Avro value {"n": n}, or a value without a schema.
type icebergLoad struct {
	topic    *icebergTopic
	schemaID uint32
	last     atomic.Int64
	stopping atomic.Bool
	running  sync.WaitGroup
	outcomes sync.Map // from n to whether it was committed; no entry if the producer could not tell
}

func startIcebergLoad(x *icebergTopic, random *rand.Rand) *icebergLoad {
	registry, err := sr.NewClient(sr.URLs(x.site.registry))
	noError(x.t, err)
	l := &icebergLoad{topic: x}
	eventually(x.t, "the schema is registered", func() bool {
		schema, err := registry.CreateSchema(x.t.Context(), x.name+"-value", sr.Schema{Schema: avroRecord(`{"name": "n", "type": "long"}`)})
		l.schemaID = uint32(schema.ID)
		return err == nil
	})
	x.valueType = fields{"n": "long"}
	for id := range 2 {
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		l.running.Go(func() {
			for x.t.Context().Err() == nil {
				if l.run(fmt.Sprint("load-", id), own) == nil {
					return
				}
			}
		})
	}
	x.t.Cleanup(l.running.Wait)
	return l
}

func isConvertible(n int64) bool { return n%5 != 0 }

func (l *icebergLoad) record(partition int32) (int64, *kgo.Record) {
	n := l.last.Add(1)
	r := &kgo.Record{Partition: partition, Key: fmt.Append(nil, n), Value: []byte("no schema")}
	if isConvertible(n) {
		r.Value = binary.AppendVarint(binary.BigEndian.AppendUint32([]byte{0}, l.schemaID), n)
	}
	return n, r
}

// run is one producer's life. It returns nil only after it has ended a transaction, so none stays open.
func (l *icebergLoad) run(id string, random *rand.Rand) error {
	producer := l.topic.newProducer(kgo.TransactionalID(id), kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(time.Second))
	defer producer.Close()
	ctx := l.topic.t.Context()
	defer context.AfterFunc(ctx, producer.Close)()
	for pace := time.Tick(40 * time.Millisecond); ; {
		<-pace
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		numbers := make([]int64, 1+random.IntN(20))
		records := make([]*kgo.Record, len(numbers))
		for i := range records {
			numbers[i], records[i] = l.record(random.Int32N(icebergPartitions))
		}
		if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
		commit := random.IntN(4) > 0
		if err := producer.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
			return err
		}
		for _, n := range numbers {
			l.outcomes.Store(n, commit)
		}
		if l.stopping.Load() {
			return nil
		}
	}
}

// finish stops the load and sets the topic's expected rows. A read_committed consumer decides the transactions with an unknown outcome, and must
// agree with the producers on all others.
func (l *icebergLoad) finish() {
	l.stopping.Store(true)
	l.running.Wait()
	x := l.topic
	ends := make([]int64, icebergPartitions)
	for p := range ends {
		_, r := l.record(int32(p))
		x.produce(x.producer, r)
		ends[p] = r.Offset + 1
	}
	consumed := map[int64]bool{}
	for r := range recordsFrom(x.t, x.site.sys, x.name, make([]int64, len(ends)), ends, kgo.FetchIsolationLevel(kgo.ReadCommitted())) {
		n, err := strconv.ParseInt(string(r.Key), 10, 64)
		noError(x.t, err)
		consumed[n] = true
		if row := icebergRow(r); isConvertible(n) {
			row["value"] = fields{"n": n}
			x.rows = append(x.rows, row)
		} else {
			x.deadLetters = append(x.deadLetters, row)
		}
	}
	aborted := 0
	for n, committed := range l.outcomes.Range {
		if consumed[n.(int64)] != committed {
			x.t.Fatalf("record %d: committed is %v, but the consumer disagrees", n, committed)
		}
		if !committed.(bool) {
			aborted++
		}
	}
	x.t.Logf("%d rows, %d dead letters, %d aborted records", len(x.rows), len(x.deadLetters), aborted)
	if min(len(x.rows), len(x.deadLetters), aborted) == 0 {
		x.t.Error("the load lacks one kind of record")
	}
}
