package ui

import (
	"context"
	"net/url"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/schema/client"
)

// A subject need not be named after its topic, so the form for a new record also offers the schemas of the topic's newest records.

const sampledOffsets = 10

// newRecordEditor returns the empty form. s is the search of the page.
func (v *visit) newRecordEditor(t *v1.TopicDescription, s *search) *part {
	newest := s.rows
	if r := s.selection; len(newest) == 0 || r.Filter != "" || r.From != "" || s.tail == "" {
		newest = append(v.sampleNewest(t), newest...)
	}
	ctx, cancel := context.WithTimeout(v.r.Context(), schemaTimeout)
	defer cancel()
	given := url.Values{}
	for _, of := range []client.Part{client.Key, client.Value} {
		if id, ok := v.schemaInUse(ctx, of, newest); ok {
			given.Set(string(of)+originalSuffix, id.String())
		}
	}
	return v.produceEditor("Produce record", t, given, v.recordFormats(ctx, given))
}

// sampleNewest returns the last records of the longest partition, the newest first.
func (v *visit) sampleNewest(t *v1.TopicDescription) []row {
	var last ranges
	var longest int64
	for _, p := range t.Partitions {
		if p.Start != nil && p.End != nil && *p.End-*p.Start > longest {
			longest = *p.End - *p.Start
			last = ranges{p.Partition: {Start: max(*p.Start, *p.End-sampledOffsets), End: *p.End}}
		}
	}
	if last == nil {
		return nil
	}
	s := v.newSearch(&v1.ReadRequest{Topic: t.Name, Ranges: operations.FormatRanges(last)}, sampledOffsets)
	_ = s.runFor(t, "", initialSearchTimeout) // a user may write without permission to read
	return s.rows
}

// schemaInUse returns the first schema ID in a part of some records. Other binary data can seem to have one. The registry must therefore confirm
// the ID if the part may be a number, or if a newer part has none. Otherwise the ID counts even if the registry does not reveal its schema.
func (v *visit) schemaInUse(ctx context.Context, part client.Part, newest []row) (client.ID, bool) {
	superseded := false
	for _, r := range newest {
		record := clientRecord(r.Record)
		stored := *part.Of(record)
		id, payload, ok := part.Split(record)
		if !ok {
			superseded = superseded || stored != nil
			continue
		}
		if !superseded && !mayBeLong(stored, payload) {
			return id, true
		}
		s := v.schemaByID(ctx, id.String(), id.Subject)
		err := s.err
		if err == nil && mayBeLong(stored, payload) {
			_, _, err = s.parsed.Editable(payload)
		}
		return id, err == nil
	}
	return client.ID{}, false
}
