package gateway

// Requests and responses use the same field names, so one pair of functions, split and merge, handles all of them by
// reflection.

import (
	"cmp"
	"reflect"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// item identifies a resource in a request, such as a partition or a group. It is built from the fields of a list
// element and of the structs that enclose it.
type item struct {
	key       string // a group ID or a transactional ID
	producer  int64  // the producer ID of a marker or batch
	topic     string
	topicID   [16]byte
	partition int32
}

// namingFields are the request fields that identify an item. If two set the same field of item, the later one wins.
var namingFields = []string{"TransactionalID", "Group", "GroupID", "Topic", "TopicID", "Partition"}

// namingFieldsOf caches the namingFields of each struct type. It maps reflect.Type to []reflect.StructField.
var namingFieldsOf sync.Map

func fieldsOf(t reflect.Type) []reflect.StructField {
	if known, ok := namingFieldsOf.Load(t); ok {
		return known.([]reflect.StructField)
	}
	var fields []reflect.StructField
	for _, name := range namingFields {
		if f, ok := t.FieldByName(name); ok {
			fields = append(fields, f)
		}
	}
	namingFieldsOf.Store(t, fields)
	return fields
}

// with returns the item extended by the identifiers in v, which is a request or an element of one of its lists.
func (it item) with(v reflect.Value) item {
	switch value := v.Addr().Interface().(type) {
	case *string:
		it.key = *value
	case **string:
		if *value != nil {
			it.key = **value
		}
	case *int32:
		it.partition = *value
	case *[16]byte:
		it.topicID = *value
	case *kmsg.AddOffsetsToTxnRequest: // it names a group, but goes to the transaction coordinator
		it.key = value.TransactionalID
	case *kmsg.WriteTxnMarkersRequestMarker:
		it.producer = value.ProducerID
	case *kmsg.WriteTxnMarkersResponseMarker:
		it.producer = value.ProducerID
	default:
		for _, f := range fieldsOf(v.Type()) {
			if field := v.Field(f.Index[0]); f.Name == "Topic" {
				it.topic = field.String()
			} else {
				it = it.with(field)
			}
		}
	}
	return it
}

// splitRequest is a request that has been split into one part per node.
type splitRequest struct {
	parts []*part
	top   item               // the identifiers at the top level of the request
	order map[elementKey]int // each element's position in the original request
}

// elementKey identifies a list element by its item and by the number of list levels below it.
type elementKey struct {
	item
	below int
}

// split builds one request for each node that is responsible for items of req. lists names the nested list fields that
// hold the items, outermost first. A request or element with an empty list goes to node self.
func split(req kmsg.Request, lists []string, self int32, nodeOf func(item) int32) splitRequest {
	v := reflect.ValueOf(req).Elem()
	d := splitRequest{top: item{}.with(v), order: map[elementKey]int{}}
	var visit func(v reflect.Value, it item, lists []string, yield func(node int32, v reflect.Value))
	visit = func(v reflect.Value, it item, lists []string, yield func(int32, reflect.Value)) {
		if at := (elementKey{it, len(lists)}); d.order[at] == 0 {
			d.order[at] = len(d.order) + 1
		}
		if len(lists) == 0 {
			yield(nodeOf(it), v)
			return
		}
		list := v.FieldByName(lists[0])
		if list.Len() == 0 {
			yield(self, v)
			return
		}
		all := nodeCopies{of: v, list: lists[0]}
		add := all.add
		for i := range list.Len() {
			visit(list.Index(i), it.with(list.Index(i)), lists[1:], add)
		}
		for _, p := range all.copies {
			yield(p.node, p.whole)
		}
	}
	visit(v, d.top, lists, func(node int32, v reflect.Value) {
		d.parts = append(d.parts, &part{node: node, req: v.Addr().Interface().(kmsg.Request)})
	})
	return d
}

// nodeCopies holds copies of a struct, each with one node's elements of the named list.
type nodeCopies struct {
	of     reflect.Value
	list   string
	copies []nodeCopy
}

type nodeCopy struct {
	node        int32
	whole, list reflect.Value
}

func (all *nodeCopies) add(node int32, element reflect.Value) {
	i := slices.IndexFunc(all.copies, func(p nodeCopy) bool { return p.node == node })
	if i < 0 {
		i = len(all.copies)
		whole := reflect.New(all.of.Type()).Elem()
		whole.Set(all.of)
		all.copies = append(all.copies, nodeCopy{node, whole, whole.FieldByName(all.list)})
		all.copies[i].list.SetZero()
	}
	list := all.copies[i].list
	list.Set(reflect.Append(list, element))
}

// merge combines the responses of all parts into one. The result follows the order of the request, has one entry per
// topic, and carries the longest throttle time. If a part has a top-level error, its response is returned instead.
func (d splitRequest) merge(lists []string) kmsg.Response {
	first := d.parts[0].resp
	if len(d.parts) == 1 {
		return first
	}
	var all []reflect.Value
	var longest int32
	for _, p := range d.parts {
		v := reflect.ValueOf(p.resp).Elem()
		// An OffsetFetch response for several groups does not send this field.
		if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 && kmsg.Key(first.Key()) != kmsg.OffsetFetch {
			return p.resp
		}
		if t, ok := p.resp.(kmsg.ThrottleResponse); ok {
			millis, _ := t.Throttle()
			longest = max(longest, millis)
		}
		all = append(all, v)
	}
	d.mergeIntoFirst(all, d.top, lists)
	if t, ok := first.(kmsg.SetThrottleResponse); ok {
		t.SetThrottle(longest)
	}
	return first
}

// mergeIntoFirst collects the list elements of several structs for the same item in the first of them, recursively.
func (d splitRequest) mergeIntoFirst(all []reflect.Value, it item, lists []string) {
	if len(all) == 1 {
		return
	}
	type entry struct {
		item
		rank   int
		values []reflect.Value
	}
	var entries []entry
	index := map[item]int{} // index into entries, for elements that have nested lists
	for _, v := range all {
		list := v.FieldByName(lists[0])
		for i := range list.Len() {
			named := it.with(list.Index(i))
			at, ok := index[named]
			if !ok {
				at = len(entries)
				entries = append(entries, entry{item: named, rank: d.order[elementKey{named, len(lists) - 1}]})
			}
			if len(lists) > 1 {
				index[named] = at
			}
			entries[at].values = append(entries[at].values, list.Index(i))
		}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.rank, b.rank) })
	list := all[0].FieldByName(lists[0])
	merged := reflect.MakeSlice(list.Type(), len(entries), len(entries))
	for i, e := range entries {
		d.mergeIntoFirst(e.values, e.item, lists[1:])
		merged.Index(i).Set(e.values[0])
	}
	list.Set(merged)
}
