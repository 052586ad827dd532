package kafkaimport

import "github.com/twmb/franz-go/pkg/kbin"

// reader reads the fields of one metadata record, in the protocol's flexible format. Behind the end all fields are zero, and Ok is false.
type reader struct {
	kbin.Reader
	version uint32
	err     error // why a record that could be read makes no sense
}

// array calls element for each element of an array, and returns false if the array is null.
func (r *reader) array(element func()) bool {
	n := r.CompactArrayLen()
	for i := int32(0); i < n && r.Ok(); i++ {
		element()
	}
	return n >= 0
}

// structs reads an array of structures, and skips their tagged fields.
func (r *reader) structs(fields func()) {
	r.array(func() {
		fields()
		r.tags(nil)
	})
}

// nodes reads a list of node ids. Null leaves the list as it is.
func (r *reader) nodes(into *[]int32) {
	var list []int32
	if r.array(func() { list = append(list, r.Int32()) }) {
		*into = list
	}
}

func (r *reader) uuids() (list [][16]byte) {
	r.array(func() { list = append(list, r.Uuid()) })
	return list
}

// tags calls field for each tagged field; meanwhile r has only that field's bytes. field may be nil, and need not read them.
func (r *reader) tags(field func(tag uint32)) {
	for n := r.Uvarint(); n > 0 && r.Ok(); n-- {
		tag := r.Uvarint()
		body := r.Span(int(r.Uvarint()))
		if field != nil && r.Ok() {
			rest := r.Src
			r.Src = body
			field(tag)
			r.Src = rest
		}
	}
}
