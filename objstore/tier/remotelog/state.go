package remotelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// State is the state that a replica needs to continue its log after records that are only in the store, like Kafka's
// remote log auxiliary state.
type State struct {
	log.Tiered
	Behind    kafkaproto.Offset // for Source.Adopt: the log end offset when the manifest was read
	Diverged  kafkaproto.Offset // for Source.Adopt: the number of offsets before Behind to discard
	Epochs    []log.EpochStart
	Producers []log.ProducerState
}

// StateAt returns the state of a log at the offset at, if an object ends there, and otherwise at the tiered end offset.
// It blocks on the store. If the log has no objects, the error is OFFSET_OUT_OF_RANGE.
func (c *Carrier) StateAt(ctx context.Context, id kafkaproto.TopicPartition, at kafkaproto.Offset) (State, error) {
	data, _, err := c.get(ctx, id, tier.ManifestName)
	if err != nil {
		return State{}, err
	}
	if data == nil {
		return State{}, kafkaproto.ErrOffsetOutOfRange.With("the object store has no records of log %s", id)
	}
	m, err := tier.DecodeManifest(data)
	if err != nil {
		return State{}, err
	}
	s, err := c.stateAt(ctx, id, m, at)
	if err == nil && s.End != at {
		if stale, err := c.stale(ctx); stale || err != nil {
			return State{}, cmp.Or(err, errReadOnly) // the manifest may end with another cluster's records
		}
	}
	return s, err
}

// StateOf returns the state of a log at the end of a manifest.
func (c *Carrier) StateOf(ctx context.Context, m *tier.Manifest) (State, error) {
	return c.stateAt(ctx, m.Log, m, m.Next())
}

func (c *Carrier) stateAt(ctx context.Context, id kafkaproto.TopicPartition, m *tier.Manifest, at kafkaproto.Offset) (State, error) {
	o, err := c.object(ctx, id, m, at-1)
	if err == nil && (o == nil || o.Next != at) {
		at = m.Next()
		o, err = c.object(ctx, id, m, at-1)
	}
	if err != nil {
		return State{}, err
	}
	if o == nil {
		return State{}, kafkaproto.ErrOffsetOutOfRange.With("the object store has no records of log %s", id)
	}
	f, err := c.footer(ctx, id, o)
	if err != nil {
		return State{}, err
	}
	s := State{Tiered: log.Tiered{Start: m.Start, End: at}}
	for _, e := range f.Epochs {
		if e.Start < at {
			s.Epochs = append(s.Epochs, log.EpochStart(e))
		}
	}
	for _, p := range f.Producers {
		if p.LastOffset < at {
			s.Producers = append(s.Producers, log.ProducerState{
				ID: p.ID, Epoch: p.Epoch, CoordinatorEpoch: p.CoordinatorEpoch, LastSequence: p.LastSequence, LastOffset: p.LastOffset,
				OffsetDelta: p.OffsetDelta, LastTimestamp: p.LastTimestamp, TxnStart: p.TxnStart,
			})
		}
	}
	return s, nil
}

// adopt executes tier.TakeBack: it makes the log continue at the manifest's end. The records themselves stay in the
// store.
func (l *Lead) adopt(a tier.TakeBack) error {
	s, err := l.c.stateAt(l.ctx, l.id, a.From, a.Next)
	if err != nil {
		return err
	}
	s.Behind = kafkaproto.Offset(l.logEnd.Load())
	s.Diverged = max(s.Behind-a.First, 0)
	return l.src.Adopt(s)
}

// get reads an object in the Carrier's own timeline. It returns nil if the object does not exist.
func (c *Carrier) get(ctx context.Context, id kafkaproto.TopicPartition, name string) ([]byte, objstore.Version, error) {
	var data bytes.Buffer
	o, err := c.o.Store.Get(ctx, c.path(id, name), 0, -1, &data)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, objstore.Absent, nil
	}
	if errors.Is(err, objstore.ErrNoStore) {
		err = cmp.Or(c.checkStore(ctx), err) // so that health reports it like an empty mount point
	}
	return data.Bytes(), o.Version, err
}

// object returns the manifest entry of the object that contains an offset, or else of the next one, or nil. It may
// download a page.
func (c *Carrier) object(ctx context.Context, id kafkaproto.TopicPartition, m *tier.Manifest, at kafkaproto.Offset) (*tier.Object, error) {
	o, ref := m.Find(at)
	if ref == nil {
		return o, nil
	}
	page, err := c.page(ctx, id, ref)
	if err != nil {
		return nil, err
	}
	return tier.FindObject(page.Objects, at), nil
}

// page returns a page of a manifest, from the cache or the store.
func (c *Carrier) page(ctx context.Context, id kafkaproto.TopicPartition, ref *tier.PageRef) (*tier.Page, error) {
	key := c.path(id, ref.Name.String())
	if p, ok := c.pages.get(key); ok {
		return p, nil
	}
	var data bytes.Buffer
	if _, err := c.read(ctx, id, ref.Name, 0, tier.LongestManifest+1, &data); err != nil {
		return nil, err
	}
	p, err := tier.DecodePage(data.Bytes(), ref)
	if err != nil {
		return nil, err
	}
	c.pages.put(key, p, int64(data.Len()))
	return p, nil
}

// footer returns the footer of an object, from the cache or the store.
func (c *Carrier) footer(ctx context.Context, id kafkaproto.TopicPartition, o *tier.Object) (*tier.Footer, error) {
	key := c.path(id, o.Name.String())
	if f, ok := c.footers.get(key); ok {
		return f, nil
	}
	var data bytes.Buffer
	if _, err := c.read(ctx, id, o.Name, int64(o.Size-o.Footer), int64(o.Footer), &data); err != nil {
		return nil, err
	}
	f, err := tier.DecodeFooter(data.Bytes())
	if err != nil {
		return nil, err
	}
	c.footers.put(key, f, footerEntryBytes+int64(data.Len()))
	return f, nil
}
