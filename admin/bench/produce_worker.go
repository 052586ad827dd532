package bench

import (
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/twmb/franz-go/pkg/kerr"
)

// produceWorker is one connection under load: one goroutine writes, one reads. They share sent, answered and due.
type produceWorker struct {
	load    *produceLoad
	conn    *conn
	version int16
	frames  []produceFrame // one for each partition, used in turn
	errorAt int

	interval time.Duration // between two requests when there is a rate; 0: none
	offset   time.Duration // of the first request, so that connections don't all send at the same time

	sent     atomic.Int64   // requests written, by the writer
	answered atomic.Int64   // by the reader
	good     atomic.Int64   // acknowledged; with acks 0: written
	due      []atomic.Int64 // since load.start, when request i was (to be) sent, at i mod len
	wake     chan struct{}  // the reader has made room
	done     atomic.Bool    // the writer has ended

	histogram *hdrhistogram.Histogram // the reader's; read when the worker has ended

	// The writer's buffers. It copies heads and small batches to buf. iov refers to large batches where they are.
	buf []byte
	iov net.Buffers
}

// copyBelow is the size below which copying a batch is cheaper than a separate entry in writev.
const copyBelow = 8 << 10

func (l *produceWorker) pace(o ProduceOptions, i, of int) {
	if o.Rate <= 0 {
		return
	}
	perWorker := o.Rate / float64(o.BatchRecords) / float64(of)
	l.interval = time.Duration(float64(time.Second) / perWorker)
	l.offset = l.interval * time.Duration(i) / time.Duration(of)
}

func (l *produceWorker) run() {
	var reader sync.WaitGroup
	if l.load.o.Acks != 0 {
		reader.Go(l.readAll)
	}
	l.writeAll()
	l.done.Store(true)
	if l.sent.Load() == l.answered.Load() || l.load.o.Acks == 0 {
		// No more answers can come. A deadline in the past ends the reader's wait.
		_ = l.conn.nc.SetReadDeadline(time.Now())
	}
	reader.Wait()
}

func (l *produceWorker) writeAll() {
	for !l.load.stopped() {
		n := l.room()
		if n == 0 {
			return
		}
		if n = l.load.claim(n); n == 0 {
			return
		}
		if err := l.write(n); err != nil {
			l.fail(err)
			return
		}
	}
}

// room waits until requests may be sent. It returns how many, or 0 at the end of the run.
func (l *produceWorker) room() int {
	for {
		free := l.load.o.InFlight
		if l.load.o.Acks != 0 {
			free -= int(l.sent.Load() - l.answered.Load())
		}
		if free > 0 && l.interval > 0 {
			if free = min(free, l.waitDue()); free == 0 {
				return 0
			}
		}
		if free > 0 {
			return free
		}
		select {
		case <-l.wake:
		case <-l.load.stop:
			return 0
		}
	}
}

// waitDue waits until the next request is due. It returns how many are.
func (l *produceWorker) waitDue() int {
	next := l.dueTime(l.sent.Load())
	if !newPacer(l.load.start, l.interval, l.load.stop).until(next) {
		return 0
	}
	return 1 + int((time.Since(l.load.start)-next)/l.interval)
}

func (l *produceWorker) dueTime(i int64) time.Duration {
	return l.offset + time.Duration(i)*l.interval
}

// write sends n requests with one system call.
func (l *produceWorker) write(n int) error {
	now := int64(time.Since(l.load.start))
	sent := l.sent.Load()
	small := len(l.frames[0].batch) < copyBelow
	l.reserve(n, small)
	for i := range int64(n) {
		at := now
		if l.interval > 0 {
			at = int64(l.dueTime(sent + i)) // not when it was sent: the wait for room is part of the latency
		}
		l.due[(sent+i)%int64(len(l.due))].Store(at)
		l.add(l.frames[(sent+i)%int64(len(l.frames))], int32(sent+i), small)
	}
	// Before the write, because the response may come before the write returns.
	l.sent.Add(int64(n))
	err := l.flush(small)
	if err == nil && l.load.o.Acks == 0 {
		l.good.Add(int64(n))
	}
	return err
}

// reserve makes buf large enough for n requests, because iov points into it while it is filled.
func (l *produceWorker) reserve(n int, small bool) {
	need := 0
	for _, f := range l.frames {
		size := len(f.head)
		if small {
			size = f.size()
		}
		need = max(need, size)
	}
	if need *= n; cap(l.buf) < need {
		l.buf = make([]byte, 0, need)
	}
	l.buf = l.buf[:0]
}

func (l *produceWorker) add(f produceFrame, correlation int32, small bool) {
	at := len(l.buf)
	l.buf = f.appendHead(l.buf, correlation)
	if small {
		l.buf = append(append(l.buf, f.batch...), f.tail...)
		return
	}
	l.iov = append(l.iov, l.buf[at:], f.batch)
	if len(f.tail) > 0 {
		l.iov = append(l.iov, f.tail)
	}
}

func (l *produceWorker) flush(small bool) error {
	if small {
		_, err := l.conn.nc.Write(l.buf)
		return err
	}
	iov := l.iov // a copy: WriteTo consumes the slice
	_, err := iov.WriteTo(l.conn.nc)
	clear(l.iov)
	l.iov = l.iov[:0]
	return err
}

// fail ends the run, unless it is already ending.
func (l *produceWorker) fail(err error) {
	if l.load.stopped() && l.sent.Load() == l.answered.Load() {
		return
	}
	l.load.errors.note(fmt.Errorf("produce: %w", noEOF(err)), true)
	l.load.halt()
	_ = l.conn.nc.Close() // ends the wait of the worker's other goroutine
}

func (l *produceWorker) readAll() {
	for {
		body, err := l.peekAnswer()
		if err != nil {
			if !l.idle() {
				l.fail(err)
			}
			return
		}
		l.take(body)
		if _, err := l.conn.rd.Discard(4 + len(body)); err != nil {
			l.fail(err)
			return
		}
		if l.idle() {
			return
		}
		if l.conn.rd.Buffered() == 0 { // wake the writer once for all responses that have arrived
			select {
			case l.wake <- struct{}{}:
			default:
			}
		}
	}
}

// idle reports whether every request has been answered and no other will be sent.
func (l *produceWorker) idle() bool {
	return l.done.Load() && l.sent.Load() == l.answered.Load()
}

// peekAnswer returns the next response, beginning with its correlation id. It is valid until the next read.
func (l *produceWorker) peekAnswer() ([]byte, error) {
	size, err := l.conn.rd.Peek(4)
	if err != nil {
		return nil, err
	}
	n := int(int32(binary.BigEndian.Uint32(size)))
	if n < 4 || 4+n > l.conn.rd.Size() {
		return nil, fmt.Errorf("invalid Produce response size of %d bytes", n)
	}
	frame, err := l.conn.rd.Peek(4 + n)
	if err != nil {
		return nil, err
	}
	return frame[4:], nil
}

// take records one answer.
func (l *produceWorker) take(body []byte) {
	i := l.answered.Load()
	due := l.due[i%int64(len(l.due))].Load()
	if id := int32(binary.BigEndian.Uint32(body)); id != int32(i) {
		l.fail(fmt.Errorf("response to request %d instead of %d: out of order", id, int32(i)))
	}
	err := l.check(body)
	l.answered.Add(1)
	if err != nil {
		if !l.load.errors.note(fmt.Errorf("produce: %w", err), !kerr.IsRetriable(err)) {
			l.load.halt()
		}
		return
	}
	l.good.Add(1)
	if due >= l.load.measured.Load() {
		record(l.histogram, time.Since(l.load.start)-time.Duration(due))
	}
}

func (l *produceWorker) check(body []byte) error {
	if at := l.errorAt; len(body) >= at+2 && body[at] == 0 && body[at+1] == 0 {
		return nil
	}
	return produceError(l.version, body)
}
