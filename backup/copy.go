package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

// Copied is what Copy has done.
type Copied struct {
	Objects int
	Bytes   int64
	Present int // objects that were there before
	Newer   int // manifests and descriptors that were skipped, because the destination has a later version
}

// ErrDestinationNewer reports that Copy has copied everything except the objects in Copied.Newer.
var ErrDestinationNewer = errors.New("the destination has a newer version")

// copying copies what one store has to another.
type copying struct {
	from, to *objstore.Store
	there    map[string]int64 // what the other store has, with sizes

	// Only the goroutine of Copy uses these.
	transfers              *objstore.Transfers // of the current phase
	handled                map[string]bool
	manifests, descriptors []objstore.Object
	roundEnds, markers     []objstore.Object // the last chunks of rounds, and the markers of backups

	mu    sync.Mutex
	done  func(bytes int64)
	found Copied
	// mismatches are reported at the end, so that one corrupt object does not hold up the rest.
	mismatches []error
	firstNewer string
}

// Copy copies the new tiered objects, WAL objects and backups of a store to another one. An object is copied after those that it refers to, so the copy is
// consistent at any moment. Nothing in the destination is deleted, retired, or replaced with an older version, so a cluster may be using it.
func Copy(ctx context.Context, from, to *objstore.Store, done func(bytes int64)) (Copied, error) {
	c := &copying{from: from, to: to, there: map[string]int64{}, handled: map[string]bool{}, done: done}
	// A restore finds a timeline by its descriptor or marker. Until the destination has one, the order of rounds does not matter.
	phases := []func(context.Context) error{c.copyImmutable, c.copyManifests, c.copyAll(&c.roundEnds), c.copyDescriptors, c.copyAll(&c.markers), c.reopenSwept}
	for o, err := range to.List(ctx, "") {
		if err != nil {
			return c.found, err
		}
		c.there[o.Name] = o.Size
		if strings.HasPrefix(o.Name, timeline.Folder) || strings.HasPrefix(o.Name, clustersFolder) {
			phases = []func(context.Context) error{c.copyImmutable, c.copyManifests, c.copyDescriptors, c.copyRoundEndsInOrder, c.copyAll(&c.markers), c.reopenSwept}
		}
	}
	for _, phase := range phases {
		c.transfers = objstore.NewTransfers(ctx, resources.CommandTransfers())
		c.transfers.Fail(phase(ctx))
		if err := c.transfers.Wait(); err != nil {
			return c.found, err
		}
	}
	if len(c.mismatches) == 0 && c.found.Newer > 0 {
		return c.found, fmt.Errorf("%w of %d objects, such as %s; all others were copied", ErrDestinationNewer, c.found.Newer, c.firstNewer)
	}
	return c.found, errors.Join(c.mismatches...)
}

// copyImmutable lists the source, copies the objects that need no others, and notes the rest for the later phases.
func (c *copying) copyImmutable(ctx context.Context) error {
	empty := true
	for o, err := range c.from.List(ctx, "") {
		if err := cmp.Or(err, c.transfers.Err()); err != nil {
			return err
		}
		switch {
		case path.Base(o.Name) == tier.ManifestName:
			c.manifests = append(c.manifests, o)
		case strings.HasPrefix(o.Name, timeline.Folder), strings.HasPrefix(o.Name, timeline.MarkersFolder), strings.HasSuffix(o.Name, stepsName):
			c.descriptors = append(c.descriptors, o)
		case strings.HasPrefix(o.Name, clustersFolder):
			c.markers = append(c.markers, o)
		case strings.HasSuffix(o.Name, lastSuffix):
			c.roundEnds = append(c.roundEnds, o)
		case strings.Contains(o.Name, dataFolder), strings.Contains(o.Name, metadataFolder), strings.Contains(o.Name, "/"+timeline.WALFolder),
			strings.Contains(o.Name, pendingFolder), strings.Contains(o.Name, "/"+tier.LogFolder): // retired timelines have no manifests
			c.start(o, nil)
		default:
			continue
		}
		empty = false
	}
	if empty {
		return fmt.Errorf("%s has no tiered topics and no backup: check the URL and the order of the arguments", c.from)
	}
	c.copyUnlistedChunks()
	return nil
}

// copyUnlistedChunks completes the rounds that were running during the listing. Their chunks appear out of order, so a page may have
// missed one although a later page has the round's end.
func (c *copying) copyUnlistedChunks() {
	for _, end := range c.roundEnds {
		root, _, _ := strings.Cut(end.Name, dataFolder)
		id, ok := parseChunk(root, end)
		for seq := 0; ok && seq < id.seq && c.transfers.Err() == nil; seq++ {
			name := chunkName(root, id.at, id.node, seq, false)
			if _, present := c.there[name]; !present {
				c.start(objstore.Object{Name: name, Size: chunkBytes}, nil)
			}
		}
	}
}

// reopenSwept makes a cluster that uses the destination sweep the expired objects that the copy has brought back.
func (c *copying) reopenSwept(ctx context.Context) error {
	for name := range c.there {
		root, ok := strings.CutSuffix(name, sweepRecordName)
		if !ok {
			continue
		}
		record, version, err := readSweepRecord(ctx, c.to, root)
		for copied := range c.handled {
			if _, present := c.there[copied]; !present && record.expired(root, copied) {
				record.Oldest = 0
				err = record.write(ctx, c.to, root, version)
				break
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *copying) copyAll(objects *[]objstore.Object) func(context.Context) error {
	return func(context.Context) error {
		for _, o := range *objects {
			c.start(o, nil)
		}
		return nil
	}
}

// copyRoundEndsInOrder completes each restore point after the previous one, on which it builds. Only the uploads wait. Hidden points
// (pending.go) count as one.
func (c *copying) copyRoundEndsInOrder(ctx context.Context) (err error) {
	var previous, current pendingCopies
	var root string
	var hidden pendingRange
	var point kafkaproto.Timestamp
	for _, o := range c.roundEnds {
		if next, _, _ := strings.Cut(o.Name, dataFolder); next != root {
			root = next
			hidden, err = c.markPending(ctx, root)
			if err != nil {
				return err
			}
		}
		id, _ := parseChunk(root, o)
		if hidden.contains(id.at) {
			id.at = hidden.after + 1
		}
		if id.at != point {
			point = id.at
			if len(current) > 0 {
				previous, current = current, nil
			}
		}
		current = append(current, c.start(o, previous)...)
	}
	return nil
}

// pendingCopies has a channel for each of some copies, which is closed when it has succeeded. A failure cancels the phase.
type pendingCopies []chan struct{}

func (p pendingCopies) await(ctx context.Context) error {
	for _, copied := range p {
		select {
		case <-copied:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// start starts to copy an object that never changes, unless the destination has it. The upload follows the copies in after.
func (c *copying) start(o objstore.Object, after pendingCopies) pendingCopies {
	if c.handled[o.Name] {
		return nil
	}
	c.handled[o.Name] = true
	if size, ok := c.there[o.Name]; ok {
		if size != o.Size {
			c.mismatch(fmt.Errorf("%s has %d bytes in %s and %d in %s: verify both stores, and delete the corrupt object", o.Name, o.Size, c.from, size, c.to))
		}
		c.countPresent()
		return nil
	}
	copied := make(chan struct{})
	c.transfers.Go(o.Size, func(ctx context.Context) error {
		err := c.object(ctx, o, after)
		if err == nil {
			close(copied)
		}
		return err
	})
	return pendingCopies{copied}
}

// object copies an object. One that was deleted meanwhile is left out.
func (c *copying) object(ctx context.Context, o objstore.Object, after pendingCopies) error {
	data := bytes.NewBuffer(make([]byte, 0, o.Size+bytes.MinRead))
	_, err := c.from.Get(ctx, o.Name, 0, -1, data)
	if err := cmp.Or(after.await(ctx), err); err != nil {
		return ignoreNotFound(err)
	}
	_, err = c.to.Put(ctx, o.Name, bytes.NewReader(data.Bytes()), objstore.Absent)
	if err != nil && !errors.Is(err, objstore.ErrConflict) { // else another copy has just made it
		return err
	}
	c.count(data.Len())
	return nil
}

func ignoreNotFound(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}

func (c *copying) count(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found.Objects++
	c.found.Bytes += int64(bytes)
	c.done(int64(bytes))
}

func (c *copying) countPresent() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found.Present++
}

func (c *copying) mismatch(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mismatches = append(c.mismatches, err)
}

// copyManifests copies each manifest after the objects that it names, which may be newer than the first listing. One that was deleted
// meanwhile is left out.
func (c *copying) copyManifests(ctx context.Context) error {
	reads := objstore.NewTransfers(ctx, resources.CommandTransfers())
	for _, m := range c.manifests {
		var data []byte
		var objects []objstore.Object
		reads.GoInOrder(m.Size, func(ctx context.Context) (err error) {
			data, objects, err = c.readManifest(ctx, m.Name)
			return err
		}, func() error {
			if data == nil {
				return nil
			}
			var pending pendingCopies
			for _, o := range objects {
				pending = append(pending, c.start(o, nil)...)
			}
			c.transfers.Go(m.Size, func(ctx context.Context) error { return c.mutable(ctx, m.Name, data, pending) })
			return c.transfers.Err()
		})
	}
	return reads.Wait()
}

// readManifest reads a manifest, and then lists the other objects of its log. data is nil if there is no manifest.
func (c *copying) readManifest(ctx context.Context, name string) (data []byte, objects []objstore.Object, err error) {
	data, err = read(ctx, c.from, name)
	if err != nil {
		return nil, nil, ignoreNotFound(err)
	}
	for o, err := range c.from.List(ctx, strings.TrimSuffix(name, tier.ManifestName)) {
		if err != nil {
			return nil, nil, err
		}
		if o.Name != name {
			objects = append(objects, o)
		}
	}
	return data, objects, nil
}

func (c *copying) copyDescriptors(ctx context.Context) error {
	return objstore.Each(ctx, slices.Values(c.descriptors), func(ctx context.Context, o objstore.Object) error {
		data, err := read(ctx, c.from, o.Name)
		if err != nil {
			return ignoreNotFound(err)
		}
		if root, ok := strings.CutPrefix(o.Name, timeline.Folder); ok && c.destinationHas(root) {
			data, err = withoutRetirement(data)
			if err != nil {
				c.mismatch(fmt.Errorf("%s in %s: %w", o.Name, c.from, err))
				return nil
			}
		}
		return c.mutable(ctx, o.Name, data, nil)
	})
}

// mutable writes a manifest or a descriptor after some copies.
func (c *copying) mutable(ctx context.Context, name string, data []byte, after pendingCopies) error {
	if err := after.await(ctx); err != nil {
		return err
	}
	if err := c.replace(ctx, name, data); !errors.Is(err, objstore.ErrConflict) {
		return err
	}
	return c.replace(ctx, name, data) // a cluster or another copy has just written it
}

// destinationHas reports whether the destination had a timeline's backup or manifests. Without them, a retired timeline is only the objects
// that its descendants have inherited, and stays retired.
func (c *copying) destinationHas(root string) bool {
	for name := range c.there {
		if rest, ok := strings.CutPrefix(name, root); ok && (strings.HasPrefix(rest, folder) ||
			strings.HasPrefix(rest, "/") && path.Base(rest) == tier.ManifestName) {
			return true
		}
	}
	return false
}

// withoutRetirement clears the flag in an encoded descriptor. It keeps the fields of later releases.
func withoutRetirement(descriptor []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(descriptor, &fields); err != nil || fields["retired"] == nil {
		return descriptor, err
	}
	delete(fields, "retired")
	return json.Marshal(fields)
}

// replace writes a mutable object, unless the destination has the same or a later version.
func (c *copying) replace(ctx context.Context, name string, data []byte) error {
	var old bytes.Buffer
	o, err := c.to.Get(ctx, name, 0, -1, &old)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		o.Version = objstore.Absent
	case err != nil:
		return err
	case bytes.Equal(old.Bytes(), data):
		c.countPresent()
		return nil
	}
	if err := checkReplacement(old.Bytes(), data); errors.Is(err, ErrDestinationNewer) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.found.Newer++
		c.firstNewer = cmp.Or(c.firstNewer, name)
		return nil
	} else if err != nil {
		c.mismatch(fmt.Errorf("%s is not copied from %s to %s: %w", name, c.from, c.to, err))
		return nil
	}
	if _, err := c.to.Put(ctx, name, bytes.NewReader(data), o.Version); err != nil {
		return err
	}
	c.count(len(data))
	return nil
}

// checkReplacement protects a manifest or descriptor in the destination, which may be a live cluster's store.
func checkReplacement(old, next []byte) error {
	var was, is timeline.Descriptor
	if json.Unmarshal(old, &was) == nil && json.Unmarshal(next, &is) == nil && was.Heartbeat.After(is.Heartbeat) &&
		was.Heartbeat.Before(time.Now().Add(maxRoundGap)) { // a time in the future is from a wrong clock
		return ErrDestinationNewer
	}
	if have, _ := decodeSteps(old); len(have) > 0 {
		if steps, _ := decodeSteps(next); steps.latest() < have.latest() {
			return ErrDestinationNewer
		}
	}
	if have, err := tier.DecodeManifest(old); err == nil {
		return checkSuccessor(have, next)
	}
	return nil
}

func checkSuccessor(have *tier.Manifest, next []byte) error {
	m, err := tier.DecodeManifest(next)
	if err != nil {
		return err
	}
	// The counter restarts if tiering is disabled and enabled again, but the offsets then advance.
	if m.Epoch < have.Epoch || m.Epoch == have.Epoch && m.Counter < have.Counter && m.Start <= have.Start && (m.Next() <= have.Next() || have.Next() == 0) {
		return ErrDestinationNewer
	}
	return nil
}

func read(ctx context.Context, s *objstore.Store, name string) ([]byte, error) {
	var data bytes.Buffer
	_, err := s.Get(ctx, name, 0, -1, &data)
	return data.Bytes(), err
}
