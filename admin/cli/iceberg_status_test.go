package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

func TestIcebergStatusPrintsNoMetricsForUnknownTables(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	list := operations.IcebergTopics{
		{Topic: "a", Mode: "schema", State: icebergstatus.Running, Table: "default.a", Records: 7, DeadLetters: 1, Bytes: 90, Lag: 2, LastCommit: at,
			Location: "s3://lake/a", Gaps: []icebergstatus.Gap{{Kind: icebergstatus.Deleted, From: 3, To: 5, At: at}}},
		{Topic: "b", Mode: "schema", State: icebergstatus.Unknown},
	}
	const want = `TOPIC  MODE    STATE    TABLE      ROWS  DEAD-LETTERS  SIZE  LAG  LAST-COMMIT
a      schema  running  default.a  7     1             90    2    2026-01-02T03:04:05Z
b      schema  unknown  -          -     -             -     -    -

TOPIC  LOCATION
a      s3://lake/a

TOPIC  PARTITION  GAP      FIRST-OFFSET  LAST-OFFSET  DETECTED
a      0          deleted  3             4            2026-01-02T03:04:05Z
`
	var out strings.Builder
	if err := WriteIcebergTopics(&out, list); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}
