package translate

import (
	"errors"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/registry/client"
)

// maxUnknownKeyIDs limits a Translator's registry requests for binary keys that only look as if they had a schema id.
const maxUnknownKeyIDs = 64

// errUntypedKey never causes a dead letter, because the metadata column has the bytes of every key.
var errUntypedKey = errors.New("the key does not match a schema")

// findKey returns the plan for a record's key, or nil if the key has no type in the table.
func (ps *plans) findKey(r *kafkaproto.Record) (*plan, []byte, error) {
	if !ps.options.Layout.Flat || r.Key == nil {
		return nil, nil, nil
	}
	id, payload, ok := client.SplitID(idHeader(r, keyIDHeader), r.Key)
	if !ok || ps.unknownKeyIDs >= maxUnknownKeyIDs && ps.sources[sourceKey{client.Key, id}] == nil {
		return nil, nil, nil
	}
	p, payload, err := ps.planFor(client.Key, id, payload)
	if err != nil || p.rejection != nil || p.change != nil && p.validate(payload) != nil {
		return nil, nil, err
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
