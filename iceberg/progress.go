package iceberg

import (
	"encoding/json"
	"fmt"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// progressProperty is a table property rather than part of a snapshot's summary, so that it is stored once, and survives the snapshots
	// and the expiry of other engines.
	progressProperty = "streambus.progress"
	progressVersion  = 1
	// takenOverVersion is that of a progress with a Writer. It stops release 0.4.0, which would ignore that field.
	takenOverVersion = 2
	maxGaps          = 100
)

// progress is the state that each commit stores with its files. docs/format/README.md describes it.
type progress struct {
	Version        int                 `json:"version"`
	Positions      []position          `json:"positions"` // by partition
	Gaps           []icebergstatus.Gap `json:"gaps,omitempty"`
	MissingOffsets int64               `json:"missingOffsets,omitempty"`
	Mapping        string              `json:"mapping,omitempty"` // translate.Layout.Mapping
	Writer         string              `json:"writer,omitempty"`  // the root of the timeline that has taken the table over
	Recent         *recentLetters      `json:"recent,omitempty"`

	// DeadLetterFiles counts all files of dead letters. Pending are the last of them, which the dead-letter table may still lack.
	DeadLetterFiles int64           `json:"deadLetterFiles,omitempty"`
	Pending         []spec.DataFile `json:"pending,omitempty"`
}

// readProgress returns a table's progress, with a position for each of the topic's partitions.
func readProgress(t *table.Table, partitions int) (progress, error) {
	var p progress
	text := t.Property(progressProperty)
	if text == "" && t.Totals().Records == 0 {
		p.Version = progressVersion
	} else if json.Unmarshal([]byte(text), &p) != nil || p.Version != progressVersion && p.Version != takenOverVersion {
		return p, fmt.Errorf("the property %s of table %s is missing, corrupt or from a newer release: restore it from the table's previous metadata file",
			progressProperty, t.Name())
	}
	for len(p.Positions) < partitions {
		p.Positions = append(p.Positions, position{Offset: kafkaproto.NoOffset})
	}
	return p, nil
}

func (p *progress) addGaps(gaps []icebergstatus.Gap) {
	for _, gap := range gaps {
		if gap.Kind == icebergstatus.Deleted {
			p.MissingOffsets += gap.To - gap.From
		}
	}
	p.Gaps = append(p.Gaps, gaps...)
	p.Gaps = p.Gaps[max(len(p.Gaps)-maxGaps, 0):]
}
