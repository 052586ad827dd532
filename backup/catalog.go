package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// Catalog is what a store has of a cluster's backup.
type Catalog struct {
	Cluster  string
	store    *objstore.Store
	key      *Key
	rounds   map[kafkaproto.Timestamp]*roundOf
	times    []kafkaproto.Timestamp // of rounds, in order
	metadata []kafkaproto.Timestamp // in order
	images   map[kafkaproto.Timestamp]*controller.Image
	bytes    int64
}

// roundOf has the whole rounds of one moment, by node.
type roundOf struct{ nodes map[int32][]chunkID }

// ErrNoBackup: the store has none that could be restored.
var ErrNoBackup = errors.New("the store has no backup")

// Open lists a cluster's backup. An empty cluster stands for the only one in the store.
func Open(ctx context.Context, s *objstore.Store, cluster string, k *Key) (*Catalog, error) {
	if cluster == "" {
		ids, err := Clusters(ctx, s)
		switch {
		case err != nil:
			return nil, err
		case len(ids) == 0:
			return nil, fmt.Errorf("%w: %s", ErrNoBackup, s)
		case len(ids) > 1:
			return nil, fmt.Errorf("%s has backups of %d clusters (%v): name one with --cluster", s, len(ids), ids)
		}
		cluster = ids[0]
	}
	c := &Catalog{
		Cluster: cluster, store: s, key: k, rounds: map[kafkaproto.Timestamp]*roundOf{}, images: map[kafkaproto.Timestamp]*controller.Image{},
	}
	for o, err := range s.List(ctx, cluster+folder) {
		if err != nil {
			return nil, err
		}
		c.add(o)
	}
	c.dropHalf()
	if len(c.times) == 0 || len(c.metadata) == 0 {
		return nil, fmt.Errorf("%w of cluster %s: %s", ErrNoBackup, cluster, s)
	}
	return c, nil
}

// dropHalf drops the rounds that are not whole.
func (c *Catalog) dropHalf() {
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
}

func (c *Catalog) add(o objstore.Object) {
	c.bytes += o.Size
	if at, ok := parseMetadata(c.Cluster, o.Name); ok {
		c.metadata = append(c.metadata, at)
		return
	}
	id, ok := parseChunk(c.Cluster, o)
	if !ok {
		return
	}
	r := c.rounds[id.at]
	if r == nil {
		r = &roundOf{map[int32][]chunkID{}}
		c.rounds[id.at] = r
	}
	r.nodes[id.node] = append(r.nodes[id.node], id) // listed in the order of their numbers
}

// Point is a moment to which a cluster can be restored.
type Point struct {
	At    time.Time
	image *controller.Image
}

// Point returns the newest one that is not after a time, zero for any. All nodes that were alive then have a whole round.
func (c *Catalog) Point(ctx context.Context, upTo time.Time) (Point, error) {
	for _, at := range slices.Backward(c.times) {
		if !upTo.IsZero() && timeOf(at).After(upTo) {
			continue
		}
		image, err := c.image(ctx, at)
		if err != nil {
			return Point{}, err
		}
		if image != nil && c.whole(at, image) {
			return Point{timeOf(at), image}, nil
		}
	}
	return Point{}, fmt.Errorf("%w from before %s", ErrNoBackup, upTo.Format(time.RFC3339))
}

func (c *Catalog) whole(at kafkaproto.Timestamp, image *controller.Image) bool {
	alive := 0
	for b := range image.Brokers() {
		if !b.Active() {
			continue
		}
		if alive++; c.rounds[at].nodes[b.ID] == nil {
			return false
		}
	}
	return alive > 0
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
	name := c.Cluster + metadataFolder + timeName(at)
	data, err := c.get(ctx, name, -1)
	if err != nil {
		return nil, err
	}
	img, err := decodeMetadata(data, c.key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	c.images[at] = img
	return img, nil
}

func (c *Catalog) get(ctx context.Context, name string, length int64) ([]byte, error) {
	var data bytes.Buffer
	_, err := c.store.Get(ctx, name, 0, length, &data)
	return data.Bytes(), err
}

func (c *Catalog) getFrom(ctx context.Context, name string, from int64) ([]byte, error) {
	var data bytes.Buffer
	_, err := c.store.Get(ctx, name, from, -1, &data)
	return data.Bytes(), err
}

// head reads the beginning of a chunk, with its table.
func (c *Catalog) head(ctx context.Context, id chunkID) (chunk []byte, pieces []piece, err error) {
	chunk, err = c.get(ctx, id.name, min(headBytes, id.size))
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
	return chunk, pieces, nil
}

// readers is how many requests a restore has on their way.
const readers = 32

// tables reads the tables of some chunks at the same time.
func (c *Catalog) tables(ctx context.Context, chunks []chunkID) ([][]piece, error) {
	out, errs := make([][]piece, len(chunks)), make([]error, len(chunks))
	room := make(chan struct{}, readers)
	var all sync.WaitGroup
	for i, id := range chunks {
		room <- struct{}{}
		all.Go(func() {
			defer func() { <-room }()
			_, out[i], errs[i] = c.head(ctx, id)
		})
	}
	all.Wait()
	return out, errors.Join(errs...)
}

// at returns the chunks of one moment.
func (c *Catalog) at(t kafkaproto.Timestamp) (out []chunkID) {
	for _, chunks := range c.rounds[t].nodes {
		out = append(out, chunks...)
	}
	slices.SortFunc(out, func(a, b chunkID) int { return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.seq, b.seq)) })
	return out
}
