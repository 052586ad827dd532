package controller

import (
	"cmp"
	"encoding/hex"

	"github.com/streambus/streambus/kafkaproto"
)

// Cluster ID, topic ID and leader epoch do not identify a history: all three repeat after a restore, a second import,
// or a bootstrap with a configured cluster ID. Each of these therefore starts a new timeline, which has its own prefix
// in the object store. A mirror repeats the ID of a single topic, so it gets a random generation for the same purpose.

// InitialTimeline is the timeline of a cluster that has a random ID, or was created before timelines existed.
const InitialTimeline = "initial"

// Timeline identifies one history of a cluster.
type Timeline struct {
	ID        string
	Ancestors []string             // the timelines that it was restored from, parent first
	ForkedAt  kafkaproto.Timestamp // the restore point in the parent; 0 without one
	Token     WriterToken
	// WarehouseToken is Token for the Iceberg warehouse, which may be another store.
	WarehouseToken WriterToken
	// TokenHistory and WarehouseTokenHistory record the predecessors of those tokens.
	TokenHistory, WarehouseTokenHistory TokenHistory
	// InheritsManifests is set if the timeline was forked without a restore, so that its first manifests derive from its parent's.
	InheritsManifests bool
	// RestoreID identifies the restore from which the logs come, or is empty. Two restores of the same point have different IDs.
	RestoreID string
}

// Timeline returns the cluster's timeline.
func (img *Image) Timeline() Timeline {
	records := img.Config(timelineConfig, "")
	id := cmp.Or(timelineIDField.in(records), InitialTimeline)
	return Timeline{
		ID:                    id,
		Ancestors:             append([]string{}, ancestorsField.in(records)...), // never nil
		ForkedAt:              forkedAtField.in(records),
		Token:                 writerTokenIn(img.Config(writerTokenConfig, storeToken)),
		WarehouseToken:        writerTokenIn(img.Config(writerTokenConfig, warehouseToken)),
		TokenHistory:          TokenHistory{img.Config(writerTokenConfig, storeToken+historySuffix)},
		WarehouseTokenHistory: TokenHistory{img.Config(writerTokenConfig, warehouseToken+historySuffix)},
		InheritsManifests:     inheritsField.in(records) == id,
		RestoreID:             restoreIDField.get(img, ""),
	}
}

// Generation distinguishes successive mirrors of one topic. It is 0 for a topic that no link has created.
func (img *Image) Generation(id kafkaproto.TopicID) uint64 {
	return generationField.get(img, id.String())
}

// pendingTimeline is the timeline ID in a restored image. The nodes are restored separately and need identical images,
// so the first active controller generates the real ID.
const pendingTimeline = "pending"

// forkEvents returns the events that move an image to a child timeline.
func forkEvents(parent Timeline, at kafkaproto.Timestamp) []Event {
	return []Event{
		timelineIDField.set("", pendingTimeline),
		ancestorsField.set("", append([]string{parent.ID}, parent.Ancestors...)),
		forkedAtField.set("", at),
	}
}

// restoreTimeline forks the timeline if the restore options request that. The bindings and generations are kept,
// because the restored cluster uses the same stores.
func restoreTimeline(r restoreInput) []Event {
	if r.options.ForkedAt == 0 {
		return nil
	}
	return append(forkEvents(r.img.Timeline(), r.options.ForkedAt), inheritIcebergTables(r.img)...)
}

// mintTimeline starts a timeline if the new cluster's ID may have been used before. A metadata-only restore continues its timeline.
func mintTimeline(d *decision, c CreateCluster) {
	forks := c.Given != ""
	if c.Restored != nil {
		forks = c.Imported || c.Restored.Timeline().ID == pendingTimeline
	}
	if forks {
		d.emit(timelineIDField.set("", hex.EncodeToString(c.ID[:4])+hex.EncodeToString(c.ID[12:])))
	}
}

// BindStore records that the cluster has written its marker to an object store. A store without the marker is then
// known to be the wrong one. The result is nil.
type BindStore struct{}

func (BindStore) command() {}

// StoreBound reports whether a BindStore has been committed.
func StoreBound(img *Image) bool { return storeBoundField.get(img, "") }

func bindStore(d *decision) {
	if !StoreBound(d.img) {
		d.emit(storeBoundField.set("", true))
	}
}
