package translate

import (
	"errors"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
)

// maxUnknownKeyIDs limits a Translator's registry requests for binary keys that only look as if they had a schema id.
const maxUnknownKeyIDs = 64

// longKeyBytes is the size of a key from Kafka's LongSerializer.
const longKeyBytes = 8

// errUntypedKey never causes a dead letter, because the metadata column has the bytes of every key.
var errUntypedKey = errors.New("the key does not match a schema")

// findKey returns the plan for a record's key, or nil if the key has no type in the table.
func (ps *plans) findKey(r *kafkaproto.Record) (*plan, []byte, error) {
	if !ps.options.Layout.Flat || r.Key == nil {
		return nil, nil, nil
	}
	header := idHeader(r, keyIDHeader)
	id, payload, ok := client.SplitID(header, r.Key)
	if !ok || ps.unknownKeyIDs >= maxUnknownKeyIDs && ps.sources[sourceKey{client.Key, id}] == nil {
		return nil, nil, nil
	}
	if len(header) == 0 && ps.options.ForeignIDs != nil && ps.options.Layout.JSONSubject != "" { // binary keys must not stop plain JSON
		return nil, nil, nil
	}
	p, payload, err := ps.planForRecord(r, client.Key, id, payload)
	if err != nil {
		return nil, nil, err
	}
	// Each long from 2^24 to 2^55 starts with a schema id, and its last three bytes are often a valid record of that schema.
	mayBeLong := len(header) == 0 && len(r.Key) == longKeyBytes
	if errors.Is(p.rejection, ErrSchemaDenied) && len(ps.keyColumns) > 0 && !mayBeLong { // unlike a null, a dead letter can be replayed
		return p, nil, nil
	}
	if p.rejection != nil {
		return nil, nil, nil
	}
	if p.change != nil && (mayBeLong && p.origin != originOwn || p.validate(payload) != nil) {
		return nil, nil, nil
	}
	return p, payload, nil
}

// writeKey fills the columns of typed keys. key may be nil.
func (ps *plans) writeKey(row *datafile.Row, key *plan, payload []byte) error {
	if key == nil {
		writeNulls(row, ps.keyColumns)
	} else if key.decode(row, payload) != nil {
		return errUntypedKey
	}
	return nil
}
