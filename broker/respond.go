package broker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/gather"
	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/internal/disk/pagecache"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/certs"
)

const (
	// writeBatchBytes is the size at which a batch of responses is written, even if more responses are ready.
	writeBatchBytes = 64 << 10
	// maxBufferBytes is the usual limit of the buffer that collects responses and small spans; see responsePool.bufferAllowance.
	maxBufferBytes = 256 << 10
)

// write sends responses from the head of the queue until it reaches an incomplete request. It may block on the socket.
// Only the goroutine that set c.writing may call it.
func (c *conn) write() { c.writeWhile(func() bool { return true }, (*request).fitsBatch) }

// writeReady is the variant of write that runs as a task. Tasks share a few goroutines, so one slow client must not
// block them. It therefore writes only responses that are known to fit into the socket's send buffer, and starts a
// goroutine for the others.
func (c *conn) writeReady() { c.writeWhile(c.canWriteWithoutBlocking, (*request).fitsInlineBatch) }

const (
	// inlineBytes is the number of bytes that always fit into an empty socket send buffer.
	inlineBytes = 4 << 10
	// inlineWrites limits the number of writes for those bytes, because each write takes 1 to 2 KB of the buffer as
	// overhead.
	inlineWrites = 4
	// A send buffer of at least largeSendBuffer bytes, which is typical, holds largeFactor times as many bytes and
	// writes.
	largeSendBuffer = 80 << 10
	largeFactor     = 4
)

// unreadBytes counts the data written since the socket's send buffer was last known to be empty. It is an upper bound
// on the buffer's contents, and lets a task decide without a system call that a write will not block. Only the writer
// uses it.
type unreadBytes struct {
	bytes, writes int
	large         bool // the send buffer had at least largeSendBuffer bytes at that time
}

func (u *unreadBytes) add(bytes int) {
	u.bytes += bytes
	u.writes++
}

// fits reports whether this many more bytes are certain to fit into the send buffer, provided that the kernel is not
// short of memory.
func (u *unreadBytes) fits(bytes int) bool {
	factor := 1
	if u.large {
		factor = largeFactor
	}
	return u.writes < factor*inlineWrites && bytes <= factor*inlineBytes-u.bytes
}

// canWriteWithoutBlocking reports whether the next response can be written without waiting for the client. It also
// returns true if no response is ready. When the estimate in unreadBytes is used up, it checks whether the send buffer
// has emptied, and resets the estimate if so.
func (c *conn) canWriteWithoutBlocking() bool {
	c.mu.Lock()
	r := c.head
	none := c.closed || r == nil || !r.done
	bytes := math.MaxInt
	if !none {
		bytes = r.maxSize()
	}
	c.mu.Unlock()
	if none || c.socket.unread.fits(bytes) {
		return true
	}
	if bytes > largeFactor*inlineBytes || !c.socketDrained() {
		return false
	}
	c.socket.unread = unreadBytes{large: sendBufferSize(c.raw) >= largeSendBuffer}
	return c.socket.unread.fits(bytes)
}

// maxSize returns an upper bound on the size of the response, which may not be encoded yet.
func (r *request) maxSize() int {
	if r.chunks != nil || r.resp == nil {
		return r.size
	}
	return r.respLimit
}

// maxEncodedSize returns an upper bound on a response's encoded size. It estimates only the responses that other
// goroutines complete in large numbers, and returns math.MaxInt32 for all others.
func maxEncodedSize(resp responseBody) int {
	switch p := resp.(type) {
	case *kafkaproto.ProduceResponse:
		return maxProduceSize(p)
	case *kmsg.JoinGroupResponse:
		if len(p.Members) == 0 {
			return groupResponseOverhead + len(textOf(p.ProtocolType)) + len(textOf(p.Protocol)) + len(p.LeaderID) + len(p.MemberID)
		}
	case *kmsg.SyncGroupResponse:
		return groupResponseOverhead + len(textOf(p.ProtocolType)) + len(textOf(p.Protocol)) + len(p.MemberAssignment)
	}
	return math.MaxInt32
}

// maxProduceSize is maxEncodedSize for Produce. A response with errors has no bound, because messages and leader
// addresses can have any length.
func maxProduceSize(resp *kafkaproto.ProduceResponse) int {
	const headerBytes, topicBytes, partitionBytes = 32, 32, 40
	size := headerBytes
	for _, t := range resp.Topics {
		size += topicBytes + len(t.Topic) + len(t.Partitions)*partitionBytes
		for i := range t.Partitions {
			if t.Partitions[i].ErrorCode != 0 {
				return math.MaxInt32
			}
		}
	}
	return size
}

// groupResponseOverhead is an upper bound on the size of a JoinGroup or SyncGroup response, excluding its strings,
// members and assignment.
const groupResponseOverhead = 64

// batchSize returns the size that a response contributes to a write batch. A response without an estimate counts as
// small. That is safe, because fitsInlineBatch never accepts one.
func (r *request) batchSize() int {
	const small = 128
	if size := r.maxSize(); size < math.MaxInt32 {
		return max(size, small)
	}
	return max(r.size, small)
}

// fitsBatch reports whether the response may join a batch of the given size.
func (r *request) fitsBatch(bytes int) bool { return bytes < writeBatchBytes }

// fitsInlineBatch is fitsBatch for tasks: the whole batch must fit into the socket's send buffer.
func (r *request) fitsInlineBatch(bytes int) bool {
	return r.conn.socket.unread.fits(bytes + r.maxSize())
}

// writeWhile is the writer's loop. It sends batches of responses while mayWrite returns true, and otherwise hands the
// writer role to a new goroutine. fits decides whether a response joins a batch of the given size.
func (c *conn) writeWhile(mayWrite func() bool, fits func(r *request, bytes int) bool) {
	defer func() {
		if p := recover(); p != nil {
			c.s.logPanic(p, "peer", c.remote)
			c.close(fmt.Errorf("internal error while writing a response: %v", p))
			c.stopWriting()
		}
	}()
	w := responseWriter{c: c}
	defer w.free()
	for {
		if !mayWrite() {
			go c.write()
			return
		}
		batch := c.takeReady(fits)
		if batch == nil {
			return
		}
		err := w.send(batch)
		c.batchSent(batch)
		if err != nil {
			c.close(err)
			c.stopWriting()
			return
		}
	}
}

// takeReady removes the next batch of completed requests from the head of the queue, and returns it as a linked list.
// If there is none, it returns nil and the caller is no longer the writer.
func (c *conn) takeReady(fits func(r *request, bytes int) bool) *request {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.head == nil || !c.head.done {
		c.writing = false
		c.changed.Broadcast()
		return nil
	}
	first, last, bytes := c.head, c.head, c.head.batchSize()
	for n := last.next; n != nil && n.done && fits(n, bytes); n = n.next {
		last = n
		bytes += n.batchSize()
	}
	c.head = last.next
	if c.head == nil {
		c.tail = nil
	}
	last.next = nil
	// These requests still count towards the queue limits until batchSent is called.
	return first
}

// batchSent reports metrics and frees queue space after a batch has been written, or its write has failed.
func (c *conn) batchSent(batch *request) {
	now := c.s.env.Clock.Now()
	c.lastActive.Store(monotime.Of(now))
	count, pending, bytes := 0, 0, 0
	for r := batch; r != nil; r = r.next {
		count++
		pending += r.size
		bytes += r.bytesOut
		if event := c.s.events.Request; event != nil {
			event(RequestEvent{
				Received: r.received, ClientID: r.header.ClientID, Remote: c.remote, Trace: r.trace, FromFollower: r.fromFollower(),
				Listener: c.listener, Key: r.api.key, Version: r.header.Version, BytesIn: r.bytesIn, BytesOut: r.bytesOut,
				Local: r.localTime(), Handling: r.completedAt.Sub(r.received), Total: now.Sub(r.received),
			})
		}
	}
	c.s.counters.bytesOut.Add(int64(bytes))
	c.mu.Lock()
	c.queued -= count
	c.pendingBytes -= pending
	c.changed.Broadcast()
	c.mu.Unlock()
}

// stopWriting gives up the writer role after the connection has been closed.
func (c *conn) stopWriting() {
	c.mu.Lock()
	c.writing = false
	c.changed.Broadcast()
	c.mu.Unlock()
}

// discard releases the log reads and the memory charges of a response that has been sent or dropped.
func (r *request) discard() {
	if r.onReleased != nil {
		r.onReleased()
		r.onReleased = nil
	}
	if r.charged > 0 {
		r.responsePool().release(r.charged)
		r.charged = 0
	}
	r.conn.memory.release(r)
	r.chunks, r.resp = nil, nil
}

// responseWriter writes batches of responses. It collects small responses and spans in buf, which it takes from a pool
// on first use.
type responseWriter struct {
	c   *conn
	buf []byte

	limit   int           // maximum size of buf for the current response
	plan    *gather.Plan  // spans that have space reserved in buf but have not been read yet; may be nil
	filled  int           // length of buf before the first planned span
	pool    *responsePool // the pool that buf is charged to
	charged int
}

// chargeBuffer charges the write buffer to r's response pool until free is called. The smallest buffer size is not
// charged.
func (w *responseWriter) chargeBuffer(r *request, bytes int) {
	if bytes <= max(w.charged, bufferpool.MinBytes) {
		return
	}
	if w.pool == nil {
		w.pool = r.responsePool()
	}
	w.pool.charge(bytes - w.charged)
	w.charged = bytes
}

// loadAheadBytes is how much of a response is loaded from the disk before it is sent.
const loadAheadBytes = 4 << 20

// loadChunks brings the spans of the leading chunks into the page cache, and returns the number of the other chunks.
func loadChunks(chunks []kafkaproto.Chunk) (unloaded int) {
	var loader pagecache.Loader
	for bytes := 0; len(chunks) > 0 && bytes < loadAheadBytes; chunks = chunks[1:] {
		loader.Add(chunks[0].Span)
		bytes += chunks[0].Span.Len
	}
	loader.Flush()
	return len(chunks)
}

func (w *responseWriter) free() {
	if w.pool != nil {
		w.pool.release(w.charged)
	}
	if w.buf != nil {
		bufferpool.Put(w.buf)
		w.buf = nil
	}
}

// send writes a batch of responses, and discards each of them. If one fails, the responses before it are still written,
// and its error is returned.
func (w *responseWriter) send(batch *request) error {
	w.c.sendingSince.Store(w.c.instant())
	defer w.c.sendingSince.Store(0)
	var failed error
	for r := batch; r != nil; r = r.next {
		if failed == nil {
			failed = w.add(r)
		}
		// The decoded request stays in memory until its batch has been sent, so flush before its admission is released.
		if failed == nil && r.admission.Load() != nil {
			failed = w.flush()
		}
		r.discard()
	}
	if err := w.flush(); err != nil && failed == nil {
		failed = err
	}
	w.c.cork(false)
	return failed
}

// add buffers or writes one response. A request without a response (acks=0) adds nothing.
func (w *responseWriter) add(r *request) error {
	switch {
	case r.chunks != nil:
		r.bytesOut = r.size
		w.limit = r.responsePool().bufferAllowance(r.size, len(r.chunks))
		w.chargeBuffer(r, bufferpool.Capacity(min(r.size, w.limit)))
		return w.addChunks(r)
	case r.resp != nil:
		return w.addResponse(r)
	}
	return nil
}

// addResponse encodes the size prefix, the header and the body into the buffer.
func (w *responseWriter) addResponse(r *request) error {
	if w.buf == nil {
		w.buf = bufferpool.Get(bufferpool.MinBytes)[:0]
	}
	start := len(w.buf)
	b := append(w.buf, 0, 0, 0, 0)
	b = kafkaproto.AppendResponseHeader(b, r.header.Key, r.headerVersion, r.header.CorrelationID)
	if b = r.resp.AppendTo(b); b == nil {
		return fmt.Errorf("cannot encode the %s response: a string is longer than %d bytes", r.api.name, math.MaxInt16)
	}
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	w.buf = b
	w.chargeBuffer(r, cap(b))
	r.bytesOut = len(b) - start
	w.c.memory.noteResponse(r)
	if len(b) >= writeBatchBytes {
		return w.flush()
	}
	return nil
}

// addChunks sends a fetch response. Recent data goes out with vectored writes, and the remainder chunk by chunk.
func (w *responseWriter) addChunks(r *request) (err error) {
	unloaded := len(r.chunks)
	for chunks := r.chunks; len(chunks) > 0; chunks = chunks[1:] {
		if chunks, err = w.writeVectored(r, chunks); err != nil {
			return err
		}
		if len(chunks) == 0 {
			break
		}
		if len(chunks) <= unloaded {
			unloaded = loadChunks(chunks)
		}
		if err := w.addChunk(r, chunks[0]); err != nil {
			return err
		}
	}
	return w.readPlanned() // before the response releases its files
}

// addChunk copies a small chunk to the buffer. It sends a large span with sendfile, and a gateway's pipe with splice.
func (w *responseWriter) addChunk(r *request, chunk kafkaproto.Chunk) (err error) {
	switch pipe, piped := chunk.Span.File.(*env.Pipe); {
	case piped:
		w.c.cork(true)
		if err = w.flush(); err == nil {
			err = w.c.sendPipe(pipe)
		}
	case chunk.Span.File == nil && len(chunk.Bytes) < writeBatchBytes:
		err = w.buffer(chunk.Bytes)
	case chunk.Span.File == nil:
		if err = w.flush(); err == nil {
			err = w.write(chunk.Bytes)
		}
	case w.c.sendsFile(chunk.Span, r.bulk):
		w.c.cork(true)
		if err = w.flush(); err == nil {
			err = w.c.sendfile(chunk.Span)
		}
	default:
		if w.limit == gatherBufferBytes {
			w.grow(min(r.size, w.limit)) // in one step
		}
		err = w.bufferSpan(chunk.Span)
	}
	return err
}

// buffer appends b to the buffer.
func (w *responseWriter) buffer(b []byte) error {
	if err := w.ensureSpace(len(b)); err != nil {
		return err
	}
	w.buf = append(w.buf, b...)
	return nil
}

// bufferSpan adds a span to the buffer. It copies a span that is in memory, and reserves space for a file span, which
// readPlanned fills later. A large env.Memory is written directly.
func (w *responseWriter) bufferSpan(span env.Span) error {
	if m, ok := span.File.(*env.Memory); ok && span.Len >= writeBatchBytes {
		if err := w.flush(); err != nil {
			return err
		}
		return w.write(m.Bytes(span.Pos, span.Len))
	}
	for span.Len > 0 {
		n := min(span.Len, w.limit)
		if err := w.ensureSpace(n); err != nil {
			return err
		}
		if inMemory(span) {
			if _, err := span.File.ReadAt(w.buf[len(w.buf):][:n], span.Pos); err != nil {
				return err
			}
		} else {
			if w.plan == nil {
				w.plan = gather.NewPlan()
				w.filled = len(w.buf)
			}
			w.plan.Add(env.Span{File: span.File, Pos: span.Pos, Len: n}, len(w.buf))
		}
		w.buf = w.buf[:len(w.buf)+n]
		span.Pos += int64(n)
		span.Len -= n
	}
	return nil
}

func inMemory(span env.Span) bool {
	v, ok := span.File.(env.Viewer)
	return ok && v.InMemory()
}

// readPlanned reads the file spans for which space is reserved in the buffer.
func (w *responseWriter) readPlanned() error {
	if w.plan == nil {
		return nil
	}
	err := w.plan.Execute(w.buf, readSpan)
	w.plan = nil
	if err != nil {
		w.buf = w.buf[:w.filled] // the remainder may hold another client's data
	}
	return err
}

// readSpan fills p from the start of a span.
func readSpan(p []byte, span env.Span) error {
	if n, err := span.File.ReadAt(p, span.Pos); n < len(p) {
		return fmt.Errorf("cannot read %s at %d: %w", span.File.Name(), span.Pos, err)
	}
	return nil
}

// ensureSpace makes space for n more bytes, by flushing the buffer or by replacing it with a larger one.
func (w *responseWriter) ensureSpace(n int) error {
	if len(w.buf)+n > w.limit {
		if err := w.flush(); err != nil {
			return err
		}
	}
	w.grow(len(w.buf) + n)
	return nil
}

// grow gives the buffer a capacity of at least size.
func (w *responseWriter) grow(size int) {
	if old := w.buf; cap(old) < size {
		w.buf = append(bufferpool.Get(size)[:0], old...)
		bufferpool.Put(old)
	}
}

// flush writes the buffer.
func (w *responseWriter) flush() error {
	if err := w.readPlanned(); err != nil || len(w.buf) == 0 {
		return err
	}
	err := w.write(w.buf)
	w.buf = w.buf[:0]
	if cap(w.buf) > gatherBufferBytes { // must not outlive the admission of its response
		w.buf = nil
	}
	return err
}

// write writes b in chunks of 1 MiB, and records progress after each. This keeps the sweeper from closing the
// connection of a client that reads a large response slowly.
func (w *responseWriter) write(b []byte) error {
	for len(b) > 0 {
		chunk := b[:min(len(b), 1<<20)]
		var err error
		if w.c.tls != nil {
			err = certs.Write(w.c.tls, chunk)
		} else {
			_, err = w.c.nc.Write(chunk)
		}
		if err != nil {
			return peerError(err)
		}
		w.c.socket.unread.add(len(chunk))
		b = b[len(chunk):]
		w.c.noteWriteProgress()
	}
	return nil
}

func (c *conn) sendPipe(pipe *env.Pipe) error {
	return peerError(pipe.SendTo(c.raw, func(n int) {
		c.socket.unread.add(n)
		c.noteWriteProgress()
	}))
}

func (c *conn) noteWriteProgress() { c.sendingSince.Store(c.instant()) }

// peerError returns errPeerClosed, which is not logged as a warning, if a write failed because the connection ended.
func peerError(err error) error {
	for _, ended := range []error{net.ErrClosed, io.ErrClosedPipe, syscall.EPIPE, syscall.ECONNRESET, os.ErrDeadlineExceeded} {
		if errors.Is(err, ended) {
			return errPeerClosed
		}
	}
	return err
}
