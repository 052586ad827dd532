// Package paced has clients that run at a fixed rate and use little CPU, so that they can share a small machine with the broker whose
// latency they measure.
//
// test/bench/compare drives them and creates their topics. Read producer.go first.
package paced

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"runtime"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/admin/bench"
)

// Topic is an existing topic whose partitions are all led by one broker.
type Topic struct {
	Broker, Name string
	Partitions   int32
	ValueBytes   int // of a produced record; default 500
}

// Sample is one acknowledged request.
type Sample struct {
	Due     time.Time
	Latency time.Duration // from Due
}

const (
	defaultValueBytes = 500
	produceVersion    = 8 // the last one without tagged fields
	correlationAt     = 8 // in a request frame
	// drainTimeout limits the wait for the last responses.
	drainTimeout = 30 * time.Second
)

// Produce sends requests of one record with acks=all to the partitions in turn, until ctx ends. The loop is open: a request is sent
// when it is due, however many have no response yet. Any error fails the load.
//
// One thread sends and receives, and sleeps in select(2). Go's timers are up to a millisecond late, and its poller wakes a second thread.
func (t Topic) Produce(ctx context.Context, perSecond int) (samples []Sample, err error) {
	conn, err := net.Dial("tcp", t.Broker)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return nil, err
	}
	p := &producer{frames: t.frames(), interval: time.Second / time.Duration(perSecond)}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread and its priority end with the goroutine
		raisePriority()
		var err error
		controlErr := raw.Control(func(fd uintptr) { err = p.run(ctx, int(fd)) })
		done <- errors.Join(controlErr, err)
	}()
	if err := <-done; err != nil {
		return nil, fmt.Errorf("produce to %s: %w", t.Name, err)
	}
	return p.samples, nil
}

// raisePriority keeps the broker from delaying this thread, as if it ran on another machine. Without the privilege it does nothing.
func raisePriority() {
	if runtime.GOOS == "linux" { // elsewhere the call applies to the whole process
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, -15)
	}
}

// frames returns a request for each partition.
func (t Topic) frames() (frames [][]byte) {
	const lengthAt, lengthEnd, crcAt, crcEnd = 8, 12, 17, 21
	now := time.Now().UnixMilli()
	record := kmsg.Record{Value: bench.DistinctValues(cmp.Or(t.ValueBytes, defaultValueBytes))()}
	record.Length = int32(len(record.AppendTo(nil)) - 1) // without the length itself
	header := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil),
	}
	batch := header.AppendTo(nil)
	binary.BigEndian.PutUint32(batch[lengthAt:], uint32(len(batch)-lengthEnd))
	binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	for partition := range t.Partitions {
		req := &kmsg.ProduceRequest{Version: produceVersion, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: t.Name, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}},
		}}
		frames = append(frames, kmsg.NewRequestFormatter(kmsg.FormatterClientID("paced")).AppendRequest(nil, req, 0))
	}
	return frames
}

type producer struct {
	frames   [][]byte
	interval time.Duration
	start    time.Time
	queued   int    // requests so far
	out      []byte // queued and not written yet
	in       []byte // received and not parsed yet
	response kmsg.ProduceResponse
	samples  []Sample
}

func (p *producer) due(request int) time.Time {
	return p.start.Add(time.Duration(request) * p.interval)
}

func (p *producer) run(ctx context.Context, fd int) error {
	if fd >= unix.FD_SETSIZE {
		return fmt.Errorf("descriptor %d is too high for select", fd)
	}
	p.start = time.Now()
	p.in = make([]byte, 0, 64<<10)
	for ctx.Err() == nil {
		for now := time.Now(); !p.due(p.queued).After(now); p.queued++ {
			at := len(p.out)
			p.out = append(p.out, p.frames[p.queued%len(p.frames)]...)
			binary.BigEndian.PutUint32(p.out[at+correlationAt:], uint32(p.queued))
		}
		if err := p.exchange(fd, p.due(p.queued)); err != nil {
			return err
		}
	}
	for deadline := time.Now().Add(drainTimeout); len(p.samples) < p.queued; {
		if time.Now().After(deadline) {
			return fmt.Errorf("%d requests had no response within %s", p.queued-len(p.samples), drainTimeout)
		}
		if err := p.exchange(fd, time.Now().Add(p.interval)); err != nil {
			return err
		}
	}
	return nil
}

// exchange writes as much as the socket accepts, and waits until responses arrive or the deadline passes.
func (p *producer) exchange(fd int, deadline time.Time) error {
	if len(p.out) > 0 {
		n, err := unix.Write(fd, p.out)
		if err != nil && !isTemporary(err) {
			return err
		}
		p.out = p.out[:copy(p.out, p.out[max(n, 0):])]
	}
	var readable unix.FdSet
	readable.Set(fd)
	timeout := unix.NsecToTimeval(int64(max(time.Until(deadline), 0)))
	n, err := unix.Select(fd+1, &readable, nil, nil, &timeout)
	if err == nil && n > 0 {
		err = p.receive(fd)
	}
	if isTemporary(err) {
		return nil
	}
	return err
}

func isTemporary(err error) bool { return errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) }

func (p *producer) receive(fd int) error {
	n, err := unix.Read(fd, p.in[len(p.in):cap(p.in)])
	if err != nil {
		return err
	}
	if n == 0 {
		return io.ErrUnexpectedEOF
	}
	now := time.Now()
	rest := p.in[:len(p.in)+n]
	for len(rest) >= 4 {
		end := 4 + int(binary.BigEndian.Uint32(rest))
		if end < 8 || end > cap(p.in) {
			return fmt.Errorf("invalid response size of %d bytes", end-4)
		}
		if end > len(rest) {
			break
		}
		if err := p.check(rest[4:end]); err != nil {
			return err
		}
		due := p.due(len(p.samples))
		p.samples = append(p.samples, Sample{due, now.Sub(due)})
		rest = rest[end:]
	}
	p.in = append(p.in[:0], rest...)
	return nil
}

// check verifies that a response acknowledges the oldest pending request.
func (p *producer) check(frame []byte) error {
	if id := int(binary.BigEndian.Uint32(frame)); id != len(p.samples) {
		return fmt.Errorf("response to request %d instead of %d", id, len(p.samples))
	}
	p.response.Version = produceVersion
	if err := p.response.UnsafeReadFrom(frame[4:]); err != nil {
		return err
	}
	if len(p.response.Topics) != 1 || len(p.response.Topics[0].Partitions) != 1 {
		return errors.New("the response is not for one partition")
	}
	return kerr.ErrorForCode(p.response.Topics[0].Partitions[0].ErrorCode)
}
