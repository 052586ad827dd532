package gateway

// Requests and responses use the same field names, so one pair of functions splits and merges all of them.

import (
	"cmp"
	"reflect"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// item is something that a request names, as far as its fields and those of the structs around it say.
type item struct {
	key       string // a group, or else a transactional id
	producer  int64  // of a marker
	topic     string
	topicID   [16]byte
	partition int32
}

// namingFields are the fields that make an item. Where two fill the same place, the later one counts.
var namingFields = []string{"TransactionalID", "Group", "GroupID", "Topic", "TopicID", "Partition"}

// namingFieldsOf caches those that a struct has: reflect.Type to []reflect.StructField.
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

// with adds what a request, or an element of one of its lists, names.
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
	case *kmsg.AddOffsetsToTxnRequest: // it names a group, but is not for its coordinator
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

// division is a request in parts.
type division struct {
	parts []*part
	top   item          // what the request as a whole names
	order map[place]int // of the request's elements
}

// place is an element of a list that has so many lists below it.
type place struct {
	item
	below int
}

// divide makes a request for each node that has items of req, which stand in nested lists. What has no items goes to the node self.
func divide(req kmsg.Request, lists []string, self int32, nodeOf func(item) int32) division {
	v := reflect.ValueOf(req).Elem()
	d := division{top: item{}.with(v), order: map[place]int{}}
	var visit func(v reflect.Value, it item, lists []string, yield func(node int32, piece reflect.Value))
	visit = func(v reflect.Value, it item, lists []string, yield func(int32, reflect.Value)) {
		if at := (place{it, len(lists)}); d.order[at] == 0 {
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
		all := pieces{of: v, list: lists[0]}
		add := all.add
		for i := range list.Len() {
			visit(list.Index(i), it.with(list.Index(i)), lists[1:], add)
		}
		for _, p := range all.each {
			yield(p.node, p.whole)
		}
	}
	visit(v, d.top, lists, func(node int32, piece reflect.Value) {
		d.parts = append(d.parts, &part{node: node, req: piece.Addr().Interface().(kmsg.Request)})
	})
	return d
}

// pieces are copies of a struct, each with one node's elements of its list.
type pieces struct {
	of   reflect.Value
	list string
	each []piece
}

type piece struct {
	node        int32
	whole, list reflect.Value
}

func (all *pieces) add(node int32, element reflect.Value) {
	i := slices.IndexFunc(all.each, func(p piece) bool { return p.node == node })
	if i < 0 {
		i = len(all.each)
		whole := reflect.New(all.of.Type()).Elem()
		whole.Set(all.of)
		all.each = append(all.each, piece{node, whole, whole.FieldByName(all.list)})
		all.each[i].list.SetZero()
	}
	list := all.each[i].list
	list.Set(reflect.Append(list, element))
}

// join makes one answer of those of all parts: in the order of the request, with one entry for each topic, and with the longest wait that a
// quota asks for. If a part has an error as a whole, that is the answer.
func (d division) join(lists []string) kmsg.Response {
	first := d.parts[0].resp
	if len(d.parts) == 1 {
		return first
	}
	var all []reflect.Value
	var longest int32
	for _, p := range d.parts {
		v := reflect.ValueOf(p.resp).Elem()
		// In an OffsetFetch with several groups that field is not sent.
		if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 && kmsg.Key(first.Key()) != kmsg.OffsetFetch {
			return p.resp
		}
		if t, ok := p.resp.(kmsg.ThrottleResponse); ok {
			millis, _ := t.Throttle()
			longest = max(longest, millis)
		}
		all = append(all, v)
	}
	d.joinInFirst(all, d.top, lists)
	if t, ok := first.(kmsg.SetThrottleResponse); ok {
		t.SetThrottle(longest)
	}
	return first
}

// joinInFirst gives the first of several structs for the same item the elements of all.
func (d division) joinInFirst(all []reflect.Value, it item, lists []string) {
	if len(all) == 1 {
		return
	}
	type entry struct {
		item
		rank   int
		values []reflect.Value
	}
	var entries []entry
	index := map[item]int{} // in entries, of those that have lists
	for _, v := range all {
		list := v.FieldByName(lists[0])
		for i := range list.Len() {
			named := it.with(list.Index(i))
			at, ok := index[named]
			if !ok {
				at = len(entries)
				entries = append(entries, entry{item: named, rank: d.order[place{named, len(lists) - 1}]})
			}
			if len(lists) > 1 {
				index[named] = at
			}
			entries[at].values = append(entries[at].values, list.Index(i))
		}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.rank, b.rank) })
	list := all[0].FieldByName(lists[0])
	joined := reflect.MakeSlice(list.Type(), len(entries), len(entries))
	for i, e := range entries {
		d.joinInFirst(e.values, e.item, lists[1:])
		joined.Index(i).Set(e.values[0])
	}
	list.Set(joined)
}
