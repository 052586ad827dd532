package broker

import (
	"context"
	"slices"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// producerIDMillis is the timeout for allocating a block of producer ids.
	producerIDMillis = 5000
	// minReservedProducerIDs is the number of ids that a broker keeps in reserve, so that producers can start while no
	// controller is reachable.
	minReservedProducerIDs = 500
)

// producerIDs holds the blocks of producer ids that the controller has allocated to this broker.
type producerIDs struct {
	mu      sync.Mutex
	blocks  []producerIDBlock
	request *blockRequest // in flight; nil if there is none
}

// producerIDBlock is a range of unused ids. It is never empty.
type producerIDBlock struct{ next, end int64 }

type blockRequest struct {
	done chan struct{}
	err  error // set before done is closed
}

// next returns a producer id that is unique in the cluster. If no block can be allocated, it returns
// COORDINATOR_LOAD_IN_PROGRESS, which clients retry.
func (p *producerIDs) next(ctx context.Context, s *Server) (kafkaproto.ProducerID, error) {
	for {
		id, request := p.take(s)
		if request == nil {
			return id, nil
		}
		if s.partitions.LeaseExpired() { // another broker may have ids left
			return 0, kafkaproto.ErrCoordinatorLoadInProgress
		}
		select {
		case <-request.done:
		case <-ctx.Done():
			return 0, kafkaproto.ErrCoordinatorLoadInProgress
		}
		if request.err != nil {
			s.log.Warn("cannot allocate producer ids", "error", request.err)
			return 0, kafkaproto.ErrCoordinatorLoadInProgress
		}
	}
}

// take returns an id or, if none is left, the block request to wait for.
func (p *producerIDs) take(s *Server) (kafkaproto.ProducerID, *blockRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.remaining(s.quorum.Image()) == 0 {
		return 0, p.requestBlock(s)
	}
	b := &p.blocks[0]
	id := b.next
	b.next++
	if b.next == b.end {
		p.blocks = p.blocks[1:]
	}
	return kafkaproto.ProducerID(id), nil
}

// reserve requests a block in advance when few ids are left. It does nothing on a single-node cluster, which cannot
// lose its controller. It does not block.
func (p *producerIDs) reserve(s *Server) {
	// Package node gives every broker a Liveness, so a server without one is a ControllerServer or runs without peers, as
	// in tests. A ControllerServer gets here from its sweeper, but serves no producers and may have no broker
	// registration with which to request ids.
	if s.liveness == nil {
		return
	}
	image := s.quorum.Image()
	active, _, known := s.quorum.Leader()
	alone := active == s.nodeID
	for b := range image.Brokers() {
		if alone = alone && b.ID == s.nodeID; !alone {
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if known && !alone && p.remaining(image) < minReservedProducerIDs {
		p.requestBlock(s)
	}
}

// remaining drops outdated blocks, and counts the usable ids. After a cluster link has advanced the next producer id,
// older blocks may overlap with ids of the other cluster. The caller holds p.mu.
func (p *producerIDs) remaining(image *controller.Image) (n int64) {
	p.blocks = slices.DeleteFunc(p.blocks, func(b producerIDBlock) bool { return image.NextProducerID()-b.next >= controller.ProducerIDStride })
	for _, b := range p.blocks {
		n += b.end - b.next
	}
	return n
}

// requestBlock returns the request in flight, or starts one. p.mu is held.
func (p *producerIDs) requestBlock(s *Server) *blockRequest {
	if p.request != nil {
		return p.request
	}
	request := &blockRequest{done: make(chan struct{})}
	p.request = request
	go func() { // ends with the server's context
		defer close(request.done)
		block, err := p.allocate(s)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.request = nil
		request.err = err
		if err == nil {
			p.blocks = append(p.blocks, producerIDBlock{int64(block.First), int64(block.First) + int64(block.Count)})
		}
	}()
	return request
}

func (p *producerIDs) allocate(s *Server) (controller.AllocateProducerIDsResult, error) {
	broker, ok := s.quorum.Image().Broker(s.nodeID)
	if !ok {
		return controller.AllocateProducerIDsResult{}, kafkaproto.ErrBrokerIDNotRegistered
	}
	return submit[controller.AllocateProducerIDsResult](s, controller.AllocateProducerIDs{BrokerID: s.nodeID, BrokerEpoch: broker.Epoch}, producerIDMillis)
}
