package broker

import (
	"context"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// producerIDs has the block of ids that the controller has given to this broker. It gets another block when all of them are used.
type producerIDs struct {
	// lock guards the fields below, also while the broker waits for a block. It has one element, and a goroutine that takes it owns the
	// lock. Unlike with a mutex, a goroutine can stop waiting when its context ends.
	lock              chan struct{}
	nextID, remaining int64
}

func newProducerIDs() producerIDs {
	p := producerIDs{lock: make(chan struct{}, 1)}
	p.lock <- struct{}{}
	return p
}

// next returns an id that no other producer ever gets. If the controller gives no block, the error is COORDINATOR_LOAD_IN_PROGRESS, after
// which clients try again.
func (p *producerIDs) next(ctx context.Context, s *Server) (kafkaproto.ProducerID, error) {
	select {
	case <-p.lock:
	case <-ctx.Done():
		return 0, kafkaproto.ErrCoordinatorLoadInProgress
	}
	defer func() { p.lock <- struct{}{} }()
	// After a link has raised the ids, the rest of the block may be ids of the other cluster.
	if p.remaining == 0 || s.quorum.Image().NextProducerID()-p.nextID >= controller.ProducerIDStride {
		if err := p.refill(s); err != nil {
			s.log.Warn("cannot allocate producer ids", "error", err)
			return 0, kafkaproto.ErrCoordinatorLoadInProgress
		}
	}
	id := p.nextID
	p.nextID++
	p.remaining--
	return kafkaproto.ProducerID(id), nil
}

// producerIDMillis bounds the wait for a block.
const producerIDMillis = 5000

func (p *producerIDs) refill(s *Server) error {
	broker, ok := s.quorum.Image().Broker(s.nodeID)
	if !ok {
		return kafkaproto.ErrBrokerIDNotRegistered
	}
	command := controller.AllocateProducerIDs{BrokerID: s.nodeID, BrokerEpoch: broker.Epoch}
	block, err := submit[controller.AllocateProducerIDsAnswer](s, command, producerIDMillis)
	if err != nil {
		return err
	}
	p.nextID, p.remaining = int64(block.First), int64(block.Count)
	return nil
}
