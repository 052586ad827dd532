package schemas

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

func TestSearchDecodesWithinLimits(t *testing.T) {
	var wide strings.Builder
	for i := 2; i < 200; i++ {
		fmt.Fprintf(&wide, "bool f%d = %[1]d;", i)
	}
	m := startMock(t, map[string]any{
		"/schemas/ids/1": map[string]any{"schemaType": "PROTOBUF", "schema": `syntax = "proto3"; message M { float f = 1; bytes b = 2; bool paid = 3; }`},
		"/schemas/ids/2": map[string]any{"schemaType": "PROTOBUF", "schema": `syntax = "proto3"; message M { repeated M m = 1;` + wide.String() + "}"},
	})
	r := New(Options{URLs: []string{m.URL}})
	r.timeout = time.Hour
	values := &partDecoder{registry: r, part: client.Value, failed: map[client.ID]bool{}, resetAt: time.Now().Add(time.Hour)}
	expect := func(id uint32, payload, want string, wantErr error) {
		t.Helper()
		got, err := values.decode(t.Context(), &kgo.Record{Value: append(binary.BigEndian.AppendUint32([]byte{0}, id), payload...)})
		if !errors.Is(err, wantErr) || err == nil && string(got[0]) != want {
			t.Errorf("schema %d: %.100s, %v", id, got, err)
		}
	}
	expect(1, "\x00\x0d\x00\x00\xc0\x7f\x12\x01\xff", `{"f":"NaN","b":"0xff","paid":false}`, nil)
	expect(2, "\x00"+strings.Repeat("\x0a\x00", 600), "", errLargeJSON)
	expect(2, "\x00"+strings.Repeat("\x0a\x00", 2000), "", limit.ErrValue)
	for id := range uint32(maxFailedIDs) {
		expect(10+id, "x", "", errUnknown)
	}
	expect(999, "x", "", errManyIDs)
	expect(999, `{"a":1}`, `{"a":1}`, nil)
	expect(1, "\x00", `{"f":0,"b":"0x","paid":false}`, nil)
	if got, err := r.NewDecoder(t.Context())(&kgo.Record{Key: binary.BigEndian.AppendUint64(nil, 1<<40)}, true); got != nil || err != nil {
		t.Errorf("a long key: %s, %v", got, err)
	}
}
