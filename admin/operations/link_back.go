package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/extension"
)

const (
	linkBackPause = 200 * time.Millisecond
	// linkBackTimeout is how long `link back` retries without progress. It covers the failover of a broker in either cluster.
	linkBackTimeout = 2 * time.Minute
)

// LinkBack returns a switched cluster to the source of its link. It repeats the request r, of which each does a part of the work, and is
// always safe to call again. After an error, the result has the notes so far. progress may be nil.
func LinkBack(ctx context.Context, t Target, r LinkRequest, progress ProgressReporter) (*LinkAnswer, error) {
	r.Op = "back"
	result := &LinkAnswer{}
	var total int64
	lowest, acceptsWrites := int64(math.MaxInt64), false // the fewest remaining offsets so far
	for progressed := time.Now(); ; r.Continue = true {
		response, err := requestLinkBack(ctx, t, r)
		if rejected, _ := extension.BrokerError(err); err != nil && (rejected != nil || !r.Continue) {
			return result, err
		}
		if err == nil {
			for _, note := range response.Notes {
				if response.Unfinished == nil || !slices.Contains(result.Notes, note) {
					result.Notes = append(result.Notes, note)
				}
			}
			left := response.Unfinished
			if left == nil {
				return result, nil
			}
			if left.AcceptsWrites != acceptsWrites {
				acceptsWrites = left.AcceptsWrites
				lowest = math.MaxInt64
			}
			if left.Offsets >= 0 {
				total = max(total, left.Offsets)
				if progress != nil {
					progress.Set(total-left.Offsets, total)
				}
			}
			if left.Offsets >= 0 && left.Offsets < lowest {
				lowest = left.Offsets
				progressed = time.Now()
			}
			if left.Waiting == "" && time.Since(progressed) <= linkBackTimeout {
				continue
			}
			err = errors.New(cmp.Or(left.Waiting, "the copy gains nothing on the writes: `streambus link describe` shows the lag"))
		}
		if ctx.Err() != nil || time.Since(progressed) > linkBackTimeout {
			state := "rejects writes"
			if acceptsWrites && response != nil {
				state = "still accepts and copies writes"
			} else if acceptsWrites {
				state = "may reject writes"
			}
			return result, fmt.Errorf("%w. The return is incomplete, and this cluster %s: repeat the command, or run it with --cancel", err, state)
		}
		time.Sleep(linkBackPause)
	}
}

// requestLinkBack gives a request the time that a broker may take for it.
func requestLinkBack(ctx context.Context, t Target, r LinkRequest) (*LinkAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, max(t.timeout(), linkBackTimeout/2))
	defer cancel()
	return AskLink(ctx, t, r)
}
