package broker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/gather"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/certs"
)

const (
	// writeBatchBytes is the size from which a batch of answers is written, although more answers are ready.
	writeBatchBytes = 64 << 10
	// maxBufferBytes is the usual limit of the buffer that collects responses and small spans; see responsePool.bufferAllowance.
	maxBufferBytes = 256 << 10
)

// write sends answers from the head of the queue until the next one is not ready. Only one goroutine writes at a time: the one that
// set c.writing.
func (c *conn) write() { c.writeWhile(func() bool { return true }, (*request).fitsBatch) }

// writeReady is write as a task: it writes only what the socket has room for, and starts a goroutine for the rest, because a task must
// not wait for a client that reads slowly.
func (c *conn) writeReady() { c.writeWhile(c.writesWithoutWaiting, (*request).fitsInlineBatch) }

const (
	// inlineBytes is how many bytes always fit into the buffer of a socket whose client has read everything before.
	inlineBytes = 4 << 10
	// inlineWrites limits the writes that these bytes may come in, because each write uses a kilobyte or two of the buffer besides its bytes.
	inlineWrites = 4
	// A send buffer of largeSendBuffer bytes, which is usual, takes largeFactor times as much.
	largeSendBuffer = 80 << 10
	largeFactor     = 4
)

// unreadBytes is what was written since the client was last known to have read everything. Only the writer uses it.
type unreadBytes struct {
	bytes, writes int
	large         bool // the socket had largeSendBuffer then
}

func (u *unreadBytes) add(bytes int) {
	u.bytes += bytes
	u.writes++
}

// hasRoomFor says whether so many more bytes fit into the socket's buffer, unless the kernel is short of memory. It makes no system call.
func (u *unreadBytes) hasRoomFor(bytes int) bool {
	factor := 1
	if u.large {
		factor = largeFactor
	}
	return u.writes < factor*inlineWrites && bytes <= factor*inlineBytes-u.bytes
}

// writesWithoutWaiting says whether the next answer can be written without waiting for the client. It is also true if no answer is ready.
func (c *conn) writesWithoutWaiting() bool {
	c.mu.Lock()
	r := c.head
	none := c.closed || r == nil || !r.done
	bytes := math.MaxInt
	if !none && r.err == nil {
		bytes = r.maxSize()
	}
	c.mu.Unlock()
	if none || c.socket.unread.hasRoomFor(bytes) {
		return true
	}
	if bytes > largeFactor*inlineBytes || !c.socketDrained() {
		return false
	}
	c.socket.unread = unreadBytes{large: sendBufferSize(c.raw) >= largeSendBuffer}
	return c.socket.unread.hasRoomFor(bytes)
}

// maxSize is an upper limit of the size of a response that may not be encoded yet.
func (r *request) maxSize() int {
	if r.chunks != nil || r.resp == nil {
		return r.size
	}
	return r.respLimit
}

// maxEncodedSize is an upper limit of a response's encoded size. It estimates only the responses that other goroutines complete in great
// numbers, and returns math.MaxInt32 for the rest.
func maxEncodedSize(resp appender) int {
	switch p := resp.(type) {
	case *kafkaproto.ProduceResponse:
		return maxProduceSize(p)
	case *kmsg.JoinGroupResponse:
		if len(p.Members) == 0 {
			return smallGroupAnswer + len(textOf(p.ProtocolType)) + len(textOf(p.Protocol)) + len(p.LeaderID) + len(p.MemberID)
		}
	case *kmsg.SyncGroupResponse:
		return smallGroupAnswer + len(textOf(p.ProtocolType)) + len(textOf(p.Protocol)) + len(p.MemberAssignment)
	}
	return math.MaxInt32
}

// maxProduceSize is maxEncodedSize for Produce. Errors come with messages and leader addresses of any length.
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

// smallGroupAnswer is more than the size of an answer to JoinGroup or SyncGroup without its texts, members and assignment.
const smallGroupAnswer = 64

// batchSize is the size with which a response counts towards a batch. One without an estimate counts as small; inline batches have none.
func (r *request) batchSize() int {
	const small = 128
	if size := r.maxSize(); size < math.MaxInt32 {
		return max(size, small)
	}
	return max(r.size, small)
}

// fitsBatch says whether an answer is added to a batch that has so many bytes already.
func (r *request) fitsBatch(bytes int) bool { return bytes < writeBatchBytes }

// fitsInlineBatch is fitsBatch for tasks, which must not wait for the client.
func (r *request) fitsInlineBatch(bytes int) bool {
	return r.err == nil && r.conn.socket.unread.hasRoomFor(bytes+r.maxSize())
}

// writeWhile sends answers in batches for as long as may returns true, and starts a goroutine for the rest. together says whether an
// answer belongs to a batch that has so many bytes already.
func (c *conn) writeWhile(may func() bool, together func(r *request, bytes int) bool) {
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
		if !may() {
			go c.write()
			return
		}
		batch := c.takeReady(together)
		if batch == nil {
			return
		}
		err := w.send(batch)
		c.sent(batch)
		if err != nil {
			c.close(err)
			c.stopWriting()
			return
		}
	}
}

// takeReady removes the next batch of answered requests from the queue. If there is none it returns nil, and the caller no longer owns
// the write side.
func (c *conn) takeReady(together func(r *request, bytes int) bool) *request {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.head == nil || !c.head.done {
		c.writing = false
		c.changed.Broadcast()
		return nil
	}
	first, last, bytes := c.head, c.head, c.head.batchSize()
	for n := last.next; n != nil && n.done && last.err == nil && together(n, bytes); n = n.next {
		last = n
		bytes += n.batchSize()
	}
	c.head = last.next
	if c.head == nil {
		c.tail = nil
	}
	last.next = nil
	// These requests count towards the limits of the queue until sent is called.
	return first
}

// sent is called when a batch was written, or failed.
func (c *conn) sent(batch *request) {
	now := c.s.env.Clock.Now()
	c.active.Store(now.UnixNano())
	count, pending, bytes := 0, 0, 0
	for r := batch; r != nil; r = r.next {
		count++
		pending += r.size
		bytes += r.sent
		if event := c.s.events.Request; event != nil {
			event(RequestEvent{
				Received: r.received, ClientID: r.header.ClientID, Remote: c.remote, Trace: r.trace, FromFollower: r.fromFollower(),
				Listener: c.listener, Key: r.api.key, Version: r.header.Version, BytesIn: r.bytesIn, BytesOut: r.sent,
				Local: r.local(), Handling: r.answered.Sub(r.received), Total: now.Sub(r.received),
			})
		}
	}
	c.s.counters.bytesOut.Add(int64(bytes))
	c.mu.Lock()
	c.queued -= count
	c.pending -= pending
	c.changed.Broadcast()
	c.mu.Unlock()
}

// stopWriting gives up the write side of a connection that was closed.
func (c *conn) stopWriting() {
	c.mu.Lock()
	c.writing = false
	c.changed.Broadcast()
	c.mu.Unlock()
}

// discard releases the memory and the reads of an answer that was sent or will not be.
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

// responseWriter writes a batch of answers. It collects small ones in buf, which is taken from a pool when it is needed.
type responseWriter struct {
	c      *conn
	buf    []byte
	unsent []kafkaproto.Chunk // the pieces of the current answer that were not sent; nil once the disk was asked for all of them
	untold env.File           // the last file of which the system could not tell what the page cache has

	limit   int           // of buf, for the current response
	plan    *gather.Plan  // spans that have a place in buf but are not read yet; may be nil
	filled  int           // length of buf before the first of them
	pool    *responsePool // that buf is charged to
	charged int
}

// chargeBuffer counts the buffer towards the pool of r until it is freed.
func (w *responseWriter) chargeBuffer(r *request, bytes int) {
	if bytes <= max(w.charged, 1<<minBufferBits) {
		return
	}
	if w.pool == nil {
		w.pool = r.responsePool()
	}
	w.pool.charge(bytes - w.charged)
	w.charged = bytes
}

// cachedAheadBytes is the distance after a cached piece of a file in which other pieces are taken for cached, too, without asking the
// system. The kernel evicts the oldest pages first, and pages next to each other are about equally old.
const cachedAheadBytes = 8 << 20

// notCached says whether a piece that will be sent next is missing from the page cache. It does not ask the system each time.
func (w *responseWriter) notCached(span env.Span) bool {
	last := &w.c.socket.lastCached
	distance := span.Pos + int64(span.Len) - last.Pos
	if span.File == last.File && span.Pos >= last.Pos && distance <= cachedAheadBytes {
		return false
	}
	if !w.c.cached(span) {
		return true
	}
	*last = span
	return false
}

// prefetchRest is called when a piece of an answer is not in the page cache. It asks the disk for all pieces that were not sent.
func (w *responseWriter) prefetchRest() {
	w.c.prefetch(w.unsent)
	w.unsent = nil
}

func (w *responseWriter) free() {
	if w.pool != nil {
		w.pool.release(w.charged)
	}
	if w.buf != nil {
		putBuffer(w.buf)
		w.buf = nil
	}
}

// send writes a list of answers. If one has an error, the answers before it are written, and the error is returned.
func (w *responseWriter) send(batch *request) error {
	w.c.sending.Store(w.c.s.env.Clock.Now().UnixNano())
	defer w.c.sending.Store(0)
	var failed error
	for r := batch; r != nil; r = r.next {
		if failed == nil {
			failed = w.add(r)
		}
		if failed == nil && r.admission.Load() != nil { // the decoded request stays in memory until its batch is sent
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

func (w *responseWriter) add(r *request) error {
	switch {
	case r.err != nil:
		return r.err
	case r.chunks != nil:
		r.sent = r.size
		w.limit = r.responsePool().bufferAllowance(r.size, len(r.chunks))
		w.chargeBuffer(r, 1<<(minBufferBits+bufferClass(min(r.size, w.limit))))
		return w.addChunks(r)
	case r.resp != nil:
		return w.addResponse(r)
	}
	return nil
}

func (w *responseWriter) addResponse(r *request) error {
	if w.buf == nil {
		w.buf = getBuffer(1 << minBufferBits)[:0]
	}
	start := len(w.buf)
	b := append(w.buf, 0, 0, 0, 0)
	b = kafkaproto.AppendResponseHeader(b, r.header.Key, r.headerFor, r.header.CorrelationID)
	if b = r.resp.AppendTo(b); b == nil {
		return fmt.Errorf("cannot encode the %s response: a string is longer than %d bytes", r.api.name, math.MaxInt16)
	}
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	w.buf = b
	w.chargeBuffer(r, cap(b))
	r.sent = len(b) - start
	w.c.memory.noteResponse(r)
	if len(b) >= writeBatchBytes {
		return w.flush()
	}
	return nil
}

// addChunks sends a fetch response. Recent data goes out with vectored writes, and the remainder chunk by chunk.
func (w *responseWriter) addChunks(r *request) (err error) {
	w.unsent = r.chunks
	defer func() { w.unsent = nil }()
	for chunks := r.chunks; len(chunks) > 0; chunks = chunks[1:] {
		if chunks, err = w.writeVectored(r, chunks); err != nil {
			return err
		}
		if len(chunks) == 0 {
			break
		}
		if w.unsent != nil && w.plan == nil {
			w.unsent = chunks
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
		if w.unsent != nil && w.notCached(chunk.Span) {
			w.prefetchRest()
		}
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
	if err := w.makeRoom(len(b)); err != nil {
		return err
	}
	w.buf = append(w.buf, b...)
	return nil
}

// bufferSpan copies a span from memory to the buffer, or reserves a place there that readPlanned fills. A large env.Memory is not copied.
func (w *responseWriter) bufferSpan(span env.Span) error {
	if m, ok := span.File.(*env.Memory); ok && span.Len >= writeBatchBytes {
		if err := w.flush(); err != nil {
			return err
		}
		return w.write(m.Bytes(span.Pos, span.Len))
	}
	for span.Len > 0 {
		n := min(span.Len, w.limit)
		if err := w.makeRoom(n); err != nil {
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

// readPlanned reads the spans that have a place in the buffer.
func (w *responseWriter) readPlanned() error {
	if w.plan == nil {
		return nil
	}
	err := w.plan.Execute(w.buf, w.read)
	w.plan = nil
	if err != nil {
		w.buf = w.buf[:w.filled] // the remainder may hold another client's data
	}
	return err
}

// read fills p from the start of a span.
func (w *responseWriter) read(p []byte, span env.Span) error {
	if w.unsent != nil && span.File != w.untold {
		switch n, known := w.c.readCached(span, p); {
		case n == len(p):
			return nil
		case known:
			w.prefetchRest()
		default:
			w.untold = span.File
		}
	}
	if n, err := span.File.ReadAt(p, span.Pos); n < len(p) {
		return fmt.Errorf("cannot read %s at %d: %w", span.File.Name(), span.Pos, err)
	}
	return nil
}

// makeRoom makes sure that n more bytes fit into the buffer. It writes the buffer, or takes a larger one.
func (w *responseWriter) makeRoom(n int) error {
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
		w.buf = append(getBuffer(size)[:0], old...)
		putBuffer(old)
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

// write writes b in pieces and notes the progress after each. So the sweeper does not close the connection of a client that reads a large
// answer slowly.
func (w *responseWriter) write(b []byte) error {
	for len(b) > 0 {
		piece := b[:min(len(b), 1<<20)]
		var err error
		if w.c.tls != nil {
			err = certs.Write(w.c.tls, piece)
		} else {
			_, err = w.c.nc.Write(piece)
		}
		if err != nil {
			return peerError(err)
		}
		w.c.socket.unread.add(len(piece))
		b = b[len(piece):]
		w.c.progress()
	}
	return nil
}

func (c *conn) sendPipe(pipe *env.Pipe) error {
	return peerError(pipe.SendTo(c.raw, func(n int) {
		c.socket.unread.add(n)
		c.progress()
	}))
}

func (c *conn) progress() { c.sending.Store(c.s.env.Clock.Now().UnixNano()) }

// peerError returns errPeerClosed if a write failed because the connection ended. That is not worth a warning in the log.
func peerError(err error) error {
	for _, ended := range []error{net.ErrClosed, syscall.EPIPE, syscall.ECONNRESET, os.ErrDeadlineExceeded} {
		if errors.Is(err, ended) {
			return errPeerClosed
		}
	}
	return err
}
