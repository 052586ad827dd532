package partition

// Sampled validation (message.validation=sampled).
//
// Decompression is most of the cost of validating a batch. Faulty encoders usually fail on most of their batches, so a topic may choose to
// decompress only a connection's first batches and a random sample of the others. Uncompressed batches are cheap, and always validated.
//
// A failure ends the sampling in two scopes: for the connection until it closes, and for the whole topic on this node for
// fullValidationPeriod. A client can change its connection, its address and its client id, but not the topic. The worst that it can do to
// other producers is to bring back the default.
//
// The log may therefore hold compressed batches that are intact but not readable: see kafkaproto.Batch.Unreadable.

import (
	"errors"
	"math"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/validate"
)

const (
	probationBatches     = 100 // a connection's first compressed batches, all of which are validated
	sampleInterval       = 100 // then one in this many, on average
	fullValidationPeriod = time.Hour
)

// Sampler chooses the batches of one connection that sampled validation decompresses. The zero value is that of a new connection.
// Appends that share a Sampler must not be concurrent.
type Sampler struct {
	passed int // batches of the probation
	skip   int // batches until the next sample
	failed bool
}

// notePassed counts a batch that full validation has accepted unchanged.
func (s *Sampler) notePassed(random env.Rand) {
	if s.passed = min(s.passed+1, probationBatches); s.passed == probationBatches {
		s.skip = int(random.Uint64() % (2*sampleInterval - 1))
	}
}

// validateSampled validates a client's append to a topic with sampled validation.
func (t *topicSettings) validateSampled(m *Manager, r *validate.Request, s *Sampler) ([]byte, error) {
	b, skippable := t.batches.Skippable(r)
	if skippable && s.skip > 0 && !s.failed && !t.samplingSuspended(m) && b.CheckCRC() == nil {
		s.skip--
		return b, nil
	}
	var sent uint32
	if skippable {
		sent = b.CRC()
	}
	data, err := t.batches.Validate(r)
	switch {
	case errors.Is(err, kafkaproto.ErrMessageTooLarge), errors.Is(err, kafkaproto.ErrRecordListTooLarge): // producers split and retry
	case err != nil:
		t.stopSampling(m, s, err)
	case !skippable:
	case kafkaproto.Batch(data).CRC() != sent:
		t.stopSampling(m, s, errBatchCorrected)
	default:
		s.notePassed(m.env.Rand)
	}
	return data, err
}

func (t *topicSettings) samplingSuspended(m *Manager) bool {
	until := max(t.traffic.fullValidationUntil.Load(), t.traffic.sharedUntil.Load())
	return until != 0 && monotime.Of(m.now()) < until
}

var errBatchCorrected = errors.New("the broker had to correct the offsets or the max timestamp of a batch")

// NoteShareFetch suspends the topic's sampled validation for fullValidationPeriod. A share group rejects a malformed batch,
// and its producer would not learn of that.
func (p *Partition) NoteShareFetch() {
	if t := p.topic.Load(); t.sampled {
		t.traffic.sharedUntil.Store(monotime.Of(p.manager.now()).Add(fullValidationPeriod))
	}
}

// ValidatedFrom returns the offset from which this node has fully validated every batch, as the leader of an epoch. The log does not record
// how earlier ones were validated. The result covers the batches that were read before the call.
func (p *Partition) ValidatedFrom(epoch kafkaproto.LeaderEpoch) kafkaproto.Offset {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leading || p.leader.Epoch() != epoch || p.unvalidated.Load() {
		return math.MaxInt64
	}
	return p.leader.EpochStart()
}

// stopSampling returns the connection and the topic to full validation.
func (t *topicSettings) stopSampling(m *Manager, s *Sampler, cause error) {
	now := monotime.Of(m.now())
	s.failed = true
	m.samplingFailures.Add(1)
	before := t.traffic.fullValidationUntil.Swap(now.Add(fullValidationPeriod))
	if before <= now && m.events.SamplingStopped != nil {
		m.events.SamplingStopped(t.name, cause)
	}
}
