package controller

import "fmt"

// batchFormat is the first byte of an encoded batch. docs/format/events.md has the layout.
const batchFormat = 1

// Batch is the content of one Raft entry: the events of one or more decisions, and the epoch and image that they are
// based on.
type Batch struct {
	Epoch  uint64 // the controller epoch, which is the Raft term in which the controller leads
	Base   uint64 // the LastIndex of the image that the decisions are based on
	Events []Event
	level  int16 // the level of streambus.version before the first event
}

// Batch returns a batch of events that the controller of the given epoch has decided on the basis of this image.
func (img *Image) Batch(epoch uint64, events []Event) Batch {
	return Batch{Epoch: epoch, Base: img.lastIndex, Events: events, level: img.level()}
}

// Encode appends the encoded batch to dst. Each event uses the newest version that the feature level at its position
// allows. Encode panics if the level allows no version, which cannot happen for an event that Replay has accepted.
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

// DecodeBatch decodes a batch. The events do not alias data. Errors wrap ErrUnreadable.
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

// decodeEvent decodes one event. The caller reuses body between events to save allocations.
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
