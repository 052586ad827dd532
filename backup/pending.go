package backup

// Each restore point builds on the one before, so a copy into an existing backup would have to complete them one at a time. For a long
// run of points, it first writes a marker that hides them. It then completes them concurrently, and ends with the newest, which voids the
// marker. Until then, a restore gets the newest point from before the copy.

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// minPendingPoints is the number of points that are worth a marker.
const minPendingPoints = 16

// pendingRange is the content of a marker's name. It excludes both ends.
type pendingRange struct{ after, before kafkaproto.Timestamp }

func (p pendingRange) contains(at kafkaproto.Timestamp) bool { return p.after < at && at < p.before }

func (p pendingRange) name(root string) string {
	return root + pendingFolder + timeName(p.after) + "-" + timeName(p.before)
}

func parsePending(root, name string) (pendingRange, bool) {
	name, ok := strings.CutPrefix(name, root+pendingFolder)
	if !ok {
		return pendingRange{}, false
	}
	first, second, _ := strings.Cut(name, "-")
	after, err1 := strconv.ParseInt(first, 10, 64)
	before, err2 := strconv.ParseInt(second, 10, 64)
	return pendingRange{kafkaproto.Timestamp(after), kafkaproto.Timestamp(before)}, err1 == nil && err2 == nil
}

// newestRound returns 0 if there is none.
func (c *Catalog) newestRound() kafkaproto.Timestamp {
	if len(c.times) == 0 {
		return 0
	}
	return c.times[len(c.times)-1]
}

// dropPending drops the rounds that a copy may not have completed.
func (c *Catalog) dropPending() {
	newest := c.newestRound()
	for _, p := range c.pending {
		if newest < p.before {
			c.times = slices.DeleteFunc(c.times, p.contains)
			maps.DeleteFunc(c.rounds, func(at kafkaproto.Timestamp, _ *roundOf) bool { return p.contains(at) })
		}
	}
}

// markPending returns the rounds of a timeline that may be completed in any order. The range may be empty.
func (c *copying) markPending(ctx context.Context, root string) (pendingRange, error) {
	source, destination := newCatalog(c.from, root, nil), newCatalog(c.to, root, nil)
	for _, o := range c.roundEnds {
		source.add(o)
	}
	for name := range c.there {
		if strings.HasSuffix(name, lastSuffix) || strings.Contains(name, pendingFolder) {
			destination.add(objstore.Object{Name: name})
		}
	}
	source.dropIncomplete()
	destination.dropIncomplete()
	p := pendingRange{destination.newestRound(), source.newestRound()}
	if n := len(source.times); n <= minPendingPoints || !p.contains(source.times[n-1-minPendingPoints]) {
		return pendingRange{}, nil
	}
	_, err := c.to.Put(ctx, p.name(root), bytes.NewReader([]byte{'\n'}), objstore.Absent)
	if errors.Is(err, objstore.ErrConflict) { // an interrupted copy has written it
		err = nil
	}
	return p, err
}
