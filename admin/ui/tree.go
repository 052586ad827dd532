package ui

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"strings"
)

// treeNode is a part of a decoded value: a text, or a list of child nodes.
type treeNode struct {
	Name string // of a field, or empty
	Text string // the displayed value of a leaf
	Kind string // text, number, word, bytes, object or list
	Kids []*treeNode
	More bool // some children are omitted
}

// Limits of the tree view. They do not apply to the text view.
const (
	maxNodes = 2000
	maxDepth = 60
)

// nodeBudget counts the nodes of a tree under construction.
type nodeBudget struct{ nodes int }

// take counts a node at the given depth, and reports whether it is within the limits.
func (g *nodeBudget) take(depth int) bool {
	g.nodes++
	return g.nodes <= maxNodes && depth <= maxDepth
}

// Size formats the number of elements in a list or an object.
func (n *treeNode) Size() string {
	count := grouped(int64(len(n.Kids)))
	if n.More {
		count += " or more"
	}
	if n.Kind == "list" {
		return "[" + count + "]"
	}
	return "{" + count + "}"
}

// treeOfJSON returns nil unless b is a JSON object or array.
func treeOfJSON(b []byte) *treeNode {
	b = bytes.TrimSpace(b)
	if len(b) == 0 || b[0] != '{' && b[0] != '[' || !json.Valid(b) {
		return nil
	}
	in := json.NewDecoder(bytes.NewReader(b))
	in.UseNumber()
	return jsonNode(in, "", 0, &nodeBudget{})
}

// treeOfJSONScalar returns nil unless b is JSON other than an object or array.
func treeOfJSONScalar(b []byte) *treeNode {
	in := json.NewDecoder(bytes.NewReader(b))
	in.UseNumber()
	token, err := in.Token()
	if _, nested := token.(json.Delim); err != nil || nested || !json.Valid(b) {
		return nil
	}
	return scalar("", token)
}

// jsonNode decodes the next value. It skips nodes that exceed the budget.
func jsonNode(in *json.Decoder, name string, depth int, g *nodeBudget) *treeNode {
	if !g.take(depth) {
		_ = in.Decode(new(json.RawMessage)) // the text is valid
		return nil
	}
	token, err := in.Token()
	if err != nil {
		return nil
	}
	delim, ok := token.(json.Delim)
	if !ok {
		return scalar(name, token)
	}
	n := &treeNode{Name: name, Kind: "list"}
	if delim == '{' {
		n.Kind = "object"
	}
	for in.More() {
		field := ""
		if delim == '{' {
			key, _ := in.Token()
			field, _ = key.(string)
		}
		if child := jsonNode(in, field, depth+1, g); child != nil {
			n.Kids = append(n.Kids, child)
		} else {
			n.More = true
		}
	}
	_, _ = in.Token() // the closing delimiter
	return n
}

func scalar(name string, v any) *treeNode {
	switch v := v.(type) {
	case nil:
		return &treeNode{Name: name, Text: "null", Kind: "word"}
	case string:
		return &treeNode{Name: name, Text: v, Kind: "text"}
	case bool:
		return &treeNode{Name: name, Text: fmt.Sprint(v), Kind: "word"}
	case float32, float64:
		if text, err := json.Marshal(v); err == nil { // the form that searches match
			return &treeNode{Name: name, Text: string(text), Kind: "number"}
		}
	case []byte:
		return &treeNode{Name: name, Text: hexText(v), Kind: "bytes"}
	}
	return &treeNode{Name: name, Text: fmt.Sprint(v), Kind: "number"}
}

// Line writes a tree as one line of JSON, for the row of a record.
func (n *treeNode) Line(maxBytes int) string {
	var out strings.Builder
	n.line(&out, maxBytes)
	return shortened(out.String(), maxBytes)
}

func (n *treeNode) line(out *strings.Builder, maxBytes int) {
	if out.Len() > maxBytes {
		return
	}
	if n.Name != "" {
		out.WriteString(n.Name + ": ")
	}
	switch n.Kind {
	case "object", "list":
		ends := "{}"
		if n.Kind == "list" {
			ends = "[]"
		}
		out.WriteString(ends[:1])
		for i, child := range n.Kids {
			if i > 0 {
				out.WriteString(", ")
			}
			child.line(out, maxBytes)
		}
		out.WriteString(ends[1:])
	case "text":
		quoted, _ := jsontext.AppendQuote(nil, shortened(n.Text, maxBytes)) // it replaces invalid UTF-8
		out.Write(quoted)
	default:
		out.WriteString(n.Text)
	}
}
