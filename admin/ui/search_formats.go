package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
)

const maxSearchedBinary = 256 << 10

var (
	errLargeBinary = fmt.Errorf("binary data larger than %d KiB is not decoded", maxSearchedBinary>>10)
	errLargeTree   = fmt.Errorf("only %d fields and %d levels are decoded without a schema", maxNodes, maxDepth)
)

// WithSchemalessFormats extends a search's decoder to what the console decodes without a registry: coordinator records, MessagePack and
// Protobuf with field numbers.
func WithSchemalessFormats(bySchema rpc.RecordDecoder) rpc.RecordDecoder {
	return func(r *kgo.Record, key bool) ([][]byte, error) {
		// Coordinator records begin with a zero byte, like a schema ID.
		if r.Topic != kafkaproto.OffsetsTopic && r.Topic != kafkaproto.TransactionsTopic {
			if texts, err := bySchema(r, key); len(texts) > 0 || err != nil {
				return texts, err
			}
		}
		return decodeSchemaless(r, key)
	}
}

func decodeSchemaless(r *kgo.Record, key bool) ([][]byte, error) {
	stored := r.Value
	if key {
		stored = r.Key
	}
	if len(stored) == 0 || stored[0] == '{' || stored[0] == '[' || isText(stored) { // no decoded format begins like JSON
		return nil, nil
	}
	if len(stored) > maxSearchedBinary {
		return nil, errLargeBinary
	}
	var tree *treeNode
	if key {
		tree, _ = coordinatorTrees(r.Topic, r.Key, nil)
	} else {
		_, tree = coordinatorTrees(r.Topic, r.Key, r.Value)
	}
	format := ""
	if tree == nil {
		format, tree = treeOf(stored)
	}
	if tree == nil {
		return nil, nil
	}
	var truncated bool
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(tree.jsonValue(&truncated)); err != nil {
		return nil, err
	}
	texts := [][]byte{text.Bytes(), stored} // the format may be a wrong guess
	switch {
	case truncated:
		return texts, errLargeTree
	case strings.HasPrefix(format, "Protobuf"):
		return texts, recordfilter.ErrNumberedFields
	}
	return texts, nil
}

// jsonValue converts a tree for encoding/json. A repeated field becomes an array.
func (n *treeNode) jsonValue(truncated *bool) any {
	*truncated = *truncated || n.More
	switch n.Kind {
	case "list":
		list := make([]any, len(n.Kids))
		for i, child := range n.Kids {
			list[i] = child.jsonValue(truncated)
		}
		return list
	case "object":
		occurrences := map[string][]any{}
		for _, child := range n.Kids {
			occurrences[child.Name] = append(occurrences[child.Name], child.jsonValue(truncated))
		}
		object := make(map[string]any, len(occurrences))
		for name, values := range occurrences {
			object[name] = values
			if len(values) == 1 {
				object[name] = values[0]
			}
		}
		return object
	case "number", "word":
		if json.Valid([]byte(n.Text)) { // NaN and infinity are not
			return json.RawMessage(n.Text)
		}
	}
	return n.Text
}
