package ui

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/internal/schema/client"
)

// schemaTimeout is how long a page waits for the schemas of all its records.
const schemaTimeout = 3 * time.Second

// recordDecoder decodes records for one user.
type recordDecoder struct {
	registry *schemas.Registry // nil if there is none
}

func newRecordDecoder(registry *schemas.Registry) recordDecoder {
	if registry == nil {
		return recordDecoder{}
	}
	return recordDecoder{registry.ForRequest()}
}

// decode decodes coordinators' records by their topic, and others by their schemas. The error explains why a schema cannot be used.
func (d recordDecoder) decode(ctx context.Context, r *v1.Record) (key, value *bytesView, problem error) {
	if keyTree, valueTree := coordinatorTrees(r.Topic, r.Key, r.Value); keyTree != nil || valueTree != nil {
		return treeView("Kafka", keyTree), treeView("Kafka", valueTree), nil
	}
	if d.registry == nil {
		return nil, nil, nil
	}
	record := clientRecord(r)
	key, wrongKey := d.bySchema(ctx, record, client.Key)
	value, wrongValue := d.bySchema(ctx, record, client.Value)
	return key, value, errors.Join(wrongKey, wrongValue)
}

func clientRecord(r *v1.Record) *kgo.Record {
	record := &kgo.Record{Topic: r.Topic, Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: string(h.Key), Value: h.Value})
	}
	return record
}

func hasValueSchema(r *v1.Record) bool {
	_, _, ok := client.Value.Split(clientRecord(r))
	return ok
}

// maxSchemaHeader is enough for a GUID and Protobuf message indexes.
const maxSchemaHeader = 256

// schemaHeaders returns the headers that decoding needs: the last of each kind for the key and for the value.
func schemaHeaders(headers []*v1.Header) (needed []*v1.Header) {
	for _, key := range []string{client.Key.IDHeader(), client.Key.RawHeader(), client.Value.IDHeader(), client.Value.RawHeader()} {
		for _, h := range slices.Backward(headers) {
			if string(h.Key) == key && len(h.Value) <= maxSchemaHeader {
				needed = append(needed, h)
				break
			}
		}
	}
	return needed
}

// remark explains why records are shown as raw bytes.
func remark(problem error) string {
	return "Some records could not be deserialized: " + strings.ReplaceAll(problem.Error(), "\n", "; ")
}

// treeView returns nil for no tree.
func treeView(name string, tree *treeNode) *bytesView {
	if tree == nil {
		return nil
	}
	return &bytesView{Name: name, Tree: tree}
}

// bySchema decodes a key or value that has a schema id. Of JSON, it decodes only scalars, which treeOf does not detect.
func (d recordDecoder) bySchema(ctx context.Context, r *kgo.Record, part client.Part) (*bytesView, error) {
	id, rest, ok := part.Split(r)
	if !ok {
		return nil, nil
	}
	schema, err := d.registry.Lookup(ctx, id)
	if err == nil && schema.Format == "" {
		return treeView(fmt.Sprintf("JSON, schema %s", id), treeOfJSONScalar(rest)), nil
	}
	var value any
	if err == nil {
		value, err = schema.ReadPart(r, part)
	}
	if err != nil {
		return nil, fmt.Errorf("schema %s: %w", id, err)
	}
	return treeView(fmt.Sprintf("%s, schema %s", schema.Format, id), treeOfValue("", value, 0, &nodeBudget{})), nil
}

// treeOfValue returns nil if the node budget is exhausted.
func treeOfValue(name string, value any, depth int, g *nodeBudget) *treeNode {
	if !g.take(depth) {
		return nil
	}
	n := &treeNode{Name: name}
	add := func(child *treeNode) {
		if child == nil {
			n.More = true
			return
		}
		n.Kids = append(n.Kids, child)
	}
	switch value := value.(type) {
	case schemas.Object:
		n.Kind = "object"
		for _, f := range value {
			add(treeOfValue(f.Name, f.Value, depth+1, g))
		}
	case []any:
		n.Kind = "list"
		for _, v := range value {
			add(treeOfValue("", v, depth+1, g))
		}
	case time.Time:
		return scalar(name, value.Format(time.RFC3339Nano))
	default:
		return scalar(name, value)
	}
	return n
}
