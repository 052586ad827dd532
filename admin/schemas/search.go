package schemas

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/internal/schema/client"
)

const (
	maxDecoders = 2       // values that searches expand at the same time
	maxJSON     = 1 << 20 // bytes of a decoded value
	// maxFailedIDs limits the failed lookups of a search per retryBackoff, for keys and for values. Binary data can look like a new ID in
	// every record.
	maxFailedIDs = 100
	longBytes    = 8 // of a key that Kafka's LongSerializer wrote
)

var (
	errNoRegistry = errors.New("no schema registry is configured")
	errManyIDs    = fmt.Errorf("not looked up, because %d other schemas could not be loaded", maxFailedIDs)
	errLargeJSON  = fmt.Errorf("the decoded value is larger than %d MiB", maxJSON>>20)
)

// NewDecoder returns the decoder for one search by the user of ctx. It renders values as the console shows them, and is not safe for
// concurrent use. A nil Registry decodes only JSON.
func (r *Registry) NewDecoder(ctx context.Context) rpc.RecordDecoder {
	if r != nil {
		r = r.ForRequest()
	}
	keys := &partDecoder{registry: r, part: client.Key}
	values := &partDecoder{registry: r, part: client.Value}
	return func(record *kgo.Record, key bool) ([][]byte, error) {
		if key {
			return keys.decode(ctx, record)
		}
		return values.decode(ctx, record)
	}
}

// partDecoder decodes the keys or the values of one search.
type partDecoder struct {
	registry *Registry
	part     client.Part
	failed   map[client.ID]bool
	resetAt  time.Time // of failed
}

func (d *partDecoder) decode(ctx context.Context, r *kgo.Record) ([][]byte, error) {
	id, payload, ok := d.part.Split(r)
	if !ok {
		return nil, nil
	}
	text, err := d.toJSON(ctx, r, id, payload)
	if err == nil {
		return [][]byte{text}, nil
	}
	noSchema := errors.Is(err, errUnknown) || errors.Is(err, errMismatch) || errors.Is(err, errNoRegistry) || errors.Is(err, errManyIDs)
	if noSchema && d.part == client.Key && len(r.Key) == longBytes && len(payload) < longBytes {
		return nil, nil // a number whose first byte is zero
	}
	return nil, fmt.Errorf("%s schema %s: %w", d.part, id, err)
}

func (d *partDecoder) toJSON(ctx context.Context, r *kgo.Record, id client.ID, payload []byte) ([]byte, error) {
	if len(payload) > 0 && (payload[0] == '{' || payload[0] == '[') && json.Valid(payload) {
		return payload, nil
	}
	schema, err := d.lookup(ctx, id)
	if err != nil {
		return nil, err
	}
	if schema.Format == "" {
		if !json.Valid(payload) {
			return nil, errMismatch
		}
		return payload, nil
	}
	user, _ := rpc.UserOf(ctx) // the command line has none
	if !d.registry.decoders.Acquire(ctx, user.Principal, 1) {
		return nil, fmt.Errorf("wait for a decoder: %w", context.Cause(ctx))
	}
	defer d.registry.decoders.Release(user.Principal, 1)
	value, err := schema.ReadPart(r, d.part)
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	if err := writeJSON(jsontext.NewEncoder(&text, jsonOptions), value); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), nil
}

func (d *partDecoder) lookup(ctx context.Context, id client.ID) (*Schema, error) {
	if d.registry == nil {
		return nil, errNoRegistry
	}
	if now := time.Now(); now.After(d.resetAt) {
		d.failed = map[client.ID]bool{}
		d.resetAt = now.Add(retryBackoff)
	}
	if len(d.failed) >= maxFailedIDs && !d.registry.cached(id) {
		return nil, errManyIDs
	}
	schema, err := d.registry.Lookup(ctx, id)
	if err != nil {
		d.failed[id] = true
	}
	return schema, err
}

func (r *Registry) cached(id client.ID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.found[id] != nil
}

var jsonOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))

// writeJSON renders the result of Schema.Read. It stops once it has exceeded maxJSON.
func writeJSON(out *jsontext.Encoder, value any) (err error) {
	switch value := value.(type) {
	case Object:
		err = out.WriteToken(jsontext.BeginObject)
		for i := 0; i < len(value) && err == nil; i++ {
			err = cmp.Or(out.WriteToken(jsontext.String(value[i].Name)), writeJSON(out, value[i].Value))
		}
		err = cmp.Or(err, out.WriteToken(jsontext.EndObject))
	case []any:
		err = out.WriteToken(jsontext.BeginArray)
		for i := 0; i < len(value) && err == nil; i++ {
			err = writeJSON(out, value[i])
		}
		err = cmp.Or(err, out.WriteToken(jsontext.EndArray))
	case []byte:
		err = out.WriteToken(jsontext.String(fmt.Sprintf("0x%x", value)))
	default:
		if jsonv2.MarshalEncode(out, value) != nil { // NaN, infinity, or a year above 9999
			err = out.WriteToken(jsontext.String(fmt.Sprint(value)))
		}
	}
	if out.OutputOffset() > maxJSON {
		return errLargeJSON
	}
	return err
}
