package translate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/registry/client"
)

// Estimates of the memory in the cache of plans.
const (
	entryBytes = 512
	fieldBytes = 384
	// sharedFactor discounts a parsed schema, which the registry client's cache usually holds anyway.
	sharedFactor = 16
)

// plan says what happens to the records of one schema: they are rejected, need a change, or are decoded into the table's columns.
type plan struct {
	id        client.ID
	rejection error
	decoder   *decode.Decoder
	change    json.RawMessage
	evolved   *datafile.Schema // the value column after the change, to which the decoder is then bound
}

func (p *plan) decode(row *datafile.Row, payload []byte) error {
	// A few bytes can stand for billions of nulls. The limit depends only on the value, so all brokers reject the same records.
	row.Limit(min(1<<20+64*len(payload), 32<<20+len(payload)))
	if err := cmp.Or(p.decoder.Decode(row, payload), row.Err()); err != nil {
		return fmt.Errorf("schema %s: %w", p.id, err)
	}
	return nil
}

// source is the registry's definite response for a schema id.
type source struct {
	schema    *client.ParsedSchema
	number    uint32 // 0 if unknown
	rejection error
	plans     map[string]*plan // by Protobuf message indexes
}

// plans loads and caches plans. The cache empties when it is full, and ends with the Translator.
type plans struct {
	ctx          context.Context
	options      Options
	value        *datafile.Node
	sources      map[client.ID]*source
	bytes, limit int64
}

func newPlans(ctx context.Context, o Options, value *datafile.Node) (*plans, error) {
	if o.Registry == nil {
		return nil, errors.New("iceberg.mode=schema needs a schema registry")
	}
	_, err := parseMapping(o.Layout.Mapping) // a damaged table must fail, not turn every record into a dead letter
	return &plans{ctx: ctx, options: o, value: value, sources: map[client.ID]*source{}, limit: o.MemoryBytes / 4}, err
}

// find returns the plan for a value that is not null, and the bytes to decode. An error means that the registry gave no definite response.
func (ps *plans) find(r *kafkaproto.Record) (*plan, []byte, error) {
	var header, indexes []byte
	for _, h := range r.Headers {
		if h.Key == client.Value.IDHeader() {
			header = h.Value
		}
	}
	id, payload, ok := client.SplitID(header, r.Value)
	if !ok {
		return &plan{rejection: client.ErrNoID}, nil, nil
	}
	s := ps.sources[id]
	if s == nil {
		var err error
		if s, err = ps.load(id); err != nil {
			return nil, nil, fmt.Errorf("load schema %s: %w", id, err)
		}
	}
	if s.rejection == nil && s.schema.Type() == client.Protobuf {
		indexes, payload = decode.CutIndexes(payload)
	}
	if s.plans[string(indexes)] == nil {
		ps.add(id, s, indexes)
	}
	return s.plans[string(indexes)], payload, nil
}

func (ps *plans) load(id client.ID) (*source, error) {
	s := &source{plans: map[string]*plan{}}
	id.Subject = client.Value.Subject(ps.options.Topic)
	registered, err := ps.options.Registry.ByID(ps.ctx, id)
	if err == nil {
		s.number = registered.ID
		s.schema, err = ps.options.Registry.Parse(ps.ctx, registered)
	}
	if isNotFound(err) && ps.options.AwaitSchemas {
		return nil, ErrUnknownSchema
	}
	if isNotFound(err) || errors.Is(err, client.ErrInvalidSchema) {
		s.rejection = err
		return s, nil
	}
	return s, err
}

// isNotFound requires the registry's own codes, because a plain 404 may come from a proxy or a wrong URL.
func isNotFound(err error) bool {
	const subjectNotFound, versionNotFound, schemaNotFound = 40401, 40402, 40403
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Code == subjectNotFound || e.Code == versionNotFound || e.Code == schemaNotFound)
}

func (ps *plans) add(id client.ID, s *source, indexes []byte) {
	if ps.bytes > ps.limit {
		clear(ps.sources)
		clear(s.plans)
		ps.bytes = 0
	}
	if s.rejection == nil && len(s.plans) == 0 {
		ps.bytes += int64(s.schema.Size()) / sharedFactor
	}
	p, err := ps.compile(s, indexes)
	if err != nil {
		p = &plan{rejection: fmt.Errorf("schema %s: %w", id, err)}
		ps.bytes += int64(len(p.rejection.Error()))
	}
	p.id = id
	s.plans[string(indexes)] = p
	ps.sources[id] = s
	ps.bytes += int64(entryBytes + len(indexes) + len(p.change))
}

func (ps *plans) compile(s *source, indexes []byte) (*plan, error) {
	if s.rejection != nil {
		return nil, s.rejection
	}
	decoder, err := decode.Compile(s.schema, indexes)
	if err != nil {
		return nil, err
	}
	c := change{SchemaID: s.number, Value: decoder.Shape}
	e, err := evolve(ps.options.Layout, c)
	if err != nil {
		return nil, err
	}
	p := &plan{decoder: decoder}
	value := ps.value
	if e.changes > 0 {
		if p.change, err = json.Marshal(c); err != nil {
			return nil, err
		}
		fields := e.layout.Schema.Fields
		if p.evolved, err = datafile.NewSchema(spec.Schema{Fields: []spec.Field{fields[indexOf(fields, valueColumn)]}}); err != nil {
			return nil, err
		}
		value = p.evolved.Columns[0]
		ps.bytes += fieldBytes * int64(e.layout.LastColumnID)
	}
	ps.bind(decoder.Shape, value, e.positions)
	return p, nil
}

func (ps *plans) bind(s *decode.Shape, column *datafile.Node, positions map[*decode.Shape]int) {
	s.Column = column
	unbound := slices.Clone(column.Children)
	for _, field := range s.Fields {
		ps.bind(field, column.Children[positions[field]], positions)
		unbound[positions[field]] = nil
	}
	s.Absent = slices.DeleteFunc(unbound, func(n *datafile.Node) bool { return n == nil })
	ps.bytes += fieldBytes + 8*int64(len(unbound))
}
