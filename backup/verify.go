package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/backup/internal/gc"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// Verified is what Verify has found.
type Verified struct {
	Chunks   int
	Bytes    int64
	Problems []string
	// Warnings name the timelines that were not verified, or whose restore points lag.
	Warnings []string
	// Newest has the newest restore point of each timeline.
	Newest []NewestPoint
	// Empty keeps Record from storing a pass. The caller sets it if the store lacks what it expected.
	Empty bool

	outcomes map[string]backupOutcome // by root
}

// NewestPoint is the latest time to which a timeline can be restored.
type NewestPoint struct {
	Cluster  string    `json:"cluster"`
	Timeline string    `json:"timeline"`
	At       time.Time `json:"at"`
	// Omissions say what the point lacks although it has no gaps.
	Omissions []string `json:"omissions,omitempty"`
}

// verification looks at the chunks of a backup.
type verification struct {
	c     *Catalog
	ctx   context.Context
	deep  bool
	read  func(int64)
	pages sync.Map // names of the pages that pinned has checked

	mu     sync.Mutex
	found  Verified
	oldest Point                         // that is retained; zero if there is none
	unheld map[kafkaproto.Timestamp]bool // the rounds without roundSummary.held
	// unrestorable says why the timeline has no restore point, unless the cause is missing or corrupt data.
	unrestorable []string
	// noKey and wrongKey are set if an object could not be decrypted. The second can also be corruption.
	noKey, wrongKey atomic.Bool
}

// VerifyAll verifies the backups of all clusters in a store.
func VerifyAll(ctx context.Context, s *objstore.Store, k *Key, deep bool, read func(bytes int64)) (all Verified, err error) {
	roots, err := timeline.Roots(ctx, s, clustersFolder, "")
	if err != nil {
		return all, err
	}
	all.outcomes = map[string]backupOutcome{}
	for o, err := range s.List(ctx, "") {
		if err != nil {
			return all, err
		}
		if root, _, ok := strings.Cut(o.Name, dataFolder); ok && !slices.Contains(roots, root) {
			roots = append(roots, root)
			all.Problems = append(all.Problems, clustersFolder+root+": it is missing")
			all.outcomes[root] = backupOutcome{problems: 1}
		}
	}
	restorable := false
	for _, root := range roots {
		before := len(all.Problems)
		d, err := timeline.Read(ctx, s, root)
		if err != nil {
			all.Problems = append(all.Problems, err.Error())
		} else if d.Retired {
			all.Warnings = append(all.Warnings, retiredHint(d.ID))
			continue
		}
		c, err := listRoot(ctx, s, root, k)
		if err != nil {
			return all, err
		}
		c.Progress = read
		v := c.verify(ctx, deep, read)
		all.Chunks += v.found.Chunks
		all.Bytes += v.found.Bytes
		all.Problems = append(all.Problems, v.found.Problems...)
		all.Warnings = append(all.Warnings, v.found.Warnings...)
		all.Newest = append(all.Newest, v.found.Newest...)
		if len(v.unrestorable) == 0 {
			restorable = true
		} else if short, err := shortLived(ctx, s, d); err != nil {
			return all, err
		} else if short {
			all.Warnings = append(all.Warnings, fmt.Sprintf("%s was active only briefly, and has no restore point: %s", root, v.unrestorable[0]))
		} else {
			all.Problems = append(all.Problems, v.unrestorable...)
		}
		all.outcomes[root] = v.outcome(all.outcomes[root].problems + len(all.Problems) - before)
	}
	if !restorable {
		all.Problems = append(all.Problems, all.Warnings...)
		all.Warnings = nil
	}
	return all, ctx.Err()
}

func (v *verification) outcome(problems int) backupOutcome {
	o := backupOutcome{problems: problems}
	switch {
	case v.noKey.Load(), v.wrongKey.Load() && v.found.Chunks == 0:
		return backupOutcome{inconclusive: ErrKey}
	case problems == 0 && len(v.unrestorable) > 0:
		o.inconclusive = errNothingVerified
	case len(v.found.Newest) > 0:
		o.restorePoint = v.found.Newest[0].At
	}
	return o
}

// shortLived reports whether a timeline's last write came soon after its backup began, as with an abandoned restore.
func shortLived(ctx context.Context, s *objstore.Store, d timeline.Descriptor) (bool, error) {
	last, err := gc.LastActive(ctx, s, d)
	if err != nil {
		return false, err
	}
	began, err := backupBegan(ctx, s, d.Root())
	return !began.IsZero() && last.Sub(began) <= maxRoundGap, err
}

// Verify plans a restore to the newest and the oldest point, and checks that every chunk exists with the right size. With deep it also verifies
// all checksums, and that the objects of every pinned manifest exist. read is called with the size of each chunk. The cluster may be running.
func (c *Catalog) Verify(ctx context.Context, deep bool, read func(bytes int64)) (Verified, error) {
	v := c.verify(ctx, deep, read)
	v.found.Problems = append(v.found.Problems, v.unrestorable...)
	return v.found, ctx.Err()
}

func (c *Catalog) verify(ctx context.Context, deep bool, read func(bytes int64)) *verification {
	v := &verification{c: c, ctx: objstore.Bulk(ctx), deep: deep, read: read, unheld: map[kafkaproto.Timestamp]bool{}}
	if err := v.plans(); errors.Is(err, ErrNoBackup) {
		v.unrestorable = []string{err.Error()}
	} else if err != nil && !v.lacksKey(err) {
		v.problem("%v", err)
	}
	checks := objstore.NewTransfers(ctx, resources.CommandTransfers())
	for _, at := range c.times {
		for _, chunks := range c.rounds[at].nodes {
			for _, id := range chunks {
				size := int64(headBytes)
				if deep {
					size = id.size
				}
				checks.Go(size, func(context.Context) error {
					if err := v.chunk(id); err != nil && !v.lacksKey(err) {
						v.problem("%s: %s", id.name, strings.TrimPrefix(err.Error(), id.name+": "))
					}
					return nil
				})
			}
		}
	}
	_ = checks.Wait() // errors are collected as problems
	v.found.Problems = append(v.found.Problems, c.foreignRounds(0, math.MaxInt64)...)
	c.prefetchImages(ctx, 0)
	for _, at := range c.metadata {
		if _, err := c.image(ctx, at); err != nil && !v.lacksKey(err) {
			v.problem("%v", err)
		}
	}
	err := v.checkUnheldPoints()
	if err != nil {
		v.problem("%v", err)
	}
	slices.SortFunc(v.found.Problems, cmp.Compare)
	v.found.Problems = slices.Compact(v.found.Problems)
	return v
}

// lacksKey reports whether an object is only encrypted. That says nothing about the object, so all of them become one problem.
func (v *verification) lacksKey(err error) bool {
	if errors.Is(err, ErrKey) {
		v.wrongKey.Store(true)
	}
	if !errors.Is(err, errNoKey) {
		return false
	}
	v.noKey.Store(true)
	v.problem("the backup %s is encrypted, and was not verified: pass --key-file", v.c.root)
	return true
}

func (v *verification) problem(format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.found.Problems = append(v.found.Problems, fmt.Sprintf(format, args...))
}

func (v *verification) chunk(id chunkID) error {
	chunk, pieces, err := v.c.head(v.ctx, id)
	if err != nil {
		return err
	}
	end, _ := tableEnd(chunk)
	size := int64(end)
	for i := range pieces {
		size += int64(pieces[i].Length)
	}
	if chunk[len(chunkMagic)] == sealed {
		size += sealBytes
	}
	if size != id.size {
		return fmt.Errorf("%w: size is %d bytes, expected %d", ErrDamaged, id.size, size)
	}
	if b := v.c.brokenBefore(id, table{previous: previousOf(chunk)}); b.why != "" {
		v.problem("%s", b.why)
	}
	if n := len(pieces); n > 0 && pieces[n-1].kind() == kindSummary && (pieces[n-1].Since >= v.c.firstKept() || v.retains(id)) {
		if _, found := slices.BinarySearch(v.c.metadata, pieces[n-1].Since); !found && pieces[n-1].Since != 0 {
			v.problem("%s: it is missing", v.c.root+metadataFolder+timeName(pieces[n-1].Since))
		}
	}
	if v.deep {
		chunk, err = v.c.complete(v.ctx, id, chunk)
		if err == nil {
			err = v.pieces(id, chunk, pieces)
		}
		if err != nil {
			return err
		}
	}
	v.read(id.size)
	v.mu.Lock()
	defer v.mu.Unlock()
	if n := len(pieces); id.last && (n == 0 || pieces[n-1].kind() != kindSummary || !pieces[n-1].Whole) {
		v.unheld[id.at] = true
	}
	v.found.Chunks, v.found.Bytes = v.found.Chunks+1, v.found.Bytes+id.size
	return nil
}

func (v *verification) pieces(id chunkID, chunk []byte, pieces []piece) error {
	data, err := decodeData(v.c.key, chunk)
	if err != nil {
		return err
	}
	for i := range pieces {
		rest, err := pieces[i].batches(data)
		if err == nil && len(rest) > 0 && pieces[i].kind() == kindState && v.retains(id) {
			err = v.pinned(rest)
		}
		for err == nil && len(rest) > 0 {
			var b kafkaproto.Batch
			if b, rest, err = kafkaproto.NextBatch(rest); err == nil {
				err = b.CheckCRC()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// plans reports the gaps that restores would have.
func (v *verification) plans() error {
	c := v.c
	if err := c.checkBegun(); err != nil {
		return err
	}
	image, err := c.image(v.ctx, c.metadata[len(c.metadata)-1])
	if err != nil || len(slices.Collect(image.Brokers())) == 0 {
		return err // a cluster of controllers has no restore points
	}
	newest, err := c.Point(v.ctx, time.Time{})
	if err != nil {
		return err
	}
	points, err := c.retained(v.ctx, newest)
	if err == nil {
		err = c.listTiered(v.ctx, newest.lineage())
	}
	if err != nil {
		return err
	}
	v.oldest = points[0]
	last, err := c.planRestore(v.ctx, newest, allTopics)
	if err != nil {
		return err
	}
	v.oldest, err = c.describedPoint(v.ctx, v.oldest)
	if err != nil {
		return err
	}
	first, err := c.plan(v.ctx, v.oldest, allTopics)
	if err != nil {
		return err
	}
	for _, pl := range []*plan{first, last} {
		neverSettled := len(points) <= maxTries && slices.Equal(pl.gaps, pl.unsettled) // the planner has tried every point
		for _, gap := range pl.gaps {
			text := fmt.Sprintf("restore of %s to %s: %s", c.root, pl.At.Format(time.RFC3339), gap)
			if neverSettled {
				v.unrestorable = append(v.unrestorable, text)
			} else {
				v.problem("%s", text)
			}
		}
	}
	if len(last.gaps) == 0 {
		v.found.Newest = []NewestPoint{{c.Cluster, c.Timeline, last.At, c.omissions(last.Point)}}
	}
	return v.checkLag(newest)
}

// checkLag reports rounds that continue without yielding restore points.
func (v *verification) checkLag(newest Point) error {
	const tolerated = 2 // one round during a broker's failure, and one in progress
	c := v.c
	i, _ := slices.BinarySearch(c.times, newest.round+1)
	stored := c.at(newest.round)[0].stored
	later := slices.DeleteFunc(slices.Clone(c.times[i:]), func(at kafkaproto.Timestamp) bool { // displaced rounds came earlier
		return !slices.ContainsFunc(c.at(at), func(id chunkID) bool { return id.stored+skewMillis >= stored })
	})
	if len(later) <= tolerated {
		return nil
	}
	last := later[len(later)-1]
	finished := later[len(later)-2]
	image, err := c.image(v.ctx, finished)
	if err != nil {
		return err
	}
	s, _, err := c.summaryAt(v.ctx, last)
	text := fmt.Sprintf("%s has no restore point after %s, although rounds continue until %s: %s",
		c.root, newest.At.Format(time.RFC3339), c.steps.time(last).Format(time.RFC3339), c.missingRounds(finished, image))
	if lag := c.steps.between(newest.round, last); lag > millis(health.MaxBackupDelay) || s.retention > 0 && lag >= s.retention {
		v.problem("%s", text)
	} else {
		v.found.Warnings = append(v.found.Warnings, text)
	}
	return err
}

func (v *verification) retains(id chunkID) bool {
	return v.oldest.image != nil && id.at >= v.oldest.round
}

// pinned checks that the objects of a pinned manifest exist. remotelog.Verify checks their content.
func (v *verification) pinned(data []byte) error {
	m, err := decodePinned(data)
	if err != nil {
		return err
	}
	m.Pages = slices.DeleteFunc(m.Pages, func(p tier.PageRef) bool { // many manifests share a page
		_, checked := v.pages.LoadOrStore(p.Name, true)
		return checked
	})
	objects, err := m.LoadObjects(v.oldest.lineage().Reader(v.ctx, v.c.store))
	for _, o := range objects {
		if !v.c.hasObject(m.Log, o) {
			v.problem("%s/%s%s: it is missing or truncated, and restore points need it", v.c.root, tier.LogPrefix(m.Log), o.Name)
		}
	}
	return err
}
