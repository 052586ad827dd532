// Package fleet simulates many small clients of one broker, each on its own connection: idempotent producers with one request in flight,
// and consumers with fetch sessions and the Java consumer's default limits. Consumers verify offsets and checksums. Any error fails the load.
//
// test/bench/compare drives it and creates the topic. Read fleet.go first.
package fleet

import (
	"bufio"
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/system/env"
)

// Topic is an existing topic whose partitions are all led by one broker.
type Topic struct {
	Broker, Name string
	Partitions   int32
}

// Meter runs the measured part of a load. Connections are set up before it and closed after it.
type Meter func(work func() error) error

// Options describe the load of Tail.
type Options struct {
	Producers, Consumers int
	Rate                 float64 // requests per second of all producers
	WarmUp, Duration     time.Duration
}

// Result has one latency of each kind per measured request, in ascending order.
type Result struct{ Ack, EndToEnd []time.Duration }

// Tail sends requests of 1 to 4 KB as a Poisson process, while the consumers share the partitions and read each record once.
func (t Topic) Tail(ctx context.Context, o Options, meter Meter) (Result, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	producers, err := t.newProducers(ctx, o.Producers)
	if err != nil {
		return Result{}, err
	}
	consumers, err := t.newConsumers(ctx, o.Consumers, o.Consumers)
	if err != nil {
		return Result{}, err
	}
	produce := func(d time.Duration, timed bool) error {
		end := time.Now().Add(d)
		return each(ctx, fail, producers, func(p *producer) error { return p.poisson(ctx, o.Rate/float64(o.Producers), end, timed) })
	}
	produceAll := func() error {
		if err := produce(o.WarmUp, false); err != nil {
			return err
		}
		if err := meter(func() error { return produce(o.Duration, true) }); err != nil {
			return err
		}
		return t.MarkEnd(ctx)
	}
	consumeAll := func() error { return each(ctx, fail, consumers, (*consumer).readToEnd) }
	err = each(ctx, fail, []func() error{produceAll, consumeAll}, func(run func() error) error { return run() })
	var r Result
	for _, p := range producers {
		r.Ack = append(r.Ack, p.latencies...)
	}
	for _, c := range consumers {
		r.EndToEnd = append(r.EndToEnd, c.latencies...)
	}
	slices.Sort(r.Ack)
	slices.Sort(r.EndToEnd)
	return r, err
}

// poisson sends requests at random intervals until end. Latency counts from when a request is due.
func (p *producer) poisson(ctx context.Context, rate float64, end time.Time, timed bool) error {
	for due := time.Now(); ; {
		due = due.Add(time.Duration(p.random.ExpFloat64() / rate * float64(time.Second)))
		if due.After(end) {
			return nil
		}
		wait := time.Until(due)
		if wait > 0 {
			env.Sleep(ctx, env.System().Clock, wait)
		}
		s := untimed
		if timed {
			s = stamp(due.Sub(origin))
		}
		if err := p.send(p.nextPartition(), recordsPerKB+p.random.IntN(3*recordsPerKB+1), s); err != nil {
			return err
		}
		if timed {
			p.latencies = append(p.latencies, time.Since(due))
		}
	}
}

// Fill writes about the given bytes as batches of 1 KB, each to a random partition.
func (t Topic) Fill(ctx context.Context, producers int, bytes int64) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	all, err := t.newProducers(ctx, producers)
	if err != nil {
		return err
	}
	return each(ctx, fail, all, func(p *producer) error {
		for range max(bytes/1000/int64(producers), 1) {
			if err := p.send(rand.Int32N(t.Partitions), recordsPerKB, untimed); err != nil {
				return err
			}
		}
		return nil
	})
}

// MarkEnd appends the record at which consumers stop to each partition.
func (t Topic) MarkEnd(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p, err := t.newProducer(ctx, 0)
	if err != nil {
		return err
	}
	for partition := range t.Partitions {
		p.add(partition, 1, endMarker)
	}
	return p.flush()
}

// FanOut has each consumer read the whole topic up to the records of MarkEnd. It returns the bytes of batches that all have read.
func (t Topic) FanOut(ctx context.Context, consumers int, meter Meter) (bytes int64, err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	all, err := t.newConsumers(ctx, consumers, 1)
	if err != nil {
		return 0, err
	}
	err = meter(func() error { return each(ctx, fail, all, (*consumer).readToEnd) })
	for _, c := range all {
		bytes += c.bytes
	}
	return bytes, err
}

// each runs all clients concurrently. The first error cancels ctx, which closes all connections.
func each[T any](ctx context.Context, fail context.CancelCauseFunc, clients []T, run func(T) error) error {
	var running sync.WaitGroup
	for _, client := range clients {
		running.Go(func() {
			if err := run(client); err != nil {
				fail(err)
			}
		})
	}
	running.Wait()
	return context.Cause(ctx)
}

// dial opens a connection that closes when ctx ends.
func (t Topic) dial(ctx context.Context) (*rawconn.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", t.Broker)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	options := rawconn.Options{ClientID: "streambus-bench", MaxResponseBytes: 2 * fetchMaxBytes, ReuseBuffer: true}
	return rawconn.New(bufio.NewReaderSize(c, 16<<10), c, options), nil
}
