// Package translate converts Kafka records to the rows of an Iceberg table and of its dead-letter table, and evolves the table's
// schema. It neither reads logs nor commits to tables. Read translator.go, then evolve.go; docs/iceberg-types.md has the mapping.
//
// Package decode decodes Avro, Protobuf and JSON values into columns.
package translate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const (
	minMemoryBytes  = 8 << 20
	maxReasonLength = 2000
)

// Layout is what a Translator must know about a table.
type Layout struct {
	Typed        bool           `json:"typed"`
	Flat         bool           `json:"flat,omitempty"` // the value's fields are top-level columns, beside spec.MetadataColumn
	Schema       spec.Schema    `json:"schema"`
	LastColumnID int            `json:"last_column_id"`
	Transform    spec.Transform `json:"transform"`
	Mapping      string         `json:"mapping,omitempty"` // opaque; must be stored atomically with Schema

	// For values without a schema id; see plain.go.
	Plain              plainFormat `json:"plain,omitempty"` // only if Flat and not Typed
	MaxInferredColumns int         `json:"max_inferred_columns,omitempty"`
	JSONSubject        string      `json:"json_subject,omitempty"` // only if Typed
}

// Options configure a Translator.
type Options struct {
	Topic       string
	Layout      Layout
	Registry    *client.Client // only if Layout.Typed
	MemoryBytes int64          // for all buffers, apart from one record; at least 8 MiB
	Put         func(deadLetters bool, content objstore.Content) (uri string, err error)
	// MayUseSchema is that of iceberg.Options.
	MayUseSchema func(topic, guid, recordName string) bool
	// AwaitSchemas makes a schema that the registry lacks an ErrUnknownSchema instead of a dead letter.
	AwaitSchemas bool
	// ForeignIDs, if set, is the error for a record with a numeric schema id, because another registry than Registry has assigned it.
	ForeignIDs error
	// OnReject receives the reason of each dead letter. It may be nil.
	OnReject func(reason string)
}

// ErrFull means that a record needs a file beyond the Translator's limit. Close it and continue with a new one.
var ErrFull = errors.New("too many data files for one commit")

// ErrUnknownSchema is returned only with Options.AwaitSchemas.
var ErrUnknownSchema = errors.New("waiting for the schema to reach this cluster's registry")

// EvolveError means that a record needs a schema change. Pass Change to Evolve.
type EvolveError struct{ Change json.RawMessage }

func (*EvolveError) Error() string { return "the table needs a schema change" }

// Translator writes records to data files. It is not safe for concurrent use, and needs no Close if its result is not wanted.
type Translator struct {
	layout            Layout
	rows, deadLetters *columns
	files             files
	onReject          func(reason string)
	partitioning      *partitioning
	plans             *plans     // nil unless the layout is typed
	inference         *inference // nil unless the values are plain JSON
}

// New returns a Translator. ctx applies to its registry requests.
func New(ctx context.Context, o Options) (*Translator, error) {
	if o.MemoryBytes < minMemoryBytes {
		return nil, fmt.Errorf("translation needs %d bytes of memory, but has %d", minMemoryBytes, o.MemoryBytes)
	}
	rows, err := findColumns(o.Layout.Schema, o.Layout.baseSchema())
	if err != nil {
		return nil, err
	}
	deadLetters, err := findColumns(DeadLetterSchema(), DeadLetterSchema())
	if err != nil {
		return nil, err
	}
	t := &Translator{layout: o.Layout, rows: rows, deadLetters: deadLetters, onReject: o.OnReject}
	if t.partitioning, err = newPartitioning(o.Layout, rows.schema); err != nil {
		return nil, err
	}
	t.files = files{put: o.Put, limit: o.MemoryBytes - datafile.CompressorBytes - t.partitioning.memory()}
	if o.Layout.Plain == plainJSON {
		if t.inference, err = newInference(o.Layout, rows.fields); err != nil {
			return nil, err
		}
	}
	if o.Layout.Typed {
		if t.plans, err = newPlans(ctx, o, rows.fields); err != nil {
			return nil, err
		}
		t.files.limit -= t.plans.limit
	}
	return t, nil
}

// Add writes the record to exactly one of the two tables, or adds nothing and returns an *EvolveError, ErrFull, or an error of the
// registry or the store. After a failed upload, every call fails.
func (t *Translator) Add(partition int32, r *kafkaproto.Record) error {
	if err := t.files.makeRoom(); err != nil {
		return err
	}
	switch {
	case t.plans != nil:
		return t.addTyped(partition, r)
	case t.layout.Plain == plainJSON:
		return t.addJSON(partition, r)
	case t.layout.Plain == plainText:
		return t.addText(partition, r)
	}
	return t.addRow(partition, r, func(row *datafile.Row) error {
		writeNullable(row, t.rows.value, 0, r.Value)
		writeNulls(row, t.rows.fields)
		return nil
	})
}

// AddForeign is Add for one record whose numeric schema ids another registry has assigned. If it has any, it is rejected for the reason.
func (t *Translator) AddForeign(partition int32, r *kafkaproto.Record, reason error) error {
	if t.plans == nil {
		return t.Add(partition, r)
	}
	previous := t.plans.options.ForeignIDs
	t.plans.options.ForeignIDs = reason
	err := t.Add(partition, r)
	t.plans.options.ForeignIDs = previous
	if errors.Is(err, reason) {
		return t.Reject(partition, r, reason.Error())
	}
	return err
}

func (t *Translator) addTyped(partition int32, r *kafkaproto.Record) error {
	value, payload, err := t.plans.find(r)
	switch {
	case err != nil:
		return err
	case value.rejection != nil:
		return t.Reject(partition, r, value.rejection.Error())
	case value.change != nil:
		if err := value.validate(payload); err != nil {
			return t.Reject(partition, r, err.Error())
		}
		return &EvolveError{value.change}
	}
	key, keyPayload, err := t.plans.findKey(r)
	switch {
	case err != nil:
		return err
	case key != nil && key.rejection != nil:
		return t.Reject(partition, r, "key: "+key.rejection.Error())
	case key != nil && key.change != nil:
		return &EvolveError{key.change}
	}
	write := func(row *datafile.Row) error {
		if err := t.plans.writeKey(row, key, keyPayload); err != nil {
			return err
		}
		return value.decode(row, payload)
	}
	if err = t.addRow(partition, r, write); errors.Is(err, errUntypedKey) {
		key = nil
		return t.addRow(partition, r, write)
	}
	return err
}

func (t *Translator) addRow(partition int32, r *kafkaproto.Record, writeValue func(*datafile.Row) error) error {
	rejection, err := t.partitioning.add(&t.files, r, func(row *datafile.Row) error {
		t.rows.write(row, partition, r)
		return cmp.Or(writeValue(row), row.Err())
	})
	if errors.Is(rejection, errUntypedKey) {
		return rejection
	}
	if rejection != nil {
		return t.Reject(partition, r, rejection.Error())
	}
	return err
}

// Reject writes the record to the dead-letter table. Its errors are those of Add.
func (t *Translator) Reject(partition int32, r *kafkaproto.Record, reason string) error {
	if err := t.files.makeRoom(); err != nil {
		return err
	}
	f, err := t.files.get(fileKey{deadLetters: true, transform: spec.Unpartitioned}, t.deadLetters.schema)
	if err != nil {
		return err
	}
	row := f.Begin()
	t.deadLetters.write(row, partition, r)
	writeNullable(row, t.deadLetters.value, 0, r.Value)
	row.Bytes(t.deadLetters.reason, 0, []byte(validUTF8(reason[:min(len(reason), maxReasonLength)])))
	t.files.commit(f)
	if t.onReject != nil {
		t.onReject(reason)
	}
	return nil
}

// Close uploads the open files, and returns all files of both tables.
func (t *Translator) Close() (rows, deadLetters []spec.DataFile, err error) { return t.files.close() }
