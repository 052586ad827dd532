package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const sweepRecordVersion = 1

// sweepRecord is what a sweep leaves in the store for the next one, which another node may run. The zero value is valid.
type sweepRecord struct {
	Version int `json:"version"`
	// Oldest is the number below which all rounds and metadata were deleted, except for Undeleted.
	Oldest kafkaproto.Timestamp `json:"oldest,omitempty"`
	// Undeleted has names below the backup's folder.
	Undeleted []string `json:"undeleted,omitempty"`
	// Surveyed is the round up to which Gaps is complete.
	Surveyed kafkaproto.Timestamp `json:"surveyed,omitempty"`
	Gaps     []roundGap           `json:"gaps,omitempty"`
	// Step is clockSteps.latest at that survey.
	Step kafkaproto.Timestamp `json:"step,omitempty"`
}

// roundGap is a long time between two consecutive rounds.
type roundGap struct {
	After  kafkaproto.Timestamp `json:"after"`
	Before kafkaproto.Timestamp `json:"before"`
}

// readSweepRecord returns the zero value if the record is missing or corrupt, which costs one longer listing.
func readSweepRecord(ctx context.Context, s *objstore.Store, root string) (r sweepRecord, _ objstore.Version, _ error) {
	var data bytes.Buffer
	o, err := s.Get(ctx, root+sweepRecordName, 0, -1, &data)
	if err != nil {
		return r, objstore.Absent, ignoreNotFound(err)
	}
	err = json.Unmarshal(data.Bytes(), &r)
	switch {
	case r.Version > sweepRecordVersion:
		return sweepRecord{}, o.Version, fmt.Errorf("%s: %w", root+sweepRecordName, ErrNewer)
	case err != nil || r.Version != sweepRecordVersion || r.Oldest > r.Surveyed:
		return sweepRecord{}, o.Version, nil
	}
	r.Undeleted = slices.DeleteFunc(r.Undeleted, func(name string) bool { return !r.expired(root, root+folder+name) })
	return r, o.Version, nil
}

// forgetAfter takes back the survey beyond a round.
func (r *sweepRecord) forgetAfter(round kafkaproto.Timestamp) {
	if i := slices.IndexFunc(r.Gaps, func(gap roundGap) bool { return gap.Before > round }); i >= 0 {
		round = min(round, r.Gaps[i].After)
		r.Gaps = r.Gaps[:i]
	}
	r.Surveyed = max(min(r.Surveyed, round), r.Oldest)
}

// expired reports whether a name is that of an object below Oldest.
func (r sweepRecord) expired(root, name string) bool {
	if id, ok := parseChunk(root, objstore.Object{Name: name}); ok {
		return id.at < r.Oldest
	}
	at, ok := parseMetadata(root, name)
	return ok && at < r.Oldest
}

func (r sweepRecord) write(ctx context.Context, s *objstore.Store, root string, replaces objstore.Version) error {
	r.Version = sweepRecordVersion
	return putJSON(ctx, s, root+sweepRecordName, r, replaces)
}
