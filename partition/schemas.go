package partition

// This file implements the schema registry's two uses of partitions: exclusive, conditional appends to its own topic,
// and schema ID validation on other topics.

import (
	"errors"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/validate"
)

var (
	errRegistryOwned = kafkaproto.ErrPolicyViolation.With("only the built-in schema registry writes to this topic: " +
		"use its REST API, or run `streambus schema release`")
	errNoRegistry = kafkaproto.ErrPolicyViolation.With("the topic requires schema validation, but this broker has no schema.registry.listener")

	errNotRegistryOwned = errors.New("the built-in schema registry does not own the topic")
	errLogEndMoved      = errors.New("the log end offset has changed")
)

// RegistryAppend is a CoordinatorAppend to the topic that the schema registry owns, on the condition that the log ends at Base.
type RegistryAppend struct {
	Base    kafkaproto.Offset
	Records []byte
	Epoch   kafkaproto.LeaderEpoch
	Written func(error)
}

// AppendTo is like Partition.AppendRecords. Its exclusive lock waits for producers' appends that began before the registry took ownership.
func (r RegistryAppend) AppendTo(p *Partition) (next kafkaproto.Offset, err error) {
	p.roleMu.Lock()
	defer p.roleMu.Unlock()
	switch {
	case !p.topic.Load().registryOwned:
		return kafkaproto.NoOffset, errNotRegistryOwned
	case p.log().Ends().Next != r.Base:
		return kafkaproto.NoOffset, errLogEndMoved
	}
	unconditional := CoordinatorAppend{Records: r.Records, Epoch: r.Epoch, Written: r.Written}
	_, done, err := unconditional.appendLocked(p)
	return done.Last + 1, err
}

// validateAppend validates the batches of r, with their schema IDs if the topic requires it. An unknown ID may have just been registered on
// another broker, so it waits once for the local registry to catch up. It waits on the caller's goroutine, which keeps
// a connection's appends in order.
func (t *topicSettings) validateAppend(p *Partition, r *AppendRequest, batches *validate.Request) ([]byte, error) {
	if r.Reference {
		return validateReference(r)
	}
	if t.sampled && r.Sampler != nil && r.Client && !t.log.Internal {
		return t.validateSampled(p.manager, batches, r.Sampler)
	}
	if !t.validation.Enabled() || !r.Client {
		return t.batches.Validate(batches)
	}
	if r.Schemas == nil {
		return nil, errNoRegistry
	}
	inspector := r.Schemas.Inspector(t.name, t.validation)
	batches.Inspector = inspector
	if data, err := t.batches.Validate(batches); !inspector.Missed() {
		return data, err
	}
	if err := r.Schemas.CatchUp(); err != nil {
		return nil, kafkaproto.ErrNotEnoughReplicas.With("cannot validate a schema id: %v", err) // all producers retry this code
	}
	if err := p.admit(r.write()); err != nil { // the lease or the ISR may have changed during the wait
		return nil, err
	}
	batches.Inspector = r.Schemas.Inspector(t.name, t.validation)
	return t.batches.Validate(batches)
}
