package rest

import (
	"cmp"
	"errors"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
)

// readState is the part of a stream that only Read and ReadBatches use. stream.mu guards it.
type readState struct {
	progressLines bool               // the client has asked for progress messages between its lines
	hideProgress  bool               // the next one is sent only for its event id
	finished      bool               // an EventSource has reconnected after the end
	skipped       bool               // a gap was reported
	warned        bool               // undecoded records were reported
	cursor        *readcursor.Cursor // after the last event; nil for lines
}

// maxRecordIDPartitions limits the size of the id that each record's event has. With more partitions, only progress events have one.
const maxRecordIDPartitions = 32

var errFinished = errors.New("the stream has ended")

// completeRead applies the HTTP-specific rules to a request. An event stream needs an id before its first record, or a client that
// reconnects would evaluate "latest" again.
func (s *stream) completeRead(req *v1.ReadRequest) error {
	if !s.events {
		s.read.progressLines = req.Progress
		return nil
	}
	s.read.hideProgress = !req.Announce && !req.Progress
	req.Progress = true
	id := s.r.Header.Get("Last-Event-ID")
	req.Cursor = cmp.Or(id, req.Cursor)
	if cursor, err := readcursor.Parse(id); err == nil && cursor.Done {
		s.read.finished = true
		return errFinished
	}
	return nil
}

// writeProgress writes the progress p of the response m. The caller holds mu.
func (s *stream) writeProgress(p *v1.ReadProgress, m proto.Message) (err error) {
	if !s.events { // the lines are records, and nothing else unless some are missing or the client has asked for it
		err = cmp.Or(s.reportSkipped(p), s.reportUndecoded(p))
		if err != nil || !s.read.progressLines {
			return err
		}
		return cmp.Or(s.write("", m), s.flushLocked())
	}
	s.read.cursor, err = readcursor.Parse(p.Cursor)
	if err != nil {
		return err
	}
	s.writeID(p.Cursor)
	hidden := s.read.hideProgress && !p.Done
	s.read.hideProgress = false
	if hidden {
		return s.out.WriteByte('\n') // without data, a client notes the id and dispatches nothing
	}
	return cmp.Or(s.write("progress", p), s.flushLocked())
}

// writeRecordID begins the event of a record or a batch with the position after it. The caller holds mu.
func (s *stream) writeRecordID(m proto.Message) {
	cursor := s.read.cursor
	if cursor == nil || len(cursor.Ranges) > maxRecordIDPartitions {
		return
	}
	switch m := m.(type) {
	case *v1.Record:
		cursor.Advance(m.GetPartition(), m.GetOffset()+1, 1)
	case *v1.Batch:
		cursor.Advance(m.GetPartition(), m.Records[len(m.Records)-1].Offset+1, len(m.Records))
	}
	s.writeID(cursor.String())
}

// reportSkipped writes an error line. The caller holds mu.
func (s *stream) reportSkipped(p *v1.ReadProgress) error {
	gap := p.GetSkipped()
	if gap == nil && p.Done && p.GetIncomplete() && !s.read.skipped {
		gap = &v1.SkippedOffsets{Message: "records were deleted or lost before the stream could read them"}
	}
	if gap == nil {
		return nil
	}
	s.read.skipped = true
	s.begin()
	_, err := s.out.Write(appendError(nil, rpc.DetailOf(rpc.Error(kafkaproto.ErrOffsetOutOfRange.With("%s", gap.Message)))))
	return err
}

// reportUndecoded writes one error line: at the end of a search, or at once if the stream
// has no end. The caller holds mu.
func (s *stream) reportUndecoded(p *v1.ReadProgress) error {
	if s.read.warned || p.GetUndecoded() == 0 || !p.Done && p.RemainingOffsets > 0 {
		return nil
	}
	s.read.warned = true
	s.begin()
	incomplete := kafkaproto.ErrInvalidRecord.With("%s", recordfilter.Incomplete(p.GetUndecoded(), p.GetDecodeError()))
	_, err := s.out.Write(appendError(nil, rpc.DetailOf(rpc.Error(incomplete))))
	return err
}
