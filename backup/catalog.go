package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// Catalog is what a store has of a cluster's backup.
type Catalog struct {
	Cluster  string
	Timeline string
	// Progress, if set, is called with the bytes that planning reads, possibly concurrently.
	Progress func(bytes int64)

	root       string
	unreadable sync.Map         // names of chunks whose tables are
	chain      sync.Map         // chainedChunk by name
	plain      sync.Map         // weak pointers to the images that were read from unencrypted objects
	tiered     map[string]int64 // sizes of tiered objects by name below a root; see listTiered
	store      *objstore.Store
	key        *Key
	rounds     map[kafkaproto.Timestamp]*roundOf
	times      []kafkaproto.Timestamp // of rounds, in order
	metadata   []kafkaproto.Timestamp // in order
	pending    []pendingRange
	steps      clockSteps
	swept      kafkaproto.Timestamp // sweepRecord.Oldest
	images     map[kafkaproto.Timestamp]*controller.Image
	bytes      int64
	// briefBefore limits the memory of a node that lists all rounds: terabytes of records are millions of chunks. Of each earlier round, the
	// catalog keeps only the last chunk.
	briefBefore kafkaproto.Timestamp
}

// roundOf has the whole rounds of one moment, by node.
type roundOf struct{ nodes map[int32][]chunkID }

// ErrNoBackup: the store has none that could be restored.
var ErrNoBackup = errors.New("the store has no backup")

func isNoBackup(err error) bool { return errors.Is(err, ErrNoBackup) }

func newCatalog(s *objstore.Store, root string, k *Key) *Catalog {
	c := &Catalog{root: root, store: s, key: k, rounds: map[kafkaproto.Timestamp]*roundOf{}, images: map[kafkaproto.Timestamp]*controller.Image{}}
	c.Cluster, c.Timeline = timeline.ParseRoot(root)
	return c
}

func openRoot(ctx context.Context, s *objstore.Store, root string, k *Key) (*Catalog, error) {
	c, err := listRoot(ctx, s, root, k)
	if err == nil {
		err = c.checkBegun()
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

func listRoot(ctx context.Context, s *objstore.Store, root string, k *Key) (*Catalog, error) {
	c := newCatalog(s, root, k)
	for o, err := range s.List(ctx, root+folder) {
		if err != nil {
			return nil, err
		}
		c.add(o)
		switch o.Name {
		case root + stepsName:
			c.steps, _, err = readSteps(ctx, s, root)
		case root + sweepRecordName:
			var record sweepRecord
			record, _, err = readSweepRecord(ctx, s, root)
			c.swept = record.Oldest
		}
		if err != nil && !unreadable(err) { // planMetadata notices if a restore needs the steps
			return nil, err
		}
	}
	c.dropIncomplete()
	return c, nil
}

// earliestTime is the time of the first round, unless a clock was set back beyond it.
func (c *Catalog) earliestTime() time.Time {
	return c.steps.time(slices.MinFunc(c.times, c.steps.compareLabels))
}

// firstKept returns the round from which no sweep has deleted anything. Earlier ones are remnants that the store has refused to delete.
func (c *Catalog) firstKept() kafkaproto.Timestamp { return max(c.times[0], c.swept) }

// fullCopyHint explains a backup that has begun, but has no restore point.
const fullCopyHint = "the first restore point follows when every broker has finished its full copy"

func (c *Catalog) checkBegun() error {
	if len(c.times) > 0 && len(c.metadata) > 0 {
		return nil
	}
	err := fmt.Errorf("%w of cluster %s, timeline %s: %s", ErrNoBackup, c.Cluster, c.Timeline, c.store)
	if len(c.rounds) > 0 {
		return fmt.Errorf("%w; %s", err, fullCopyHint)
	}
	return err
}

// dropIncomplete drops the rounds that are not whole.
func (c *Catalog) dropIncomplete() {
	for at, r := range c.rounds {
		for node, chunks := range r.nodes {
			if !chunks[len(chunks)-1].last {
				delete(r.nodes, node)
			}
		}
		if len(r.nodes) > 0 {
			c.times = append(c.times, at)
		}
	}
	slices.Sort(c.times)
	c.dropPending()
}

func (c *Catalog) add(o objstore.Object) {
	c.bytes += o.Size
	if at, ok := parseMetadata(c.root, o.Name); ok {
		c.metadata = append(c.metadata, at)
		return
	}
	if p, ok := parsePending(c.root, o.Name); ok {
		c.pending = append(c.pending, p)
		return
	}
	id, ok := parseChunk(c.root, o)
	if !ok {
		return
	}
	r := c.rounds[id.at]
	if r == nil {
		r = &roundOf{map[int32][]chunkID{}}
		c.rounds[id.at] = r
	}
	chunks := r.nodes[id.node]
	if id.at < c.briefBefore && len(chunks) > 0 {
		id.omitted = chunks[0].omitted + 1
		chunks = chunks[:0]
	}
	r.nodes[id.node] = append(chunks, id) // listed in the order of their numbers
}

// listedChunks returns the number of chunks that were listed, including the omitted ones.
func listedChunks(chunks []chunkID) int {
	n := len(chunks)
	for _, id := range chunks {
		n += int(id.omitted)
	}
	return n
}

// allAt is at for a catalog that may have omitted chunks. It lists them again.
func (c *Catalog) allAt(ctx context.Context, t kafkaproto.Timestamp) ([]chunkID, error) {
	chunks := c.at(t)
	if listedChunks(chunks) == len(chunks) {
		return chunks, nil
	}
	var earlier []chunkID
	for o, err := range c.store.List(ctx, c.root+dataFolder+timeName(t)) {
		if err != nil {
			return nil, err
		}
		id, ok := parseChunk(c.root, o)
		if kept := c.rounds[t].nodes[id.node]; ok && kept != nil && id.name != kept[0].name {
			earlier = append(earlier, id)
		}
	}
	return append(earlier, chunks...), nil
}

// Point is a moment to which a cluster can be restored.
type Point struct {
	At    time.Time // as the cluster's clocks showed it
	round kafkaproto.Timestamp
	image *controller.Image
}

func (p Point) label() kafkaproto.Timestamp { return kafkaproto.Timestamp(p.At.UnixMilli()) }

// Point returns the newest one, or, unless upTo is zero, the one whose time is closest to upTo and not after it. If the clocks have shown
// that time twice, it is the later one. All nodes that were alive then have a whole round.
func (c *Catalog) Point(ctx context.Context, upTo time.Time) (Point, error) {
	if upTo.IsZero() {
		return c.newestPoint(ctx)
	}
	rounds := slices.DeleteFunc(slices.Clone(c.times), func(at kafkaproto.Timestamp) bool { return c.steps.time(at).After(upTo) })
	slices.SortStableFunc(rounds, c.steps.compareLabels)
	p, err := c.lastPoint(ctx, rounds)
	if isNoBackup(err) {
		return p, fmt.Errorf("%w from before %s", ErrNoBackup, upTo.Format(time.RFC3339))
	}
	return p, err
}

// pointUpTo returns the point with the highest number up to a round.
func (c *Catalog) pointUpTo(ctx context.Context, round kafkaproto.Timestamp) (Point, error) {
	end, found := slices.BinarySearch(c.times, round)
	if found {
		end++
	}
	return c.lastPoint(ctx, c.times[:end])
}

// lastPoint returns the last of some rounds that is a point.
func (c *Catalog) lastPoint(ctx context.Context, rounds []kafkaproto.Timestamp) (Point, error) {
	for _, at := range slices.Backward(rounds) {
		image, err := c.image(ctx, at)
		if err != nil {
			return Point{}, err
		}
		if c.missingRounds(at, image) != "" {
			continue
		}
		p, err := c.describedPoint(ctx, Point{c.steps.time(at), at, image})
		if err != nil || c.missingRounds(at, p.image) == "" {
			return p, err
		}
	}
	return Point{}, fmt.Errorf("%w: no round of %s includes every live broker; %s", ErrNoBackup, c.root, fullCopyHint)
}

// describedPoint gives a point the time and the metadata that its rounds name. The last metadata before it may be displaced.
func (c *Catalog) describedPoint(ctx context.Context, p Point) (Point, error) {
	s, _, err := c.summaryAt(ctx, p.round)
	if s.label != 0 {
		p.At = timeOf(s.label)
	}
	if _, listed := slices.BinarySearch(c.metadata, s.metadata); err == nil && listed && s.metadata != 0 {
		p.image, err = c.image(ctx, s.metadata)
	}
	return p, err
}

// image returns the metadata as it was at a time; nil if the backup begins later.
func (c *Catalog) image(ctx context.Context, at kafkaproto.Timestamp) (*controller.Image, error) {
	i, found := slices.BinarySearch(c.metadata, at)
	if !found {
		i--
	}
	if i < 0 {
		return nil, nil
	}
	at = c.metadata[i]
	if img, ok := c.images[at]; ok {
		return img, nil
	}
	img, err := c.readImage(ctx, at)
	if err == nil {
		c.images[at] = img
	}
	return img, err
}

// prefetchImages caches the images from a time on. It leaves errors to the calls of image.
func (c *Catalog) prefetchImages(ctx context.Context, from kafkaproto.Timestamp) {
	reads := objstore.NewTransfers(ctx, 0)
	for _, at := range slices.Backward(c.metadata) {
		if at < from || c.images[at] != nil {
			continue
		}
		var img *controller.Image
		reads.GoInOrder(0, func(ctx context.Context) (err error) {
			img, err = c.readImage(ctx, at)
			if unreadable(err) {
				return nil
			}
			return err
		}, func() error {
			if img != nil {
				c.images[at] = img
			}
			return nil
		})
	}
	_ = reads.Wait()
}

func (c *Catalog) readImage(ctx context.Context, at kafkaproto.Timestamp) (*controller.Image, error) {
	name := c.root + metadataFolder + timeName(at)
	data, err := c.get(ctx, name, -1)
	if err != nil {
		return nil, err
	}
	img, err := decodeMetadata(data, c.key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if data[len(metadataMagic)] == plain {
		c.plain.Store(weak.Make(img), true)
	}
	return img, nil
}

func (c *Catalog) get(ctx context.Context, name string, length int64) ([]byte, error) {
	var data bytes.Buffer
	_, err := c.store.Get(ctx, name, 0, length, &data)
	return data.Bytes(), err
}

// complete appends the remainder of a chunk to its head.
func (c *Catalog) complete(ctx context.Context, id chunkID, head []byte) ([]byte, error) {
	if int64(len(head)) >= id.size {
		return head, nil
	}
	data := bytes.NewBuffer(append(make([]byte, 0, id.size+bytes.MinRead), head...))
	_, err := c.store.Get(ctx, id.name, int64(len(head)), -1, data)
	return data.Bytes(), err
}

// head reads the beginning of a chunk, with its table.
func (c *Catalog) head(ctx context.Context, id chunkID) (chunk []byte, pieces []piece, err error) {
	chunk, err = c.get(ctx, id.name, headBytes)
	if err != nil {
		return nil, nil, err
	}
	end, err := tableEnd(chunk)
	if err == nil && end > len(chunk) && int64(end) <= id.size {
		if chunk, err = c.get(ctx, id.name, int64(end)); err != nil {
			return nil, nil, err
		}
	}
	if err == nil {
		pieces, err = decodeTable(c.key, chunk)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", id.name, err)
	}
	c.rememberLink(id, chunk, pieces)
	return chunk, pieces, nil
}

// readers scales the number of tables that a backward search reads at a time.
const readers = 32

// table is the head of a chunk.
type table struct {
	pieces   []piece
	previous kafkaproto.Timestamp
	err      error // the chunk is unreadable
}

// unreadable tells errors about an object itself from failures of the store, which a retry may cure.
func unreadable(err error) bool {
	return slices.ContainsFunc([]error{ErrDamaged, ErrKey, ErrNewer, tier.ErrCorrupt, objstore.ErrNotFound, objstore.ErrRange},
		func(target error) bool { return errors.Is(err, target) })
}

func previousOf(chunk []byte) kafkaproto.Timestamp {
	return kafkaproto.Timestamp(binary.BigEndian.Uint64(chunk[previousAt:]))
}

// tables reads the tables of chunks concurrently. It fails only if the store does.
func (c *Catalog) tables(ctx context.Context, chunks []chunkID) ([]table, error) {
	out := make([]table, len(chunks))
	reads := objstore.NewTransfers(ctx, 0)
	for i, id := range chunks {
		reads.Go(0, func(ctx context.Context) error {
			chunk, pieces, err := c.head(ctx, id)
			out[i] = table{pieces: pieces, err: err}
			if err == nil {
				out[i].previous = previousOf(chunk)
			} else if unreadable(err) {
				c.unreadable.Store(id.name, true)
			} else {
				return err
			}
			if c.Progress != nil {
				c.Progress(int64(len(chunk)))
			}
			return nil
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	return out, nil
}

// at returns the chunks of one moment.
func (c *Catalog) at(t kafkaproto.Timestamp) (out []chunkID) {
	for _, chunks := range c.rounds[t].nodes {
		out = append(out, chunks...)
	}
	slices.SortFunc(out, func(a, b chunkID) int { return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.seq, b.seq)) })
	return out
}
