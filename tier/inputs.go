package tier

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Input is what a Machine is told. An answer to an Action comes once, and only when the action has succeeded: whoever drives the machine tries again
// until then, or drops the machine because it no longer leads.
type Input interface{ input() }

type (
	// ManifestRead answers ReadManifest.
	ManifestRead struct {
		Data    []byte // nil: there is none
		Version string // of the object, as objstore has it
		Local   Local  // as it is after the manifest was read
	}
	// PageRead answers ReadPage.
	PageRead struct {
		Name Name
		Data []byte // nil: there is none
	}
	// TakenBack answers TakeBack.
	TakenBack struct{}
	// Offer is the range that may be uploaded next: whole batches from Machine.Next on, sealed and below the last stable offset, of
	// Config.ObjectBytes if there are as many.
	Offer struct {
		First, Next kafkaproto.Offset
		Bytes       int64
		Since       kafkaproto.Timestamp // when its first record was written
		Wanted      bool                 // local retention would drop some of it if it were uploaded
	}
	// ObjectPut answers PutObject. A put that met an object of that name was one whose answer got lost.
	ObjectPut struct {
		Object Object       // as Builder.Finish returned it, with the Name of PutObject
		Epochs []EpochStart // of the log, up to the object's end at least
	}
	// PagePut answers PutPage.
	PagePut struct{ Name Name }
	// ManifestWritten answers WriteManifest.
	ManifestWritten struct{ Version string }
	// ManifestRefused answers WriteManifest too: the manifest has another version, or it is not known whether the write was carried out.
	ManifestRefused struct{}
	// StartMoved says that the log start offset is there now, by retention or by DeleteRecords.
	StartMoved struct{ Start kafkaproto.Offset }
	// Retain asks what the topic's retention drops. Untiered is the size of what only the disks have.
	Retain struct {
		Retention Retention
		Untiered  int64
	}
	// Deleted answers Delete.
	Deleted struct{ Names []Name }
	// Listed answers List with the names below the log's prefix that are at least a day old by the store's clock, then a manifest that Machine.View
	// returned after they were listed, and all its pages.
	Listed struct {
		Names []Name
		View  *Manifest
		Pages []*Page
	}
	// Tick has no news but the time. It is due at Machine.Wake.
	Tick struct{}
)

func (ManifestRead) input()    {}
func (PageRead) input()        {}
func (TakenBack) input()       {}
func (Offer) input()           {}
func (ObjectPut) input()       {}
func (PagePut) input()         {}
func (ManifestWritten) input() {}
func (ManifestRefused) input() {}
func (StartMoved) input()      {}
func (Retain) input()          {}
func (Deleted) input()         {}
func (Listed) input()          {}
func (Tick) input()            {}

// Action is what a Machine wants done.
type Action interface{ action() }

type (
	// ReadManifest is answered by ManifestRead.
	ReadManifest struct{}
	// ReadPage is answered by PageRead.
	ReadPage struct {
		Name Name
		Size uint32
	}
	// TakeBack wants the records from First up to but not including Next copied from the store into the log, before the leader appends its first
	// record. They were committed, and this replica did not have them. If First lies behind the log's end, the log begins anew there. It is answered by
	// TakenBack.
	TakeBack struct {
		First, Next kafkaproto.Offset
		From        *Manifest // has the objects with them
	}
	// PutObject wants that range uploaded, if no object has its name. It is answered by ObjectPut.
	PutObject struct {
		Name Name
		Next kafkaproto.Offset
	}
	// PutPage is answered by PagePut.
	PutPage struct {
		Name Name
		Data []byte
	}
	// WriteManifest wants the manifest put if it has the version Replaces (empty: if there is none). It is answered by ManifestWritten or ManifestRefused.
	WriteManifest struct {
		Data     []byte
		Replaces string
	}
	// Tiered says that the store has the log up to End. That is noted in the write-ahead log and told to the followers; then each replica may drop
	// what is below it.
	Tiered struct{ End kafkaproto.Offset }
	// MoveStart wants the log start offset moved, as retention asks for it, or a former leader has done. Behind the log's end, the log begins anew there.
	// It is answered by StartMoved.
	MoveStart struct{ To kafkaproto.Offset }
	// Delete wants objects deleted that no manifest will name again. It is answered by Deleted.
	Delete struct{ Names []Name }
	// List wants the log's prefix listed. It is answered by Listed.
	List struct{}
	// Stop ends the machine: no input changes anything any more. Err is ErrFenced, ErrForeign, ErrNewer or ErrDamaged; the text says more.
	Stop struct{ Err error }
)

func (ReadManifest) action()  {}
func (ReadPage) action()      {}
func (TakeBack) action()      {}
func (PutObject) action()     {}
func (PutPage) action()       {}
func (WriteManifest) action() {}
func (Tiered) action()        {}
func (MoveStart) action()     {}
func (Delete) action()        {}
func (List) action()          {}
func (Stop) action()          {}

// Config is what a Machine goes by.
type Config struct {
	Log         kafkaproto.TopicPartition
	Incarnation Incarnation
	Epoch       kafkaproto.LeaderEpoch // of the leader that drives it
	Random      uint64                 // makes the names of its objects; another one for each machine
	ObjectBytes int64                  // 64 MiB: what an object should have
	LeastBytes  int64                  // 1 MiB: what it has at least where local retention wants it gone
	Uploads     int                    // how many objects may be on their way at once
	// Objects is how many a manifest lists itself, 1,000. If there are more, the oldest half of that goes to a page. So a write costs some 50 KB at
	// most, however large the log is.
	Objects int
	// DeleteDelay is remote.log.delete.delay.ms: how long a dropped object stays. It is longer than a leader goes on without having heard that there is
	// another one, so none deletes what the next one still shows to readers.
	DeleteDelay time.Duration
	MaxAge      time.Duration // segment.ms: when a smaller range is uploaded too
	// DeleteFrom is the earliest time at which a dropped object is deleted.
	DeleteFrom kafkaproto.Timestamp
}

const (
	// minWriteInterval is the least time between two writes of a manifest. GCS allows one a second for each object.
	minWriteInterval = time.Second
	// sweepAfter is how long a leader leads before it looks for what former ones have left. By then they have found out that they don't.
	sweepAfter = 24 * time.Hour
	// maxDeleteBatch bounds a Delete.
	maxDeleteBatch = 1000
)
