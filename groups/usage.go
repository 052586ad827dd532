package groups

import (
	"reflect"
	"time"
)

// Usage requests the estimated memory of each group. The response is a map[string]int64 of bytes by group id.
type Usage struct{}

func (Usage) measure(m *Machine) map[string]int64 {
	const groupBytes, topicBytes, offsetBytes, detailBytes = 128, 96, 40, 48
	shared := []any{&m.o.Classic, &m.consumer, &m.share, &m.streams}
	usage := make(map[string]int64, len(m.groups))
	for id, g := range m.groups {
		seen := visited{}
		for _, p := range shared {
			seen[reflect.ValueOf(p).Pointer()] = true
		}
		bytes := groupBytes + seen.reachable(reflect.ValueOf(g.kind))
		for name, t := range g.topics {
			bytes += topicBytes + len(name) + offsetBytes*len(t.entries)
			for i := range t.entries {
				if d := t.entries[i].detail; d != nil {
					bytes += detailBytes + len(d.metadata)
				}
			}
		}
		usage[id] = int64(bytes)
	}
	for _, txn := range m.txns {
		for name, offset := range txn.offsets {
			usage[name.group] += int64(topicBytes + detailBytes + len(name.topic) + len(offset.metadata))
		}
	}
	return usage
}

// visited is the set of addresses that have been counted.
type visited map[uintptr]bool

// reachable estimates the heap memory that v refers to, except through interfaces and functions. Measuring is rare, and reflection
// covers every field of every group type, including future ones.
func (seen visited) reachable(v reflect.Value) (bytes int) {
	switch t := v.Type(); v.Kind() {
	case reflect.String:
		return v.Len()
	case reflect.Pointer:
		if v.IsNil() || seen[v.Pointer()] || t == reflect.TypeFor[*time.Location]() {
			return 0
		}
		seen[v.Pointer()] = true
		return int(t.Elem().Size()) + seen.reachable(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			bytes += seen.reachable(v.Field(i))
		}
	case reflect.Slice:
		bytes = v.Cap() * int(t.Elem().Size())
		if t.Elem().Kind() > reflect.Complex128 { // not a number
			for i := range v.Len() {
				bytes += seen.reachable(v.Index(i))
			}
		}
	case reflect.Map:
		bytes = v.Len() * int(t.Key().Size()+t.Elem().Size())
		for it := v.MapRange(); it.Next(); {
			bytes += seen.reachable(it.Key()) + seen.reachable(it.Value())
		}
	}
	return bytes
}
