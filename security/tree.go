package security

import (
	"math/bits"
	"slices"
	"strings"
)

// node is a radix tree: a map whose keys are texts, in which all keys that another text begins with lie on one way. A node never
// changes once it is made. A change makes new nodes on the way to its key, and shares all others with the tree before.
//
// Following a key waits for memory once for each node, because the children lie side by side and a bit field finds the right one: with
// many rules that is most of what a decision costs.
//
// The root's own text is empty. Every other node has a value or at least two children. A nil tree is empty.
//
// Changes are functions rather than methods, because every importing package compiles the methods of a generic type again.
type node[V any] struct {
	labels   byteSet // the first byte of each child's text
	children []node[V]
	text     string // what the key has behind that of the parent
	literal  *V     // for the key itself; nil if there is none
	prefixed *V     // for all that begins with the key; nil if there is none
}

// byteSet is a set of bytes.
type byteSet struct {
	bits  [4]uint64
	lower [4]uint8 // how many members there are in the words before
}

func (s *byteSet) has(b byte) bool { return s.bits[b>>6]&(1<<(b&63)) != 0 }

// below counts the members that are smaller than b.
func (s *byteSet) below(b byte) int {
	return int(s.lower[b>>6]) + bits.OnesCount64(s.bits[b>>6]&(1<<(b&63)-1))
}

// toggled returns the set with b if it lacks it, else without.
func (s byteSet) toggled(b byte) byteSet {
	s.bits[b>>6] ^= 1 << (b & 63)
	for i := 1; i < len(s.bits); i++ {
		s.lower[i] = s.lower[i-1] + uint8(bits.OnesCount64(s.bits[i-1]))
	}
	return s
}

// next follows a key: it returns the child on its way, and what the key has behind the child's text. It returns nil at the end.
func (n *node[V]) next(rest string) (*node[V], string) {
	if rest == "" || !n.labels.has(rest[0]) {
		return nil, ""
	}
	child := &n.children[n.labels.below(rest[0])]
	if len(child.text) > 1 && !strings.HasPrefix(rest, child.text) { // the first byte is known to be right
		return nil, ""
	}
	return child, rest[len(child.text):]
}

// get returns the literal value of a key, or nil.
func (n *node[V]) get(key string) *V {
	for n != nil && key != "" {
		n, key = n.next(key)
	}
	if n == nil {
		return nil
	}
	return n.literal
}

// subtree returns the node that has all keys with a prefix, or nil.
func subtree[V any](n *node[V], prefix string) *node[V] {
	for n != nil && prefix != "" {
		if n.labels.has(prefix[0]) {
			if child := &n.children[n.labels.below(prefix[0])]; strings.HasPrefix(child.text, prefix) {
				return child
			}
		}
		n, prefix = n.next(prefix)
	}
	return n
}

// withNode returns a tree in which change was applied to the node of a key. The root stays, even if nothing is left.
func withNode[V any](n *node[V], key string, change func(*node[V])) *node[V] {
	next := node[V]{}
	if n != nil {
		next = *n
	}
	if key == "" {
		change(&next)
		return &next
	}
	b := key[0]
	i := next.labels.below(b)
	if !next.labels.has(b) {
		child := node[V]{text: key}
		if change(&child); child.literal != nil || child.prefixed != nil {
			next.labels = next.labels.toggled(b)
			next.children = slices.Insert(slices.Clip(next.children), i, child)
		}
		return &next
	}
	child := next.children[i]
	common := 1
	for common < len(key) && common < len(child.text) && key[common] == child.text[common] {
		common++
	}
	if common < len(child.text) { // the key leaves the child's text on the way
		lower := child
		lower.text = child.text[common:]
		child = node[V]{text: child.text[:common], labels: byteSet{}.toggled(lower.text[0]), children: []node[V]{lower}}
	}
	child = tidy(withNode(&child, key[common:], change))
	next.children = slices.Clone(next.children)
	if child.text != "" {
		next.children[i] = child
	} else {
		next.labels = next.labels.toggled(b)
		next.children = slices.Delete(next.children, i, i+1)
	}
	return &next
}

// tidy returns what stands for a node that may have lost its value or a child: the zero value, its only child, or itself.
func tidy[V any](n *node[V]) node[V] {
	if n.literal != nil || n.prefixed != nil || len(n.children) > 1 {
		return *n
	}
	if len(n.children) == 0 {
		return node[V]{}
	}
	merged := n.children[0]
	merged.text = n.text + merged.text
	return merged
}

// all calls yield with each value, in the order of their keys, until it returns false.
func (n *node[V]) all(yield func(*V) bool) bool {
	if n == nil {
		return true
	}
	if n.literal != nil && !yield(n.literal) || n.prefixed != nil && !yield(n.prefixed) {
		return false
	}
	for i := range n.children {
		if !n.children[i].all(yield) {
			return false
		}
	}
	return true
}
