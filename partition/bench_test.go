package partition

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/internal/validate"
)

// BenchmarkAppend measures the path from the broker to the log's queue and back, with eight requests in flight. The
// disk is in memory.
func BenchmarkAppend(b *testing.B) {
	for _, c := range []struct {
		name    string
		records int
		acks    int16
	}{{"10x100B/acks=1", 10, 1}, {"10x100B/acks=all", 10, -1}, {"1000x100B/acks=1", 1000, 1}} {
		b.Run(c.name, func(b *testing.B) {
			n := startNode(b, "never")
			p := n.one("t", "retention.bytes", "1")
			sent := make([]string, c.records)
			for i := range sent {
				sent[i] = strings.Repeat("x", 100)
			}
			records := batch(sent...)
			b.SetBytes(int64(len(records)))
			b.ReportAllocs()
			var all sync.WaitGroup
			done := func(r AppendResult) {
				if r.Err != nil {
					b.Error(r.Err)
				}
				all.Done()
			}
			const onTheirWay = 8
			var buffers [onTheirWay][]byte
			var releases [onTheirWay]func()
			slots := make(chan int, onTheirWay)
			for i := range buffers {
				buffers[i], releases[i] = slices.Clone(records), func() { slots <- i }
				slots <- i
			}
			for b.Loop() {
				i := <-slots
				kafkaproto.Batch(buffers[i]).SetBaseOffset(0)
				all.Add(1)
				p.Append(AppendRequest{
					Records: buffers[i], Acks: c.acks, Timeout: 30 * time.Second, Client: true, Version: 13, CurrentLeaderEpoch: -1,
					Release: releases[i], Done: done,
				})
			}
			all.Wait()
		})
	}
}

// BenchmarkRead is the cost of finding spans for a tailing consumer, without sending them.
func BenchmarkRead(b *testing.B) {
	n := startNode(b, "never")
	p := n.one("t")
	for range 1000 {
		n.send(p, 1, batch(strings.Repeat("x", 1000))).waitOK()
	}
	b.ReportAllocs()
	var cursor log.Cursor
	r := fetch(0)
	r.MaxBytes, r.Cursor = 1000, &cursor
	for b.Loop() {
		res := p.Read(r)
		if res.Err != nil {
			b.Fatal(res.Err)
		}
		r.Offset = (res.Read.Next) % 1000
		res.Read.Release()
	}
}

// BenchmarkReadAtEnd is a poll that finds nothing.
func BenchmarkReadAtEnd(b *testing.B) {
	n := startNode(b, "never")
	p := n.one("t")
	n.send(p, 1, batch("x")).waitOK()
	b.ReportAllocs()
	for b.Loop() {
		res := p.Read(fetch(1))
		if res.Err != nil || res.Read.Bytes != 0 {
			b.Fatal(res.Err)
		}
		res.Read.Release()
	}
}

// BenchmarkValidate measures the validation of a batch.
func BenchmarkValidate(b *testing.B) {
	rules := validate.NewRules(&config.TopicConfig{CompressionType: "producer", TimestampAfterMax: time.Hour, TimestampBeforeMax: 1<<63 - 1, MaxMessageBytes: 1 << 20}, false)
	for _, n := range []int{10, 1000} {
		values := make([]string, n)
		for i := range values {
			values[i] = strings.Repeat("x", 100)
		}
		r := &validate.Request{Records: batch(values...), Client: true, Version: 13, Now: testTime}
		b.Run(map[int]string{10: "10x100B", 1000: "1000x100B"}[n], func(b *testing.B) {
			b.SetBytes(int64(len(r.Records)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := rules.Validate(r); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkStart measures the work of a node with 100,000 topics between loading its metadata and serving its first
// request. The disk is in memory.
func BenchmarkStart(b *testing.B) {
	const topics = 100_000
	n := startNode(b, "never")
	events := make([]controller.Event, 0, 2*topics)
	for i := range topics {
		id := kafkaproto.TopicID{1}
		binary.BigEndian.PutUint64(id[8:], uint64(i))
		events = append(events, &controller.TopicCreated{ID: id, Name: "topic-" + strconv.Itoa(i)},
			&controller.PartitionChanged{Topic: id, Partition: controller.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}})
	}
	n.happen(events...)
	for b.Loop() {
		b.StopTimer()
		n.close()
		n.bump()
		cfg := n.openDirs()
		b.StartTimer()
		n.start(cfg)
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*topics), "us/topic")
}
