package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// treeNode is a part of a decoded value: a text, or a list of child nodes.
type treeNode struct {
	Name string // of a field, or empty
	Text string // as the page writes it, if it has no kids
	Kind string // text, number, word, bytes, object or list
	Kids []*treeNode
	More bool // there are kids that the page doesn't show
}

// Limits of what a page shows as a tree. The text has all of it.
const (
	maxNodes = 2000
	maxDepth = 60
)

// growth counts the pieces of a tree that is being made.
type growth struct{ nodes int }

// take tells whether there is room for one more piece at a depth.
func (g *growth) take(depth int) bool {
	g.nodes++
	return g.nodes <= maxNodes && depth <= maxDepth
}

// Size says how much is in a list or an object.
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

// treeOfJSON returns nil for bytes that are no object or list.
func treeOfJSON(b []byte) *treeNode {
	b = bytes.TrimSpace(b)
	if len(b) == 0 || b[0] != '{' && b[0] != '[' || !json.Valid(b) {
		return nil
	}
	in := json.NewDecoder(bytes.NewReader(b))
	in.UseNumber()
	return jsonNode(in, "", 0, &growth{})
}

// jsonNode reads the next value. It skips what there is no room for.
func jsonNode(in *json.Decoder, name string, depth int, g *growth) *treeNode {
	if !g.take(depth) {
		skipJSON(in)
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
		if kid := jsonNode(in, field, depth+1, g); kid != nil {
			n.Kids = append(n.Kids, kid)
		} else {
			n.More = true
		}
	}
	_, _ = in.Token() // the end of it
	return n
}

// skipJSON reads over a value, however deep it is.
func skipJSON(in *json.Decoder) {
	for depth := 0; ; {
		token, err := in.Token()
		if err != nil {
			return
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		if depth == 0 {
			return
		}
	}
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
func (n *treeNode) Line(most int) string {
	var out strings.Builder
	n.line(&out, most)
	return shortened(out.String(), most)
}

func (n *treeNode) line(out *strings.Builder, most int) {
	if out.Len() > most {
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
		for i, kid := range n.Kids {
			if i > 0 {
				out.WriteString(", ")
			}
			kid.line(out, most)
		}
		out.WriteString(ends[1:])
	case "text":
		quoted, _ := json.Marshal(shortened(n.Text, most))
		out.Write(quoted)
	default:
		out.WriteString(n.Text)
	}
}
