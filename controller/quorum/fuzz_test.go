package quorum

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// FuzzHello checks that any input is either rejected, or read within bounds and encoded to the same bytes again.
func FuzzHello(f *testing.F) {
	var b bytes.Buffer
	if err := (hello{Purpose: 1, ClusterID: "c", NodeID: 3, Wanted: "3.x", Rejection: "no", Member: true}).write(&b); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		h, err := readHello(bytes.NewReader(data))
		if err != nil {
			return
		}
		var out bytes.Buffer
		if err := h.write(&out); err != nil {
			t.Fatal(err)
		}
		if again, err := readHello(&out); err != nil || !reflect.DeepEqual(again, h) {
			t.Fatalf("%+v came back as %+v, %v", h, again, err)
		}
	})
}

// FuzzDecodeLog checks that no value causes a panic, and that a decoded entry survives a round trip.
func FuzzDecodeLog(f *testing.F) {
	f.Add(encodeLog(nil, &raft.Log{Type: raft.LogCommand, Term: 300, Data: []byte("data"), Extensions: []byte("x"), AppendedAt: time.Unix(1, 2)}))
	f.Add(encodeLog(nil, &raft.Log{Type: raft.LogConfiguration}))
	f.Fuzz(func(t *testing.T, data []byte) {
		var l, again raft.Log
		if decodeLog(data, 7, &l) != nil {
			return
		}
		if err := decodeLog(encodeLog(nil, &l), 7, &again); err != nil || !reflect.DeepEqual(l, again) {
			t.Fatalf("%+v came back as %+v, %v", l, again, err)
		}
	})
}

// FuzzFrame checks that any input is either rejected, or read within bounds and encoded to the same bytes again.
func FuzzFrame(f *testing.F) {
	f.Add(frame{7, reqTimedCommand, []byte("body")}.bytes())
	f.Add([]byte("\x00\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, data []byte) {
		in, err := readFrame(bytes.NewReader(data))
		if err == nil && !bytes.HasPrefix(data, in.bytes()) {
			t.Fatalf("%+v", in)
		}
	})
}
