package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/objstore"
)

const (
	// shallowScanBytes limits the rounds that a verification without deep reads for removedEarly.
	shallowScanBytes = 1 << 30
	// maxListedPoints limits the times in a problem.
	maxListedPoints = 20
)

// checkUnheldPoints reports the retained restore points of earlier releases that a restore would reject (compacted.go).
func (v *verification) checkUnheldPoints() error {
	c := v.c
	var inexact []time.Time
	scans := objstore.NewTransfers(v.ctx, resources.CommandTransfers())
	var read int64
	unchecked := 0
	for _, at := range slices.Backward(slices.Sorted(maps.Keys(v.unheld))) {
		image, err := c.image(v.ctx, at)
		if err != nil || !v.retains(chunkID{at: at}) || c.missingRounds(at, image) != "" { // verify reports the error
			continue
		}
		if read > shallowScanBytes && !v.deep {
			unchecked++
			continue
		}
		var size int64
		for _, id := range c.at(at) {
			size += id.size
		}
		read += size
		p := Point{c.steps.time(at), at, image}
		var gaps []string
		scans.GoInOrder(size, func(ctx context.Context) (err error) {
			gaps, err = c.removedEarly(ctx, p, allTopics)
			return err
		}, func() error {
			if len(gaps) > 0 {
				inexact = append(inexact, p.At)
			}
			return nil
		})
	}
	err := scans.Wait()
	if len(inexact) > 0 {
		v.problem("%s: release 0.8.0 or earlier removed records that these restore points need, so their restore has gaps: %s", c.root, listTimes(inexact))
	}
	if unchecked > 0 {
		v.found.Warnings = append(v.found.Warnings,
			fmt.Sprintf("%s: %d restore points of release 0.8.0 or earlier were not checked for removed records: pass --deep", c.root, unchecked))
	}
	return err
}

func listTimes(times []time.Time) string {
	var texts []string
	for _, t := range times[:min(len(times), maxListedPoints)] {
		texts = append(texts, t.UTC().Format(time.RFC3339))
	}
	if len(times) > maxListedPoints {
		texts = append(texts, fmt.Sprintf("and %d earlier ones", len(times)-maxListedPoints))
	}
	return strings.Join(texts, ", ")
}
