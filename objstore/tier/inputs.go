package tier

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Input is an event for a Machine, or the result of one of its actions. The driver delivers the result of an Action
// once, and only after the action has succeeded. Until then it retries, or it discards the machine because the node is
// no longer the leader.
type Input interface{ input() }

type (
	// ManifestRead is the result of ReadManifest.
	ManifestRead struct {
		Data    []byte // nil if the manifest does not exist
		Version string // the manifest's objstore.Version
		Local   Local  // the log's state after the manifest was read
	}
	// PageRead is the result of ReadPage.
	PageRead struct {
		Name Name
		Data []byte // nil if the page does not exist
	}
	// TakenBack is the result of TakeBack: the log has adopted the tiered records.
	TakenBack struct{}
	// Offer proposes the next range to upload. The range consists of whole batches that start at Machine.Next, are
	// sealed, and are below the last stable offset. It has Config.ObjectBytes if that many are available.
	Offer struct {
		First, Next kafkaproto.Offset
		Bytes       int64
		Since       kafkaproto.Timestamp // when the range's first record was written
		Wanted      bool                 // local retention is waiting for the range to be uploaded
	}
	// ObjectPut is the result of PutObject. If the object already existed, an earlier attempt succeeded and its
	// response was lost.
	ObjectPut struct {
		Object Object       // from Builder.Finish, with the Name of the PutObject
		Epochs []EpochStart // the log's leader epochs, at least up to the object's end
	}
	// PagePut is the result of PutPage.
	PagePut struct{ Name Name }
	// ManifestWritten is the result of a successful WriteManifest.
	ManifestWritten struct{ Version string }
	// ManifestRejected is the result of a WriteManifest that was rejected because the stored manifest has another
	// version, or whose outcome is unknown.
	ManifestRejected struct{}
	// StartMoved reports a new log start offset, which retention or DeleteRecords has set.
	StartMoved struct{ Start kafkaproto.Offset }
	// Retain requests a retention check. Untiered is the size in bytes of the records that have not been uploaded yet.
	Retain struct {
		Retention Retention
		Untiered  int64
		// View, unless nil, is the result of Machine.View after whose end Untiered was measured.
		View *Manifest
		// PageDropped is set once all nodes can read pages of dropped objects (dropped.go).
		PageDropped bool
		// WallTime is the time with which the records' timestamps are compared. If it is 0, the time of Step is used.
		WallTime kafkaproto.Timestamp
	}
	// StoreTime gives the current time by the store's clock (store_time.go), and replaces Config.DeleteFrom with one by that clock.
	// WallTime is the same moment by the node's clock.
	StoreTime struct{ Now, DeleteFrom, WallTime kafkaproto.Timestamp }
	// Deleted is the result of Delete or DeleteDroppedPage.
	Deleted struct{ Names []Name }
	// Listed is the result of List. Names are the objects and pages below the log's prefix that are at least a day old
	// by the store's clock. View is a manifest that Machine.View returned after the listing, and Pages are all its
	// pages, including those of dropped objects.
	Listed struct {
		Names []Name
		View  *Manifest
		Pages []*Page
	}
	// ManifestMissing reports that a listing lacks the manifest, so that it must be written again.
	ManifestMissing struct{}
	// Tick only advances the time. It is due at Machine.Wake.
	Tick struct{}
)

func (ManifestRead) input()     {}
func (PageRead) input()         {}
func (TakenBack) input()        {}
func (Offer) input()            {}
func (ObjectPut) input()        {}
func (PagePut) input()          {}
func (ManifestWritten) input()  {}
func (ManifestRejected) input() {}
func (StartMoved) input()       {}
func (Retain) input()           {}
func (StoreTime) input()        {}
func (Deleted) input()          {}
func (Listed) input()           {}
func (ManifestMissing) input()  {}
func (Tick) input()             {}

// Action is an operation that a Machine requests from its driver.
type Action interface{ action() }

type (
	// ReadManifest reads the log's manifest. Its result is ManifestRead.
	ReadManifest struct{}
	// ReadPage reads a page of the manifest. Its result is PageRead.
	ReadPage struct {
		Name Name
		Size uint32
	}
	// TakeBack makes the log adopt the tiered records in [First, Next), before the leader appends its first record.
	// They were committed, but this replica lacks them. If First is beyond the log end offset, the log restarts there.
	// The log discards its own records from First on. The result is TakenBack.
	TakeBack struct {
		First, Next kafkaproto.Offset
		From        *Manifest // lists the objects that hold the records
	}
	// PutObject uploads the range [Name.First, Next), unless an object with that name exists. Its result is ObjectPut.
	PutObject struct {
		Name Name
		Next kafkaproto.Offset
	}
	// PutPage uploads a page of the manifest. Its result is PagePut.
	PutPage struct {
		Name Name
		Data []byte
	}
	// WriteManifest is a conditional write of the manifest. It succeeds only if the stored manifest has the version
	// Replaces or, if Replaces is empty, does not exist. Its result is ManifestWritten or ManifestRejected.
	WriteManifest struct {
		Data     []byte
		Replaces string
	}
	// Tiered reports the tiered end offset: the stored manifest covers the log up to End. The driver records it in the
	// write-ahead log, and it is sent to the followers. Only then may a replica delete its local records below End.
	// Tiered has no result.
	Tiered struct{ End kafkaproto.Offset }
	// MoveStart advances the log start offset, because retention requires it or a former leader has already done so. If
	// To is beyond the log end offset, the log restarts there. Its result is StartMoved.
	MoveStart struct{ To kafkaproto.Offset }
	// Delete deletes objects that no manifest will reference again. Its result is Deleted.
	Delete struct{ Names []Name }
	// DeleteDroppedPage deletes the objects in a page of dropped objects, and then the page. Its result is Deleted, with the page's name.
	DeleteDroppedPage struct{ Page Dropped }
	// List lists the log's prefix. Its result is Listed.
	List struct{}
	// Stop reports that the machine has stopped, and ignores all further inputs. Err wraps ErrFenced, ErrForeign,
	// ErrNewer or ErrCorrupt.
	Stop struct{ Err error }
)

func (ReadManifest) action()      {}
func (ReadPage) action()          {}
func (TakeBack) action()          {}
func (PutObject) action()         {}
func (PutPage) action()           {}
func (WriteManifest) action()     {}
func (Tiered) action()            {}
func (MoveStart) action()         {}
func (Delete) action()            {}
func (DeleteDroppedPage) action() {}
func (List) action()              {}
func (Stop) action()              {}

// Config is the configuration of a Machine.
type Config struct {
	Log         kafkaproto.TopicPartition
	Incarnation Incarnation
	Epoch       kafkaproto.LeaderEpoch // the leader's epoch
	Random      uint64                 // seeds object names; must differ for each machine
	ObjectBytes int64                  // target size of an object, 64 MiB
	LeastBytes  int64                  // min size of an object that local retention waits for
	Uploads     int                    // max number of concurrent uploads
	// Objects is the max number of entries in Manifest.Objects, normally 1,000. Beyond it, the oldest Objects/2 entries
	// move to a page. This keeps a manifest write at about 50 KB, however large the log is.
	Objects int
	// DeleteDelay is remote.log.delete.delay.ms: how long a dropped object stays in the store. It must exceed the time
	// for which a replaced leader can keep running, so that no leader deletes an object that its successor still serves
	// to readers.
	DeleteDelay time.Duration
	MaxAge      time.Duration // segment.ms: the age at which a smaller range is uploaded
	// DeleteFrom is the earliest time at which a dropped object is deleted.
	DeleteFrom kafkaproto.Timestamp
	// Quarantine is log.quarantine.ms. If it is longer than DeleteDelay, it applies to the objects that a truncation drops.
	Quarantine time.Duration
	// AwaitStoreTime keeps all dropped objects until the first StoreTime. Otherwise the time of Step counts as the store's.
	AwaitStoreTime bool
}

const (
	// minWriteInterval is the min time between two writes of a manifest. GCS allows one write per second and object.
	minWriteInterval = time.Second
	// sweepAfter is how long a leader waits before it searches for orphaned objects of former leaders. By then those
	// leaders have learned that they were replaced.
	sweepAfter = 24 * time.Hour
	// maxDeleteBatch is the max number of names in a Delete.
	maxDeleteBatch = 1000
)
