package iceberg

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/schema/client"
)

const (
	// recentRecords is the smallest sample. A round with more records is a sample by itself.
	recentRecords = 100
	// A high share is reported even if the table has always had it. A lower one must have risen.
	highShare, minHighLetters     = 0.1, 3
	risingShare, minRisingLetters = 0.01, 5
	risingFactor                  = 2
	// The report ends if the table has had no dead letter for both this time and this number of commit intervals.
	minQuietTime   = 15 * time.Minute
	quietIntervals = 5

	maxTaskReasons   = 32
	maxStoredReasons = 4
	maxReasonChars   = 200
)

// reasonCounts counts dead letters by their masked reason.
type reasonCounts map[string]float64

// reasonDetail matches the quoted text and the numbers in a reason, with the word that marks them as part of a schema.
var reasonDetail = regexp.MustCompile(`(field |column |schema )?("(?:[^"\\]|\\.)*"?|'[^' ]{1,10}'|\x60[^\x60]*\x60|(?:^|\s)-?\d[\d.eE+-]*\s)`)

// maskReason removes the content of records, so that similar reasons are equal, and so that users without READ may see them.
func maskReason(reason string) string {
	masked := reasonDetail.ReplaceAllStringFunc(reason, func(detail string) string {
		switch detail[0] {
		case 'f', 'c', 's':
			return detail
		case '"', '\'', '`':
			return `"..."`
		}
		return " N "
	})
	return strings.ToValidUTF8(fmt.Sprintf("%.*s", maxReasonChars, strings.TrimSpace(masked)), "?")
}

// counter returns a translate.Options.OnReject that adds to the counts.
func (counts reasonCounts) counter() func(string) {
	var last, masked string
	return func(reason string) {
		if reason != last {
			last = reason
			masked = maskReason(reason)
		}
		if len(counts) < maxTaskReasons || counts[masked] > 0 {
			counts[masked]++
		}
	}
}

// ranked returns the reasons, the most frequent first.
func (counts reasonCounts) ranked() []string {
	return slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b)) })
}

// recentLetters is a sample of a table's latest records, in which older rounds have less weight. It is part of the progress, so that it
// survives a change of the committer. It is nil while it would have no dead letters.
type recentLetters struct {
	Records float64      `json:"records"`
	Letters float64      `json:"letters"`
	Reasons reasonCounts `json:"reasons,omitempty"`
	Last    time.Time    `json:"last"` // of the last dead letter
}

// add returns the sample after a round. earlierRows are those that the table had before it.
func (old *recentLetters) add(rows, letters, earlierRows int64, reasons reasonCounts, now time.Time) *recentLetters {
	added := float64(rows + letters)
	if added == 0 || old == nil && letters == 0 {
		return old
	}
	if old == nil {
		old = &recentLetters{Records: float64(earlierRows)}
	}
	weight := min(max(recentRecords-added, 0)/max(old.Records, 1), 1)
	next := &recentLetters{Records: old.Records*weight + added, Letters: old.Letters*weight + float64(letters), Reasons: reasonCounts{}, Last: old.Last}
	if math.Round(next.Letters) == 0 {
		return nil
	}
	if letters > 0 {
		next.Last = now.UTC()
	}
	maps.Copy(next.Reasons, reasons)
	for reason, n := range old.Reasons {
		next.Reasons[reason] += n * weight
	}
	for i, reason := range next.Reasons.ranked() {
		if i >= maxStoredReasons || next.Reasons[reason] == 0 {
			delete(next.Reasons, reason)
		}
	}
	return next
}

// report returns nil unless the share of dead letters is high or rising. rows and letters are the totals of the two tables.
func (r *recentLetters) report(rows, letters int64, commitInterval time.Duration, now time.Time) *icebergstatus.RecentDeadLetters {
	if r == nil || now.Sub(r.Last).Abs() > max(minQuietTime, quietIntervals*commitInterval) {
		return nil
	}
	share := r.Letters / max(r.Records, 1)
	earlierShare := (float64(letters) - r.Letters) / max(float64(rows+letters)-r.Records, 1)
	high := share >= highShare && math.Round(r.Letters) >= minHighLetters
	rising := share >= max(risingShare, risingFactor*earlierShare) && math.Round(r.Letters) >= minRisingLetters
	if !high && !rising {
		return nil
	}
	reason := "unknown" // brokers of earlier releases report none
	if len(r.Reasons) > 0 {
		reason = r.Reasons.ranked()[0]
	}
	return &icebergstatus.RecentDeadLetters{Percent: int32(math.Round(100 * share)), Reason: reason, Remedy: remedyFor(reason)}
}

// remedies are tried in order. Reasons are stored as text, so that is all that identifies them.
var remedies = []struct{ text, remedy string }{
	{client.ErrNoID.Error(), "produce with a registry serializer or, if the values are plain JSON, set iceberg.json.subject and replay the dead letters"},
	{unparsableBatch, "fix the producer that writes malformed record batches; these dead letters cannot be replayed"},
	{"no DESCRIBE permission", "if the table may show the schema, allow the principal Iceberg:TOPIC to DESCRIBE its subject, then replay the dead letters"},
	{"not found", "import the schema into the registry, or set schema.registry.url to the producers' registry, then replay the dead letters"},
	{"has more than", limitRemedy},
	{"would take more than", limitRemedy},
	{"invalid JSON", "fix the producer or, if the values are not JSON, set iceberg.mode to text or key_value, which starts a new table"},
}

const limitRemedy = "the schema exceeds a limit of the table: simplify it, or start a table without the old columns with `streambus iceberg new-table`"

func remedyFor(reason string) string {
	for _, r := range remedies {
		if strings.Contains(reason, r.text) {
			return r.remedy
		}
	}
	return "the records do not fit their schema: fix the producer or the schema, then replay the dead letters"
}
