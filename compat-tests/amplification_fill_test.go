package compat

import (
	"bytes"
	"encoding/binary"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fieldValues are the values of request fields by name, at any depth. A nil value keeps kmsg's default.
type fieldValues map[string]any

// populate makes a plausible request: every array gets one element, and every string a name.
func (values fieldValues) populate(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(amplifiedName)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		values.populate(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		values.populate(v.Index(0))
	case reflect.Struct:
		if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
			d.Default()
		}
		for i := range v.NumField() {
			f := v.Field(i)
			switch value, listed := values[v.Type().Field(i).Name]; {
			case !f.CanSet() || listed && value == nil:
			case listed && reflect.TypeOf(value).ConvertibleTo(f.Type()):
				f.Set(reflect.ValueOf(value).Convert(f.Type()))
				if f.Kind() == reflect.Slice { // inflate must not change the table
					f.Set(reflect.AppendSlice(reflect.MakeSlice(f.Type(), 0, 0), f))
				}
			default:
				values.populate(f)
			}
		}
	}
}

// variableFields returns the paths of all strings, byte strings and arrays in a type. "0" selects an array's first element.
func variableFields(t reflect.Type, path ...string) (paths [][]string) {
	switch t.Kind() {
	case reflect.String:
		return [][]string{slices.Clone(path)}
	case reflect.Pointer:
		return variableFields(t.Elem(), path...)
	case reflect.Slice:
		return append([][]string{slices.Clone(path)}, variableFields(t.Elem(), append(path, "0")...)...)
	case reflect.Struct:
		for i := range t.NumField() {
			paths = append(paths, variableFields(t.Field(i).Type, append(path, t.Field(i).Name)...)...)
		}
	}
	return paths
}

// fieldAt follows a path, and populates what is missing on the way.
func (values fieldValues) fieldAt(v reflect.Value, path []string) reflect.Value {
	if v.Kind() == reflect.Pointer && v.IsNil() || v.Kind() == reflect.Slice && v.Len() == 0 {
		values.populate(v)
	}
	switch v = reflect.Indirect(v); {
	case len(path) == 0:
		return v
	case path[0] == "0":
		return values.fieldAt(v.Index(0), path[1:])
	}
	return values.fieldAt(v.FieldByName(path[0]), path[1:])
}

// documentedCost is the cost of a value by the formula of internal/system/resources/README.md.
func documentedCost(v reflect.Value) (cost int) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.String:
		return 6 * (v.Len() + len("65536"))
	case reflect.Slice:
		for i := 0; i < v.Len() && v.Type().Elem().Size() > 1; i++ {
			cost += 512 + documentedCost(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			cost += documentedCost(v.Field(i))
		}
	}
	return cost
}

// inflate makes a field cost about so many bytes. In the alternative form an array repeats one element, and a string has control
// characters, which grow when they are quoted.
func inflate(f reflect.Value, cost int, alternative bool) {
	switch {
	case f.Kind() == reflect.String && alternative:
		f.SetString(strings.Repeat("\x01", cost/1024))
	case f.Kind() == reflect.String:
		f.SetString(strings.Repeat("a", min(cost/8, math.MaxInt16)))
	case f.Type().Elem().Size() == 1:
		n := cost / 4
		if alternative || f.Type().Elem().Kind() != reflect.Uint8 { // only byte strings may have more than a million elements
			n = cost / 64
		}
		f.Set(reflect.MakeSlice(f.Type(), n, n))
	default:
		n := max(cost/documentedCost(f), 2)
		first := f.Index(0)
		f.Set(reflect.MakeSlice(f.Type(), n, n))
		for i := range n {
			if f.Index(i).Set(first); !alternative && i > 0 {
				distinguish(f.Index(i), i)
			}
		}
	}
}

// distinguish gives an array element its own names and ids.
func distinguish(v reflect.Value, n int) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(v.String() + strconv.Itoa(n))
	case reflect.Int32, reflect.Int64:
		v.SetInt(int64(n))
	case reflect.Array:
		binary.BigEndian.PutUint32(v.Bytes(), uint32(n))
	case reflect.Pointer:
		if s, ok := v.Interface().(*string); ok && s != nil {
			v.Set(reflect.ValueOf(kmsg.StringPtr(*s + strconv.Itoa(n))))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Field(i); i == 0 || !f.CanInt() {
				distinguish(f, n)
			}
		}
	}
}

// inflatedRequest describes a request with one large field.
type inflatedRequest struct {
	key         kmsg.Key
	version     int16
	values      fieldValues
	path        []string
	alternative bool
}

func (r inflatedRequest) plain() kmsg.Request {
	req := r.key.Request()
	r.values.populate(reflect.ValueOf(req).Elem())
	req.SetVersion(r.version)
	return req
}

func (r inflatedRequest) build(cost int) kmsg.Request {
	req := r.plain()
	inflate(r.values.fieldAt(reflect.ValueOf(req), r.path), cost, r.alternative)
	return req
}

// hasField reports whether the request's version encodes the field.
func (r inflatedRequest) hasField() bool {
	return !bytes.Equal(r.build(1<<10).AppendTo(nil), r.build(64<<10).AppendTo(nil))
}
