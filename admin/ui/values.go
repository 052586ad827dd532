package ui

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/streambus/streambus/internal/schema/formats/protobuf"
)

// bytesView is one rendering of a key or value, as a tree or as text.
type bytesView struct {
	Name string
	Tree *treeNode
	Text string
	Cut  int  // bytes truncated from Text
	Open bool // the others are folded
}

// maxTextBytes limits the displayed text, unless the user requests the whole value.
const maxTextBytes = 64 << 10

// viewsOf returns all renderings of b, the best first. known is a view that the caller has already decoded, or nil. maxBytes limits the
// texts.
func viewsOf(b []byte, known *bytesView, maxBytes int) (views []bytesView) {
	defer func() { views[0].Open = true }()
	add := func(name string, tree *treeNode) {
		if tree != nil {
			views = append(views, bytesView{Name: name, Tree: tree})
		}
	}
	if b == nil {
		return []bytesView{{Name: "Null", Text: "null"}}
	}
	if known != nil {
		views = append(views, *known)
	}
	name, decoded := treeOf(b)
	add(name, decoded)
	if isText(b) {
		views = append(views, truncatedTextView("Text", string(b), maxBytes))
		if depth := depthOf(b); name == "JSON" && depth <= maxDepth && depth*len(b) <= wholeValue { // indentation grows with the depth
			var out bytes.Buffer
			if json.Indent(&out, b, "", "  ") == nil {
				views[len(views)-1].Text = truncatedTextView("", out.String(), maxBytes).Text
			}
		}
	}
	shown := b[:min(len(b), maxBytes/5)] // hex.Dump writes 79 characters per 16 bytes
	return append(views, bytesView{Name: "Hex", Text: hex.Dump(shown), Cut: len(b) - len(shown)})
}

func truncatedTextView(name, s string, maxBytes int) bytesView {
	kept := truncateUTF8([]byte(s), maxBytes)
	return bytesView{Name: name, Text: string(kept), Cut: len(s) - len(kept)}
}

// treeOf detects the format of b, and decodes it. JSON is the only text format with a tree.
func treeOf(b []byte) (name string, tree *treeNode) {
	if tree = treeOfJSON(b); tree != nil {
		return "JSON", tree
	}
	if isText(b) {
		return "", nil
	}
	if id, value, ok := withoutSchema(b); ok {
		if tree = treeOfJSON(value); tree != nil {
			return fmt.Sprintf("JSON, schema %d", id), tree
		}
		_, value = protobuf.CutIndexes(value)
		if tree = treeOfProtobuf(value); tree != nil {
			return fmt.Sprintf("Protobuf, schema %d", id), tree
		}
		return "", nil
	}
	if tree = treeOfMsgPack(b); tree != nil {
		return "MsgPack", tree
	}
	return "Protobuf", treeOfProtobuf(b)
}

// brief writes a key or value in one line.
func brief(b []byte, known *bytesView) string {
	var tree *treeNode
	if known != nil {
		tree = known.Tree
	}
	if tree == nil && b != nil && !isText(b) {
		_, tree = treeOf(b)
	}
	if tree != nil {
		return tree.Line(shortValue)
	}
	return shortened(readable(truncateUTF8(b, 2*shortValue)), shortValue)
}

func hexText(b []byte) string { return "0x" + hex.EncodeToString(b) }

// depthOf returns the maximum nesting depth of JSON.
func depthOf(b []byte) (deepest int) {
	depth, quoted := 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			depth++
			deepest = max(deepest, depth)
		case c == '}' || c == ']':
			depth--
		}
	}
	return deepest
}
