package log

import (
	"reflect"
	"slices"
	"testing"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

func FuzzDecodersOfStoredStateNeverPanic(f *testing.F) {
	f.Add([]byte{1, 2, 3, 4})
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = new(stored.LogState).Decode(data)
		_ = new(checkpoint).decode(data)
		_ = new(stored.Entry).Decode(7, data)
		_ = new(stored.Run).Decode(7, data)
		_ = new(stored.Hole).Decode(7, data)
		_ = new(format.WALEnd).Decode(data)
		_ = new(stored.EngineState).Decode(data)
		_ = new(format.FileHeader).Decode(format.FileWAL, data)
		_ = new(metaProperties).decode(string(data))
		_, _ = stored.DecodeAborted(7, data)
		_, _ = format.DecodeRoster(data)
		for rest := data; len(rest) > 0; {
			var err error
			if _, rest, err = format.NextControl(rest); err != nil {
				break
			}
		}
	})
}

func TestEncodingsRoundTrip(t *testing.T) {
	e, e2 := stored.Entry{Base: 5, Last: 9, MaxTime: 1234567890123, File: 3, Pos: 160, Length: 999, Epoch: 7}, stored.Entry{}
	if err := e2.Decode(9, e.Encode(nil)); err != nil || e != e2 {
		t.Errorf("entry %+v %v", e2, err)
	}
	r, r2 := stored.Run{Base: 5, Last: 9, File: 3, Bytes: 77, MaxTime: -1}, stored.Run{}
	if err := r2.Decode(9, r.Encode(nil)); err != nil || r != r2 {
		t.Errorf("run %+v %v", r2, err)
	}
	h, h2 := stored.Hole{First: 1, Last: 4, File: 2, Pos: 88}, stored.Hole{}
	if err := h2.Decode(4, h.Encode()); err != nil || h != h2 {
		t.Errorf("hole %+v %v", h2, err)
	}
	m, m2 := stored.Meta{Incarnation: 1, Start: 2, Next: 3, High: 4, Checkpoint: 5, Quarantined: 6}, stored.Meta{}
	if err := m2.Decode(m.Encode()); err != nil || m != m2 {
		t.Errorf("meta %+v %v", m2, err)
	}
	w := format.WALEnd{Prev: format.At(3, 9), Sequence: 4, Reason: format.EndFull, Files: []format.FileEnd{{ID: 1, End: 2}, {ID: 3, End: 9}}}
	var w2 format.WALEnd
	var list fileLists
	for _, f := range w.Files {
		list.replace(&file{id: f.ID}, format.AppendSorted(nil, f)[format.ControlHeaderLen:])
	}
	if err := w2.Decode(w.Append(nil, list.encoded[format.FileWAL])); err != nil || !reflect.DeepEqual(w, w2) {
		t.Errorf("end %+v %v", w2, err)
	}
	s, s2 := stored.LogState{Epochs: leaderepoch.Table{{Epoch: 1, Start: 2}, {Epoch: 3, Start: 4}}}, stored.LogState{}
	p := ProducerState{ID: 9, Epoch: 2, LastSequence: 1, LastOffset: 6, LastTimestamp: 4, CoordinatorEpoch: 3, TxnStart: 5}
	s.MutableProducers().Restore(&p)
	if err := s2.Decode(s.Encode()); err != nil || !slices.Equal(s2.Producers().DescribeAll(), []ProducerState{p}) || len(s2.Epochs) != 2 {
		t.Errorf("state %+v %v", s2, err)
	}
}
