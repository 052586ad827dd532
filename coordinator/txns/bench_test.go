package txns

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/machine"
)

// BenchmarkTransaction measures a transaction with one partition, from its first record to its last marker.
func BenchmarkTransaction(b *testing.B) {
	m := New(Options{Version: 2, MaxTimeout: time.Hour}, 1)
	now := time.UnixMilli(1_700_000_000_000)
	m.Loaded(now)
	p := m.Step(now, 1, InitProducerID{TransactionalID: "id", Timeout: time.Minute, Producer: machine.NoProducer, NewID: 1}).Replies[0].Value.(machine.Producer)
	to := []machine.Place{{Topic: "t"}}
	id := int64(2)
	b.ReportAllocs()
	for b.Loop() {
		m.Step(now, 2, AddPartitions{TransactionalID: "id", Producer: p, Partitions: to, Version: 2})
		id++
		r := m.Step(now, 3, EndTxn{TransactionalID: "id", Producer: p, Commit: true, Version: 2, NewID: id})
		p = r.Replies[0].Value.(machine.Producer)
		m.Step(now, 4, machine.Outcome{Send: r.Sends[0]})
	}
}

// BenchmarkReplay measures the replay of one record during a load.
func BenchmarkReplay(b *testing.B) {
	var log []machine.Record
	for i := range 10_000 {
		s := status{producer: machine.Producer{ID: int64(i)}, partitions: []machine.Place{{Topic: "orders", Partition: int32(i)}}, timeout: time.Minute}
		s = s.withPartitions(nil, 2, 1)
		log = append(log, record(fmt.Sprint("transactional-id-", i%1000), &s, 2))
	}
	m := New(Options{}, 1)
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		if err := m.Replay(int64(i), machine.NoProducer, log[i%len(log)]); err != nil {
			b.Fatal(err)
		}
		i++
	}
}
