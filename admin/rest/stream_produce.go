package rest

// The status of a produce stream is 200 only if a record was stored. It precedes the acknowledgements, so those of failed records are held
// back until one succeeds or the call ends. That cannot last if they are many, or if the client waits for them before it sends more. The
// stream then stops reading, and the records in flight decide the status.

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
)

const (
	maxHeldBytes = 256 << 10
	// heldTimeout is how long a body of unknown length may pause when all its records have failed.
	heldTimeout = time.Second
)

// produceState is the part of a stream that only ProduceStream and ProduceBatches use. stream.mu guards it.
type produceState struct {
	received  int             // messages
	held      []proto.Message // acknowledgements
	heldBytes int
	idle      *time.Timer             // runs while the acknowledgements of all received messages are held
	cancel    context.CancelCauseFunc // of the call
}

func (p *produceState) stopTimer() {
	if p.idle != nil {
		p.idle.Stop()
	}
}

// withholdsStatus reports whether this is a produce stream that has stored nothing yet. The caller holds mu.
func (s *stream) withholdsStatus() bool { return s.h.body == lineBody && !s.headerSent }

// noteReceived returns the result of reading a message of a produce stream.
func (s *stream) noteReceived(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.produce.stopTimer()
	if s.produce.heldBytes > maxHeldBytes && !errors.Is(err, io.EOF) {
		return rpc.ErrInputStopped
	}
	if err == nil {
		s.produce.received++
	}
	return err
}

// acknowledgeFirst sends an acknowledgement while the status is withheld. The caller holds mu.
func (s *stream) acknowledgeFirst(ack proto.Message) error {
	p := &s.produce
	p.held = append(p.held, ack)
	if storesRecord(ack) {
		return s.writeHeld()
	}
	p.heldBytes += proto.Size(ack)
	if s.r.ContentLength < 0 && len(p.held) == p.received {
		p.idle = time.AfterFunc(heldTimeout, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if len(p.held) == p.received {
				p.cancel(rpc.ErrInputStopped)
			}
		})
	}
	return nil
}

func storesRecord(ack proto.Message) bool {
	if batch, ok := ack.(*v1.BatchAcknowledgement); ok {
		return len(batch.Failed) < len(batch.Offsets)
	}
	return ack.(*v1.Acknowledgement).Error == nil
}

// writeHeld sends the status, and the acknowledgements that waited for it. The caller holds mu.
func (s *stream) writeHeld() error {
	held := s.produce.held
	s.produce.held = nil
	s.produce.heldBytes = 0
	for _, ack := range held {
		if err := s.write("", ack); err != nil {
			return err
		}
	}
	return nil
}

// endProduce chooses the status of a produce stream that has stored nothing. It takes the error of the call, and returns that of the response.
func (s *stream) endProduce(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.produce.stopTimer()
	switch {
	case !s.withholdsStatus():
	case err != nil:
		s.status = Status(rpc.Error(err))
		_ = s.writeHeld() // the error follows them
	case s.exported:
		s.status = http.StatusNoContent // a complete export of no records
		s.begin()
	default:
		return invalid("the body has no records")
	}
	return err
}
