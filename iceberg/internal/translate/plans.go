package translate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats/protobuf"
	"github.com/streambus/streambus/kafkaproto"
)

// Estimates of the memory in the cache of plans.
const (
	entryBytes = 512
	fieldBytes = 384
	// sharedFactor discounts a parsed schema, which the registry client's cache usually holds anyway.
	sharedFactor = 16
)

var (
	keyIDHeader   = client.Key.IDHeader()
	valueIDHeader = client.Value.IDHeader()
)

// ErrSchemaDenied rejects the records of a schema that Options.MayUseSchema denies.
var ErrSchemaDenied = errors.New("no DESCRIBE permission on the schema's subject")

// plan says what happens to the records of one schema: they are rejected, need a change, or are decoded into the table's columns.
type plan struct {
	id        client.ID
	rejection error
	decoder   *decode.Decoder  // nil for tombstones
	absent    []*datafile.Node // the top-level columns of the key or value that the decoder does not write
	change    json.RawMessage
	origin    origin           // of the change
	evolved   *datafile.Schema // the table after the change, to which the decoder is then bound

	bytesSchema *client.ParsedSchema // set if the whole schema is Avro's "bytes"
}

func (p *plan) decode(row *datafile.Row, payload []byte) error {
	// A few bytes can stand for billions of nulls. The limit depends only on the value, so all brokers reject the same records.
	row.Limit(min(1<<20+64*len(payload), 32<<20+len(payload)))
	if p.decoder != nil {
		if err := cmp.Or(p.decoder.Decode(row, payload), row.Err()); err != nil {
			return fmt.Errorf("schema %s: %w", p.id, err)
		}
	}
	writeNulls(row, p.absent)
	return nil
}

// validate decodes a payload that needs a change. Garbage that happens to start with a schema id must not change the table.
func (p *plan) validate(payload []byte) error {
	return p.decode(datafile.NewWriter(p.evolved).Begin(), payload)
}

type sourceKey struct {
	part client.Part
	id   client.ID
}

// source is the registry's definite response for a schema id.
type source struct {
	sourceKey
	schema    *client.ParsedSchema
	number    uint32 // 0 if unknown
	rejection error
	plans     map[string]*plan // by Protobuf message indexes
}

// plans loads and caches plans. The cache empties when it is full, and ends with the Translator.
type plans struct {
	ctx                context.Context
	options            Options
	fields, keyColumns []*datafile.Node // columns.fields, and those of them that hold keys
	tombstone          *plan
	sources            map[sourceKey]*source
	history            *subjectHistory // the last one that was needed
	latest             latestSchema
	unknownKeyIDs      int
	bytes, limit       int64
}

func newPlans(ctx context.Context, o Options, fields []*datafile.Node) (*plans, error) {
	if o.Registry == nil {
		return nil, errors.New("this iceberg.mode needs a schema registry")
	}
	m, err := parseMapping(o.Layout.Mapping) // a damaged table must fail, not turn every record into a dead letter
	return &plans{
		ctx: ctx, options: o, fields: fields, keyColumns: m.columnsOf(client.Key, fields), tombstone: &plan{absent: m.columnsOf(client.Value, fields)},
		sources: map[sourceKey]*source{}, limit: o.MemoryBytes / 4,
	}, err
}

func idHeader(r *kafkaproto.Record, name string) (value []byte) {
	for _, h := range r.Headers {
		if h.Key == name {
			value = h.Value
		}
	}
	return value
}

// find returns the plan for a record's value, and the bytes to decode. An error means that the registry gave no definite response.
func (ps *plans) find(r *kafkaproto.Record) (*plan, []byte, error) {
	if r.Value == nil {
		return ps.tombstone, nil, nil
	}
	if ps.options.Layout.JSONSubject != "" && !ps.latest.hasSchemaID(r) {
		return ps.findLatest(r.Value)
	}
	id, payload, ok := client.SplitID(idHeader(r, valueIDHeader), r.Value)
	if !ok {
		return &plan{rejection: client.ErrNoID}, nil, nil
	}
	return ps.planForRecord(r, client.Value, id, payload)
}

// planForRecord is planFor for an id that a producer has written, with any length prefix that is configured for the part.
func (ps *plans) planForRecord(r *kafkaproto.Record, part client.Part, id client.ID, payload []byte) (*plan, []byte, error) {
	if ps.options.ForeignIDs != nil && id.GUID == "" { // a GUID means the same in every registry
		return nil, nil, ps.options.ForeignIDs
	}
	p, payload, err := ps.planFor(part, id, payload)
	if err != nil || p.bytesSchema == nil {
		return p, payload, err
	}
	if marked, _, ok := client.SplitID(nil, idHeader(r, part.RawHeader())); ok && marked == id {
		return p, payload, nil
	}
	payload, err = ps.options.Registry.CutLengthPrefix(p.bytesSchema, ps.options.Topic, part, payload)
	if err != nil {
		return &plan{rejection: fmt.Errorf("schema %s: %w", id, err)}, nil, nil
	}
	return p, payload, nil
}

// planFor is find for the bytes after a schema id.
func (ps *plans) planFor(part client.Part, id client.ID, payload []byte) (p *plan, rest []byte, err error) {
	s := ps.sources[sourceKey{part, id}]
	if s == nil {
		if s, err = ps.load(sourceKey{part, id}); err != nil {
			return nil, nil, fmt.Errorf("load schema %s: %w", id, err)
		}
	}
	var indexes []byte
	if s.rejection == nil && s.schema.Type() == client.Protobuf {
		indexes, payload = protobuf.CutIndexes(payload)
	}
	if p = s.plans[string(indexes)]; p == nil {
		if p, err = ps.add(s, indexes); err != nil {
			return nil, nil, fmt.Errorf("load schema %s: %w", id, err)
		}
	}
	return p, payload, nil
}

func (ps *plans) load(key sourceKey) (*source, error) {
	s := &source{sourceKey: key, plans: map[string]*plan{}}
	id := key.id
	id.Subject = cmp.Or(id.Subject, key.part.Subject(ps.options.Topic))
	registered, err := ps.options.Registry.ByID(ps.ctx, id)
	if err == nil {
		s.number = registered.ID
		s.schema, err = ps.options.Registry.Parse(ps.ctx, registered)
		definite := err == nil || isNotFound(err) || errors.Is(err, client.ErrInvalidSchema)
		if definite && !ps.mayUse(registered, s.schema) { // instead of the error, which could quote the schema
			s.rejection = fmt.Errorf("%w for the principal Iceberg:%s", ErrSchemaDenied, ps.options.Topic)
			return s, nil
		}
	}
	if isNotFound(err) {
		if err := ps.noteUnknown(key.part); err != nil {
			return nil, err
		}
	}
	if isNotFound(err) || errors.Is(err, client.ErrInvalidSchema) {
		s.rejection = err
		return s, nil
	}
	return s, err
}

// mayUse reports whether the table may show a schema. parsed is nil if parsing has failed.
func (ps *plans) mayUse(registered *client.Schema, parsed *client.ParsedSchema) bool {
	name := ""
	if parsed != nil {
		name = parsed.Name()
	}
	return ps.options.MayUseSchema == nil || ps.options.MayUseSchema(ps.options.Topic, registered.GUID, name)
}

// noteUnknown returns an error if translation should wait for a schema that the registry lacks.
func (ps *plans) noteUnknown(part client.Part) (err error) {
	wait := ps.options.AwaitSchemas
	if part == client.Key {
		ps.unknownKeyIDs++
		if wait {
			wait, err = ps.hasSubject(part)
		}
	}
	if wait {
		return ErrUnknownSchema
	}
	return err
}

// isNotFound requires the registry's own codes, because a plain 404 may come from a proxy or a wrong URL.
func isNotFound(err error) bool {
	const subjectNotFound, versionNotFound, schemaNotFound = 40401, 40402, 40403
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Code == subjectNotFound || e.Code == versionNotFound || e.Code == schemaNotFound)
}

func (ps *plans) add(s *source, indexes []byte) (*plan, error) {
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
		return nil, err
	}
	if p.rejection != nil {
		p = &plan{rejection: fmt.Errorf("schema %s: %w", s.id, p.rejection)}
		ps.bytes += int64(len(p.rejection.Error()))
	}
	p.id = s.id
	if p.rejection == nil && isAvroBytes(s.schema) {
		p.bytesSchema = s.schema
	}
	s.plans[string(indexes)] = p
	ps.sources[s.sourceKey] = s
	ps.bytes += int64(entryBytes + len(indexes) + len(p.change))
	return p, nil
}

func isAvroBytes(schema *client.ParsedSchema) bool {
	parsed, ok := schema.Parsed.(*client.AvroSchema)
	return ok && parsed.IsBytes()
}

func (ps *plans) newDecoder(schema *client.ParsedSchema, indexes []byte) (*decode.Decoder, error) {
	if ps.options.Layout.Flat {
		return decode.CompileLogical(schema, indexes)
	}
	return decode.Compile(schema, indexes) // its types are those of existing tables
}

// compile returns only errors of the registry. It asks about the schema's subject only as long as the table would have to change.
func (ps *plans) compile(s *source, indexes []byte) (*plan, error) {
	if s.rejection != nil {
		return &plan{rejection: s.rejection}, nil
	}
	decoder, err := ps.newDecoder(s.schema, indexes)
	if err != nil {
		return &plan{rejection: err}, nil
	}
	message := selectMessage(s.schema, indexes)
	c := change{Value: decoder.Shape, Key: s.part == client.Key, Source: sourceOf(s.schema, message)}
	if e, err := evolve(ps.options.Layout, c); err == nil && e.changes == 0 {
		return ps.newPlan(decoder, e), nil
	}
	var at registration
	if at, c.Origin, err = ps.locate(s); err != nil {
		return nil, err
	}
	if c.Key && c.Origin != originOwn && c.Value.Kind != spec.Struct { // probably a number, whose first bytes resemble a schema id
		return &plan{rejection: errUntypedKey}, nil
	}
	if err := ps.traceRenames(&c, at, message); err != nil {
		return nil, err
	}
	e, err := evolve(ps.options.Layout, c)
	if err != nil {
		return &plan{rejection: err}, nil
	}
	return ps.newPlan(decoder, e), nil
}

// sourceOf returns a short hash of the name of a schema's record or message.
func sourceOf(schema *client.ParsedSchema, message selectedMessage) string {
	name := string(schema.Type()) + message.name
	if parsed, ok := schema.Parsed.(*client.AvroSchema); ok {
		name += parsed.Root().FullName
	}
	return strconv.FormatUint(uint64(crc32.ChecksumIEEE([]byte(name))), 36)
}

// newPlan binds a decoder to the columns that an evolution has chosen.
func (ps *plans) newPlan(decoder *decode.Decoder, e *evolution) *plan {
	p := &plan{decoder: decoder, origin: e.Origin}
	fields := ps.fields
	if e.changes > 0 {
		evolved, err := findColumns(e.layout.Schema, e.layout.baseSchema())
		if err == nil {
			p.change, err = json.Marshal(e.change)
		}
		if err != nil {
			return &plan{rejection: err}
		}
		p.evolved = evolved.schema
		fields = evolved.fields
		ps.bytes += fieldBytes * int64(e.layout.LastColumnID)
	}
	part := client.Value
	if e.Key {
		part = client.Key
	}
	columns := e.mapping.columnsOf(part, fields)
	if e.spreads() {
		ps.bind(decoder.Shape, datafile.Group(columns), e.columnIDs)
		return p
	}
	top := &decode.Shape{Fields: []*decode.Shape{decoder.Shape}}
	ps.bind(top, datafile.Group(columns), e.columnIDs)
	p.absent = top.Absent
	return p
}

func (ps *plans) bind(s *decode.Shape, column *datafile.Node, columnIDs map[*decode.Shape]int) {
	s.Column = column
	unbound := make(map[int]*datafile.Node, len(column.Children))
	for _, child := range column.Children {
		unbound[child.ID] = child
	}
	for _, field := range s.Fields {
		ps.bind(field, unbound[columnIDs[field]], columnIDs)
		delete(unbound, columnIDs[field])
	}
	s.Absent = slices.DeleteFunc(slices.Clone(column.Children), func(n *datafile.Node) bool { return unbound[n.ID] == nil })
	ps.bytes += fieldBytes + 8*int64(len(column.Children))
}
