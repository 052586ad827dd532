package ui

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
)

// viewOfBytes is one way to show a key or value. It has a tree or a text.
type viewOfBytes struct {
	Name string
	Tree *treeNode
	Text string
	Cut  int  // bytes that the text lacks
	Open bool // the others are folded
}

// longestText is how many bytes of a text a page has, unless all of it is asked for.
const longestText = 64 << 10

// viewsOf returns all ways to show bytes, the best first. known is what somebody else has found out already, or nil. most limits the texts.
func viewsOf(b []byte, known *viewOfBytes, most int) (views []viewOfBytes) {
	defer func() { views[0].Open = true }()
	add := func(name string, tree *treeNode) {
		if tree != nil {
			views = append(views, viewOfBytes{Name: name, Tree: tree})
		}
	}
	if b == nil {
		return []viewOfBytes{{Name: "Null", Text: "null"}}
	}
	if known != nil {
		views = append(views, *known)
	}
	name, decoded := treeOf(b)
	add(name, decoded)
	if isText(b) {
		views = append(views, cutText("Text", string(b), most))
		if depth := depthOf(b); name == "JSON" && depth <= maxDepth && depth*len(b) <= wholeValue { // each line is as long as it is deep
			var out bytes.Buffer
			if json.Indent(&out, b, "", "  ") == nil {
				views[len(views)-1].Text = cutText("", out.String(), most).Text
			}
		}
	}
	shown := b[:min(len(b), most/5)] // a line of 16 bytes is 79 long
	return append(views, viewOfBytes{Name: "Hex", Text: hex.Dump(shown), Cut: len(b) - len(shown)})
}

func cutText(name, s string, most int) viewOfBytes {
	kept := start([]byte(s), most)
	return viewOfBytes{Name: name, Text: string(kept), Cut: len(s) - len(kept)}
}

// treeOf finds out what bytes are. Of text, only JSON has a tree.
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
		if tree = treeOfProtobuf(withoutIndexes(value)); tree != nil {
			return fmt.Sprintf("Protobuf, schema %d", id), tree
		}
		return "", nil
	}
	if tree = treeOfMsgPack(b); tree != nil {
		return "MsgPack", tree
	}
	return "Protobuf", treeOfProtobuf(b)
}

// brief writes a key or value in one line. b may have only the first bytes.
func brief(b []byte, known *viewOfBytes) string {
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
	return shortened(readable(start(b, 2*shortValue)), shortValue)
}

func hexText(b []byte) string { return "0x" + hex.EncodeToString(b) }

// depthOf returns how deep the lists and objects of JSON are in each other.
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
