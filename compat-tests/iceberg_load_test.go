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

// icebergLoad interleaves the transactions of two producers. Record n has the key n, and the value that convert describes.
type icebergLoad struct {
	topic    *icebergTopic
	mode     string
	schemaID uint32
	last     atomic.Int64
	stopping atomic.Bool
	running  sync.WaitGroup
	outcomes sync.Map // from n to whether it was committed; no entry if the producer could not tell
}

func startIcebergLoad(x *icebergTopic, mode string, random *rand.Rand) *icebergLoad {
	registry, err := sr.NewClient(sr.URLs(x.site.registry))
	noError(x.t, err)
	l := &icebergLoad{topic: x, mode: mode}
	eventually(x.t, "the schema is registered", func() bool {
		schema, err := registry.CreateSchema(x.t.Context(), x.name+"-value", sr.Schema{Schema: avroRecord(`{"name": "n", "type": "long"}`)})
		l.schemaID = uint32(schema.ID)
		return err == nil
	})
	x.valueType = fields{}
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

// convert returns the value of record n, and its columns, which are nil for a dead letter.
func (l *icebergLoad) convert(n int64) (value []byte, columns fields) {
	switch {
	case n%5 == 0:
		return []byte("invalid \xff"), nil
	case l.mode == "text":
		return fmt.Append(nil, n), fields{"value": fmt.Sprint(n)}
	case l.mode == "json": // columns are added throughout the faults, but fewer than the limit
		name := fmt.Sprint("f", min(n/200, 90))
		rest := fmt.Sprintf(`"big":%d00000000000000000000`, n)
		return fmt.Appendf(nil, `{"n":%d,%q:%d,%s}`, n, name, n, rest), fields{"n": n, name: n, "_additional_properties": "{" + rest + "}"}
	case l.mode == "columns" && n%2 == 0:
		return fmt.Appendf(nil, `{"n":%d}`, n), fields{"n": n}
	}
	return binary.AppendVarint(binary.BigEndian.AppendUint32([]byte{0}, l.schemaID), n), fields{"n": n}
}

func (l *icebergLoad) record(partition int32) (int64, *kgo.Record) {
	n := l.last.Add(1)
	r := &kgo.Record{Partition: partition, Key: fmt.Append(nil, n)}
	r.Value, _ = l.convert(n)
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
		row := icebergRow(r)
		if _, columns := l.convert(n); columns != nil {
			row["value"] = columns
			for name, value := range columns {
				x.valueType.(fields)[name] = "string"
				if _, isLong := value.(int64); isLong {
					x.valueType.(fields)[name] = "long"
				}
			}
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
