package controller

import "fmt"

// batchFormat is the first byte of an encoded batch. docs/format/events.md has the layout.
const batchFormat = 1

// Batch is what one raft entry holds: the events of one round of decisions, and what they were decided on.
type Batch struct {
	Epoch  uint64 // the controller's: the raft term in which it leads
	Base   uint64 // LastIndex of the image that was decided on
	Events []Event
	level  int16 // of streambus.version before the first event
}

// Batch holds events that were decided on this image, by the controller of an epoch.
func (img *Image) Batch(epoch uint64, events []Event) Batch {
	return Batch{Epoch: epoch, Base: img.lastIndex, Events: events, level: img.level()}
}

// Encode appends the batch's bytes to dst, each event in the newest version that all nodes know at its place. It panics for an
// event that they don't know: Replay has refused that one before.
func (b Batch) Encode(dst []byte) []byte {
	c := &coder{buf: append(dst, batchFormat)}
	count := uint64(len(b.Events))
	c.uvarint(&b.Epoch)
	c.uvarint(&b.Base)
	c.uvarint(&count)
	body, level := coder{}, b.level
	for _, e := range b.Events {
		newest := typeOf(e.kind()).versionAt(level)
		if newest < 0 {
			panic(fmt.Sprintf("controller: %T can't be written at level %d of %s", e, level, StreambusVersion))
		}
		kind, version := uint64(e.kind()), uint64(newest)
		body.buf, body.version = body.buf[:0], version
		e.code(&body)
		level = levelAfter(e, level)
		c.uvarint(&kind)
		c.uvarint(&version)
		c.length(len(body.buf))
		c.buf = append(c.buf, body.buf...)
	}
	return c.buf
}

// DecodeBatch reads an encoded batch. The events don't refer to data. Errors are ErrUnreadable.
func DecodeBatch(data []byte) (Batch, error) {
	if len(data) == 0 || data[0] != batchFormat {
		return Batch{}, fmt.Errorf("%w: unknown metadata batch format, expected %d", ErrUnreadable, batchFormat)
	}
	b := Batch{level: newestLevel}
	c := &coder{buf: data[1:], reading: true}
	c.uvarint(&b.Epoch)
	c.uvarint(&b.Base)
	n := c.length(0)
	var body coder
	for i := 0; i < n && c.err == nil; i++ {
		if e := decodeEvent(c, &body); e != nil {
			b.Events = append(b.Events, e)
		}
	}
	if c.err == nil && len(c.buf) > 0 {
		c.fail("end of batch")
	}
	return b, c.err
}

// decodeEvent reads one event; body is kept between events for its memory.
func decodeEvent(c, body *coder) Event {
	var kind, version uint64
	c.uvarint(&kind)
	c.uvarint(&version)
	n := c.length(0)
	if c.err != nil {
		return nil
	}
	t := typeOf(eventKind(kind))
	if version >= uint64(len(t.levels)) {
		c.fail(fmt.Sprintf("unsupported event kind %d, version %d: upgrade this node", kind, version))
		return nil
	}
	e := t.empty()
	*body = coder{buf: c.buf[:n:n], reading: true, version: version, scratch: body.scratch}
	e.code(body)
	if body.err == nil && len(body.buf) > 0 {
		body.fail("end of event")
	}
	c.buf = c.buf[n:]
	if body.err != nil {
		c.err = body.err
	}
	return e
}
