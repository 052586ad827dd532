package log

import (
	"reflect"
	"slices"
	"testing"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
)

func FuzzDecodersOfStoredStateNeverPanic(f *testing.F) {
	f.Add([]byte{1, 2, 3, 4})
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = new(logState).decode(data)
		_ = new(checkpoint).decode(data)
		_ = new(entry).decode(7, data)
		_ = new(run).decode(7, data)
		_ = new(hole).decode(7, data)
		_ = new(format.WALEnd).Decode(data)
		_ = new(engineState).decode(data)
		_ = new(format.FileHeader).Decode(format.FileWAL, data)
		_ = new(metaProperties).decode(string(data))
		_, _ = decodeAborted(7, data)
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
	e, e2 := entry{base: 5, last: 9, maxTime: 1234567890123, file: 3, pos: 160, length: 999, epoch: 7}, entry{}
	if err := e2.decode(9, e.encode(nil)); err != nil || e != e2 {
		t.Errorf("entry %+v %v", e2, err)
	}
	r, r2 := run{base: 5, last: 9, file: 3, bytes: 77, maxTime: -1}, run{}
	if err := r2.decode(9, r.encode(nil)); err != nil || r != r2 {
		t.Errorf("run %+v %v", r2, err)
	}
	h, h2 := hole{first: 1, last: 4, file: 2, pos: 88}, hole{}
	if err := h2.decode(4, h.encode()); err != nil || h != h2 {
		t.Errorf("hole %+v %v", h2, err)
	}
	m, m2 := meta{incarnation: 1, start: 2, next: 3, high: 4, checkpoint: 5, quarantined: 6}, meta{}
	if err := m2.decode(m.encode()); err != nil || m != m2 {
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
	s, s2 := logState{epochs: leaderepoch.Table{{Epoch: 1, Start: 2}, {Epoch: 3, Start: 4}}}, logState{}
	p := ProducerState{ID: 9, Epoch: 2, LastSequence: 1, LastOffset: 6, LastTimestamp: 4, CoordinatorEpoch: 3, TxnStart: 5}
	s.mutableProducers().Restore(&p)
	if err := s2.decode(s.encode()); err != nil || !slices.Equal(s2.producers().DescribeAll(), []ProducerState{p}) || len(s2.epochs) != 2 {
		t.Errorf("state %+v %v", s2, err)
	}
}
