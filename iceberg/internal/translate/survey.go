package translate

import (
	"encoding/json"

	"github.com/streambus/streambus/iceberg/internal/translate/decode"
	"github.com/streambus/streambus/kafkaproto"
)

// maxSurveyBytes limits how long a Survey delays a commit.
const maxSurveyBytes = 16 << 20

// Survey collects the columns that a backlog of plain JSON needs, and writes nothing. Without it, each new field would take a commit,
// and each of those rewrites all the schemas of the table's snapshots.
type Survey struct {
	inference *inference
	wanted    []inferredField
	bytes     int
}

// NewSurvey returns nil unless the table's columns are inferred.
func (t *Translator) NewSurvey() *Survey {
	if t.inference == nil {
		return nil
	}
	in, _ := newInference(t.layout, t.rows.fields) // it has succeeded in New
	return &Survey{inference: in}
}

// Add notes the columns that Translator.Add would request. It returns ErrFull when the survey is complete.
func (s *Survey) Add(_ int32, r *kafkaproto.Record) error {
	in := s.inference
	if s.bytes >= maxSurveyBytes || in.capacity.columns <= 0 {
		return ErrFull
	}
	s.bytes += len(r.Value)
	if value, err := decode.ParsePlainJSON(&in.buffer, r.Value); err == nil { // otherwise a tombstone or a dead letter
		for _, f := range in.assign(value) {
			in.capacity.reserve(f)
			in.addSlot(f, nil)
			s.wanted = append(s.wanted, f)
		}
	}
	return nil
}

// Reject ignores a dead letter.
func (*Survey) Reject(int32, *kafkaproto.Record, string) error { return nil }

// Change returns the argument for Evolve.
func (s *Survey) Change() json.RawMessage { return inferredChange(s.wanted) }
