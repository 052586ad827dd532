package debug

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// Template is an empty request. JSON has a request to fill in, with one element in each array. The table lists its fields.
type Template struct {
	Name    string
	Version int16
	Fields  []Field

	newest int16
	json   json.RawMessage
}

// MarshalJSON returns the request.
func (t *Template) MarshalJSON() ([]byte, error) { return t.json, nil }

// WriteTable prints one line for each field.
func (t *Template) WriteTable(w io.Writer) error {
	table := cli.NewTableWriter(w, "FIELD", "TYPE", "VERSIONS", "NULL", "DEFAULT")
	for _, f := range t.Fields {
		null := ""
		if f.Nullable {
			null = "may be"
		}
		table.Row(f.Path, f.Type, f.Versions(t.newest), null, f.Default)
	}
	return table.Flush()
}

// NewTemplate makes the template of an API in one version; nil is the newest known here.
func NewTemplate(api string, version *int16) (*Template, error) {
	req, err := Find(api)
	if err != nil {
		return nil, err
	}
	t := &Template{Name: kmsg.NameForKey(req.Key()), Version: req.MaxVersion(), newest: req.MaxVersion(), Fields: fieldsOf(kmsg.RequestForKey(req.Key()))}
	if version != nil {
		if *version < 0 || *version > req.MaxVersion() {
			return nil, &operations.UsageError{Err: fmt.Errorf("this client supports %s versions 0-%d", t.Name, req.MaxVersion())}
		}
		t.Version = *version
	}
	fill(reflect.ValueOf(req).Elem())
	blank(reflect.ValueOf(req).Elem())
	req.SetVersion(t.Version)
	t.json = encode(req, t.Fields)
	return t, nil
}

// blank removes the values that fill has set for bytes and for pointers to single values, which a user would leave empty.
func blank(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Type != tagsType {
				blank(v.Field(i))
			}
		}
	case reflect.Pointer:
		if v.Type().Elem().Kind() != reflect.Struct {
			v.SetZero()
			return
		}
		blank(v.Elem())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
			return
		}
		blank(v.Index(0))
	}
}
