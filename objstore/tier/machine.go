package tier

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

var (
	// ErrFenced reports that a leader with a higher epoch has written the manifest.
	ErrFenced = errors.New("fenced by a later leader")
	// ErrForeign reports that another cluster has written the manifest.
	ErrForeign = errors.New("belongs to another cluster")
)

// Machine is the tiered storage state machine of one log's leader. It decides which ranges are uploaded, which objects
// the manifest references, and which objects are deleted.
//
// An object is dropped when it is removed from the log's range in the manifest, and deleted, later, when it is removed
// from the store. An orphan is an object that was uploaded but that no manifest references.
//
// # Order of operations
//
// A leader can crash or be replaced between any two of these steps without losing a record:
//
//  1. Upload the object, under a name that was never used before. Two leaders therefore never overwrite each other's
//     objects. A crash after this step leaves an orphan, which a later leader removes (see sweep).
//  2. Add the object to the manifest with a conditional write. This is the commit point. It follows step 1, so a
//     manifest never references a missing object.
//  3. Emit Tiered. Only now may replicas delete their local copy. If they did so after step 1, the only copy could be
//     in an orphan that no reader finds.
//  4. When the log start offset has passed the object, or a truncation removes it, move it to Manifest.Dropped and
//     write the manifest.
//  5. Delete the object Config.DeleteDelay after that write. The entry in Dropped lets the next leader finish the job,
//     and the delay protects readers that still use an earlier manifest.
//
// # Fencing
//
// The store knows nothing about leaders, so fencing rests on two rules. Every manifest write is conditional on the
// version that the writer last read or wrote, and it carries the writer's leader epoch. A leader whose write is
// rejected reads the manifest again, and stops with ErrFenced if it finds a higher epoch.
//
// A new leader does not write until it has a change to store, so an election in an idle log costs only a read. Until the
// new leader's first write, the former one can still add objects. That is harmless, because it uploads only committed
// records. For example:
//
//  1. Leader A (epoch 1) is uploading offsets 0-9 when B (epoch 2) is elected. B finds no manifest, and uploads 0-19.
//  2. A creates the manifest, with its object 0-9.
//  3. B's write is rejected, because it expected no manifest. B reads the manifest again, finds the lower epoch 1, and
//     continues from it. B's object 0-19 does not start at offset 10, so B deletes it.
//  4. B uploads 10-19 and writes the manifest with epoch 2.
//  5. A's next write is rejected. A reads the manifest, finds epoch 2, and stops.
//
// manifestRead explains the other outcomes of a rejected write, including a lost response.
//
// # Leader changes
//
// A new leader first reads the manifest and compares it with its log (see compare). If the manifest continues the log,
// the additional records were committed, and the log adopts them. If the manifest contradicts the log, which happens
// after an unclean election, the log discards its uncommitted end, or else the manifest is truncated.
type Machine struct {
	cfg       Config
	clock     storeClock
	startedAt kafkaproto.Timestamp
	state     state
	hasLed    bool // the leader has been allowed to append
	actions   []Action
	wake      kafkaproto.Timestamp

	manifest    *Manifest              // working copy, which the next write stores
	dirty       bool                   // the working copy has unwritten changes
	version     string                 // version of the stored manifest, as last read or written
	epoch       kafkaproto.LeaderEpoch // leader epoch in the stored manifest
	view        *Manifest              // immutable snapshot for readers
	writing     *Manifest              // the write in flight, or nil
	lastWriteAt kafkaproto.Timestamp
	writingPage *PageRef // page being uploaded; manifest still lists its objects
	readingPage *PageRef // page being read

	local     Local             // the log's state when the manifest was read
	start     kafkaproto.Offset // last reported log start offset
	offered   Offer
	uploads   []upload // contiguous; in flight, or waiting for an earlier upload
	unwritten []upload // in the working copy, but not yet in a stored manifest
	nameCount uint64   // number of object names generated
	retain    *Retain  // pending retention check

	// These are positions in the sequence of all entries that were appended to manifest.Dropped. The first dropsDeleted
	// entries are deleted and removed, so manifest.Dropped[i] has position dropsDeleted+i. Positions below dropsWritten
	// are in a stored manifest, and only those may be deleted. Positions below dropsAttempted are in the latest write.
	dropsDeleted, dropsWritten, dropsAttempted int
	orphans                                    []Name // objects that no manifest references or will reference
	paging                                     droppedPaging
	deleting                                   bool
	swept, listing                             bool
}

type state int8

const (
	reading   state = iota // waiting for the manifest
	comparing              // waiting for a page that has to be truncated
	adopting               // waiting for the log to adopt tiered records
	leading
	stopped
)

// upload is an object that this leader is uploading or has uploaded. done is nil until the upload has succeeded.
type upload struct {
	PutObject
	done   *Object
	epochs []EpochStart
}

// New returns the machine of a new leader, and its first action, which reads the manifest.
func New(now kafkaproto.Timestamp, cfg Config) (*Machine, []Action) {
	m := &Machine{cfg: cfg, startedAt: now, lastWriteAt: after(now, -minWriteInterval), epoch: kafkaproto.NoLeaderEpoch}
	m.clock.known = !cfg.AwaitStoreTime
	return m, []Action{ReadManifest{}}
}

// Ready reports whether the leader may append records. Before that, the store may hold committed records that the log
// has to adopt first. A stopped machine does not block appends.
func (m *Machine) Ready() bool { return m.hasLed || m.state == stopped }

// View returns the stored manifest, without any range that contradicts the local log. It is nil until the manifest has
// been compared with the log. The result is immutable, so readers may keep it.
func (m *Machine) View() *Manifest { return m.view }

// Next returns the offset at which the next Offer must start.
func (m *Machine) Next() kafkaproto.Offset {
	next := m.start
	if n := len(m.uploads); n > 0 {
		next = max(next, m.uploads[n-1].Next)
	} else if m.manifest != nil {
		next = max(next, m.manifest.Next())
	}
	return next
}

// Wake returns the time at which the machine needs a Tick, or 0 if it needs none.
func (m *Machine) Wake() kafkaproto.Timestamp { return m.wake }

// Step applies an input and returns the resulting actions. The driver may execute the actions of one step concurrently.
// now must be monotonic.
func (m *Machine) Step(now kafkaproto.Timestamp, in Input) []Action {
	m.actions, m.wake = nil, 0
	if m.state == stopped {
		return nil
	}
	now = after(now, m.clock.offset)
	switch in := in.(type) {
	case StoreTime:
		now = m.setStoreTime(now, in)
	case ManifestRead:
		if m.state == reading {
			m.manifestRead(now, in)
		}
	case PageRead:
		m.pageRead(now, in)
	case TakenBack:
		if m.state == adopting {
			m.lead()
		}
	case Offer:
		m.offered = in
		m.offered.Since = after(in.Since, m.clock.offset)
	case ObjectPut:
		m.objectPut(in)
	case PagePut:
		m.pagePut(in.Name)
	case ManifestWritten:
		m.manifestWritten(now, in.Version)
	case ManifestRejected:
		if m.writing != nil {
			m.state = reading
			m.emit(ReadManifest{})
		}
	case StartMoved:
		m.start = max(m.start, in.Start)
	case Retain:
		m.retain = &in
		m.paging.enabled = in.PageDropped && m.clock.known
	case ManifestMissing:
		m.dirty = true
	case Deleted:
		m.deleted(in.Names)
	case Listed:
		m.listed(in)
	}
	if m.state == leading {
		m.advance(now)
	}
	return m.actions
}

func (m *Machine) emit(a Action) { m.actions = append(m.actions, a) }

func (m *Machine) stop(err error) {
	m.state, m.actions = stopped, append(m.actions, Stop{err})
}

func (m *Machine) wakeAt(t kafkaproto.Timestamp) {
	t = after(t, -m.clock.offset)
	if m.wake == 0 || t < m.wake {
		m.wake = t
	}
}

func after(t kafkaproto.Timestamp, d time.Duration) kafkaproto.Timestamp {
	return t + kafkaproto.Timestamp(d.Milliseconds())
}

func (m *Machine) newName(first kafkaproto.Offset) Name {
	m.nameCount++
	return Name{First: first, Epoch: m.cfg.Epoch, Random: m.cfg.Random + m.nameCount}
}

// manifestRead handles the first read of the manifest, and the read that follows a write that was rejected or whose
// response was lost. decode has already stopped the machine if the stored epoch is higher than its own. Three cases
// remain: this leader wrote the stored manifest, the manifest has not changed, or a former leader wrote it.
func (m *Machine) manifestRead(now kafkaproto.Timestamp, in ManifestRead) {
	stored, err := m.decode(in)
	if err != nil {
		m.stop(fmt.Errorf("manifest of %v: %w", m.cfg.Log, err))
		return
	}
	attempt, sameVersion := m.writing, in.Version == m.version
	m.writing, m.version, m.epoch, m.local, m.start = nil, in.Version, stored.Epoch, in.Local, max(m.start, in.Local.Start)
	switch {
	case attempt != nil && stored.Epoch == m.cfg.Epoch:
		// Only this leader writes this epoch, so one of its writes was applied, and the response was lost. Equal
		// counters mean that it was the latest write. Otherwise a delayed earlier write won, and the machine writes
		// again. The working copy includes all earlier writes, so it stays valid in both cases.
		if m.state = leading; stored.Counter == attempt.Counter {
			m.startDeleteDelay(now)
		} else {
			m.dirty = true
		}
		m.confirmWritten(stored)
	case attempt != nil && (sameVersion || in.Data == nil):
		// The write was not applied, although the store may still apply it later. That is harmless: the retry expects
		// the same version, so at most one of the two succeeds, and the working copy includes both. If the manifest was
		// deleted from the store, the retry restores it from the working copy.
		m.dirty, m.state = true, leading
	default:
		// This is the first read, or a former leader has written in the meantime. The stored manifest replaces the
		// working copy. The counter never decreases, so that no write of this leader repeats the bytes of an earlier
		// one.
		counter := uint64(0)
		if m.manifest != nil {
			counter = m.manifest.Counter
		}
		m.manifest, m.dirty, m.writingPage, m.readingPage = stored.clone(), false, nil, nil
		m.manifest.Counter = max(counter, stored.Counter)
		m.dropsDeleted, m.dropsWritten = 0, len(stored.Dropped)
		m.clock.inherited = len(stored.Dropped)
		m.limitQuarantine(now)
		m.compare(now)
	}
}

func (m *Machine) decode(in ManifestRead) (*Manifest, error) {
	if in.Data == nil {
		return &Manifest{Log: m.cfg.Log, Incarnation: m.cfg.Incarnation, Epoch: kafkaproto.NoLeaderEpoch, Start: in.Local.Start}, nil
	}
	stored, err := DecodeManifest(in.Data)
	switch {
	case err != nil:
		return nil, err
	case stored.Log != m.cfg.Log:
		return nil, fmt.Errorf("%w: it belongs to %v", ErrCorrupt, stored.Log)
	case stored.Incarnation != m.cfg.Incarnation:
		return nil, fmt.Errorf("the log %w: its incarnation is %v, this cluster's is %v", ErrForeign, stored.Incarnation, m.cfg.Incarnation)
	case stored.Epoch > m.cfg.Epoch:
		return nil, fmt.Errorf("%w: it has leader epoch %d, this leader has %d", ErrFenced, stored.Epoch, m.cfg.Epoch)
	}
	return stored, nil
}

// compare reconciles a manifest that a former leader wrote with the local log. agreed is the offset up to which they
// match. It is never below the local log start offset, whatever the leader epochs indicate: the store has the only copy
// of those records, so truncating them would lose them.
//
//   - If the manifest ends at or below agreed, it is a prefix of the log. This is the result of a clean election.
//   - If the whole log matches and the manifest is longer, this replica lacks committed records, after an unclean
//     election or a disk replacement. The log adopts them. That requires that the leader has not been allowed to append
//     yet, because otherwise it may be assigning the same offsets to new records.
//     The same applies if the log differs only in records that are uncommitted, or below the manifest's log start offset.
//   - Otherwise both histories may have committed records. The leader's log wins, as it does against a follower. The manifest is
//     truncated to agreed, and the objects stay for Config.Quarantine. If that offset is in a page, the last page is expanded first and
//     compare runs again.
//
// For example, let the manifest hold offsets 0-19 of epoch 1. A log with 0-14 of epoch 1 adopts 15-19. A log with 0-14
// of epoch 1 and 15-24 of epoch 2 truncates the manifest to 15, and uploads its own records from there.
func (m *Machine) compare(now kafkaproto.Timestamp) {
	agreed, next := max(m.manifest.Agrees(m.local), m.local.OnDisk), m.manifest.Next()
	switch {
	case next == 0:
		for _, e := range m.local.Epochs {
			if e.Epoch > m.epoch { // an earlier leader's log start offset does not apply to these records
				m.manifest.Start = min(m.manifest.Start, max(e.Start, m.local.OnDisk, m.local.Start))
			}
		}
	case next <= agreed:
	case !m.hasLed && m.manifest.supersedes(m.local, agreed):
		m.state = adopting
		m.emit(TakeBack{max(agreed, m.manifest.Start), next, m.manifest.clone()})
		return
	case !m.manifest.canTruncate(agreed):
		m.state = comparing
		m.readPage(&m.manifest.Pages[len(m.manifest.Pages)-1])
		return
	default:
		m.displace(now, agreed)
	}
	m.lead()
}

// displace truncates the manifest, and quarantines the records that it loses.
func (m *Machine) displace(now kafkaproto.Timestamp, from kafkaproto.Offset) {
	at, before := m.quarantinedAt(now), len(m.manifest.Dropped)
	m.manifest.truncate(from, at)
	m.manifest.Start = min(m.manifest.Start, from) // the other history's would delete the log's own records
	if at > now && len(m.manifest.Dropped) == before {
		// They are all in a shortened object. Deletion is in order, so an entry without an object keeps that one once it is dropped.
		name := m.newName(from)
		name.Page = true
		m.manifest.Dropped = append(m.manifest.Dropped, Dropped{Object{Name: name}, at})
	}
	m.dirty = true
}

// quarantinedAt returns Dropped.At for an object that is quarantined now.
func (m *Machine) quarantinedAt(now kafkaproto.Timestamp) kafkaproto.Timestamp {
	return after(now, max(m.cfg.Quarantine-m.cfg.DeleteDelay, 0))
}

// lead enters the leading state, initially or after the machine has switched to a former leader's manifest. It keeps
// those of its own uploads that continue that manifest without a gap or overlap. The others become orphans.
func (m *Machine) lead() {
	m.state, m.hasLed = leading, true
	if m.manifest.Start > m.start {
		m.emit(MoveStart{m.manifest.Start})
	}
	own := append(m.unwritten, m.uploads...)
	m.unwritten, m.uploads = nil, nil
	for _, u := range own {
		if u.Name.First == m.Next() {
			m.uploads = append(m.uploads, u)
		} else if u.done != nil {
			m.orphans = append(m.orphans, u.Name)
		}
	}
	m.publish(m.manifest.clone())
}

// publish makes a manifest visible to readers, and reports its end as the tiered end offset.
func (m *Machine) publish(view *Manifest) {
	if m.view = view; view.Next() > 0 {
		m.emit(Tiered{view.Next()})
	}
}

// confirmWritten records that a manifest of this leader is in the store.
func (m *Machine) confirmWritten(written *Manifest) {
	m.unwritten = slices.DeleteFunc(m.unwritten, func(u upload) bool { return u.Name.First < written.Next() })
	m.epoch = written.Epoch
	m.publish(written)
}

func (m *Machine) manifestWritten(now kafkaproto.Timestamp, version string) {
	if m.writing == nil {
		return
	}
	written := m.writing
	m.writing, m.version = nil, version
	m.startDeleteDelay(now)
	m.confirmWritten(written)
}

// startDeleteDelay starts Config.DeleteDelay for the objects that the confirmed write has dropped. The delay counts
// from now, however long ago they were dropped from the working copy, because until now another leader could have read
// a manifest that references them.
func (m *Machine) startDeleteDelay(now kafkaproto.Timestamp) {
	for i := max(m.dropsWritten-m.dropsDeleted, 0); i < m.dropsAttempted-m.dropsDeleted; i++ {
		m.manifest.Dropped[i].At = max(m.manifest.Dropped[i].At, now)
	}
	m.dropsWritten = m.dropsAttempted
}

func (m *Machine) readPage(ref *PageRef) {
	if m.readingPage == nil {
		page := *ref
		m.readingPage = &page
		m.emit(ReadPage{page.Name, page.Size})
	}
}

func (m *Machine) pageRead(now kafkaproto.Timestamp, in PageRead) {
	if m.readingPage == nil || in.Name != m.readingPage.Name {
		return
	}
	page, err := DecodePage(in.Data, m.readingPage)
	if err != nil {
		m.stop(fmt.Errorf("manifest of %v: %w", m.cfg.Log, err))
		return
	}
	m.manifest.expandPage(page, in.Name, now)
	m.readingPage, m.dirty = nil, true
	if m.state == comparing {
		m.compare(now)
	}
}

func (m *Machine) objectPut(in ObjectPut) {
	i := slices.IndexFunc(m.uploads, func(u upload) bool { return u.Name == in.Object.Name })
	if i < 0 {
		m.orphans = append(m.orphans, in.Object.Name) // lead has discarded this upload
		return
	}
	m.uploads[i].done, m.uploads[i].epochs = &in.Object, in.Epochs
}

func (m *Machine) pagePut(name Name) {
	if m.droppedPagePut(name) {
		return
	}
	if m.writingPage == nil || name != m.writingPage.Name {
		m.orphans = append(m.orphans, name)
		return
	}
	m.manifest.replaceWithPage(*m.writingPage)
	m.writingPage, m.dirty = nil, true
}

// advance starts all work that is possible now, and schedules a Tick for work that is due later. Uploads can finish in
// any order, but are added to the manifest in offset order. No object is dropped while a page is being uploaded,
// because the page will replace the first entries of Objects by position.
func (m *Machine) advance(now kafkaproto.Timestamp) {
	for len(m.uploads) > 0 && m.uploads[0].done != nil {
		u := m.uploads[0]
		m.manifest.add(*u.done, u.epochs)
		m.unwritten, m.uploads, m.dirty = append(m.unwritten, u), m.uploads[1:], true
	}
	if m.writingPage == nil {
		m.drop(now)
		m.startPage()
	}
	m.startDroppedPage()
	m.upload(now)
	m.sweep(now)
	m.write(now)
	m.delete(now)
}

// drop drops the objects below the log start offset, and runs a pending retention check. Retention only requests a new
// log start offset. The objects are dropped once StartMoved confirms it, so the log never starts below the manifest's
// first object.
func (m *Machine) drop(now kafkaproto.Timestamp) {
	if m.start > m.manifest.Start {
		m.manifest.Start = m.start
		m.dirty = m.dirty || m.version != "" || m.manifest.Next() > 0
	}
	before := len(m.manifest.Dropped)
	page := m.manifest.trim(now)
	m.dirty = m.dirty || len(m.manifest.Dropped) > before
	if page == nil && m.retain != nil && m.readingPage == nil {
		wall := cmp.Or(m.retain.WallTime, now)
		m.dirty = m.manifest.dateUntimed(wall) || m.dirty
		var to kafkaproto.Offset
		if to, page = m.manifest.expired(wall, m.retain.Retention, m.retain.untiered(m.manifest)); to > m.manifest.Start {
			m.emit(MoveStart{to})
		}
		if page == nil || to > m.manifest.Start {
			m.retain = nil // the next Retain continues from here
			return
		}
	}
	if page != nil {
		m.readPage(page)
	}
}

// startPage starts to upload a page if the manifest lists too many objects.
func (m *Machine) startPage() {
	if len(m.manifest.Objects) > m.cfg.Objects && m.readingPage == nil {
		page, ref := m.manifest.buildPage(m.newName(0), m.cfg.Objects/2)
		data := page.Encode()
		ref.Size = uint32(len(data))
		m.writingPage = &ref
		m.emit(PutPage{ref.Name, data})
	}
}

// upload starts to upload the offered range if it is due: it has Config.ObjectBytes, or local retention is waiting for
// it and it has Config.LeastBytes, or it is older than Config.MaxAge. An offer that does not start at Next is stale.
func (m *Machine) upload(now kafkaproto.Timestamp) {
	o := m.offered
	if o.First != m.Next() || o.Next <= o.First || len(m.uploads) >= m.cfg.Uploads {
		return
	}
	due := after(o.Since, m.cfg.MaxAge)
	if o.Bytes < m.cfg.ObjectBytes && !(o.Wanted && o.Bytes >= m.cfg.LeastBytes) && now < due {
		m.wakeAt(due)
		return
	}
	put := PutObject{m.newName(o.First), o.Next}
	m.uploads = append(m.uploads, upload{PutObject: put})
	m.emit(put)
}

// write starts a conditional write of the working copy if it has changed. At most one write is in flight, and writes
// are at least minWriteInterval apart.
func (m *Machine) write(now kafkaproto.Timestamp) {
	if !m.dirty || m.writing != nil {
		return
	}
	if due := after(m.lastWriteAt, minWriteInterval); now < due {
		m.wakeAt(due)
		return
	}
	for i := max(m.dropsWritten-m.dropsDeleted, 0); i < len(m.manifest.Dropped); i++ {
		m.manifest.Dropped[i].At = max(m.manifest.Dropped[i].At, now)
	}
	if !planted.Is(planted.NoCounter) {
		m.manifest.Counter++
	}
	m.manifest.Epoch = m.cfg.Epoch
	m.writing, m.dropsAttempted, m.dirty, m.lastWriteAt = m.manifest.clone(), m.dropsDeleted+len(m.manifest.Dropped), false, now
	m.emit(WriteManifest{m.writing.Encode(), m.version})
}

// delete deletes orphans, and dropped objects whose delete delay has expired. It considers only entries that a stored
// manifest lists as dropped, because the stored manifest still references the others. Orphans need no delay, as no
// reader has ever seen them.
func (m *Machine) delete(now kafkaproto.Timestamp) {
	if m.deleting {
		return
	}
	n := min(len(m.orphans), maxDeleteBatch)
	names := slices.Clone(m.orphans[:n])
	for i := 0; m.clock.known && i < m.dropsWritten-m.dropsDeleted && len(names) < maxDeleteBatch; i++ {
		d := m.manifest.Dropped[i]
		if due := max(after(after(d.At, m.cfg.DeleteDelay), m.extraDelay(now, d)), m.cfg.DeleteFrom); now < due {
			m.wakeAt(due)
			break
		}
		if d.ListsDropped() {
			if len(names) == 0 {
				m.deleting = true
				m.emit(DeleteDroppedPage{d})
			}
			break
		}
		names = append(names, d.Name)
	}
	if len(names) > 0 {
		m.deleting = true
		m.emit(Delete{names})
	}
}

// deleted removes deleted objects from the machine's lists. That alone does not trigger a manifest write; the next
// write includes the change.
func (m *Machine) deleted(names []Name) {
	m.deleting = false
	isDeleted := make(map[Name]bool, len(names))
	for _, n := range names {
		isDeleted[n] = true
	}
	m.orphans = slices.DeleteFunc(m.orphans, func(n Name) bool { return isDeleted[n] })
	n := 0
	for m.manifest != nil && n < len(m.manifest.Dropped) && isDeleted[m.manifest.Dropped[n].Name] {
		n++
	}
	if n > 0 {
		m.manifest.Dropped = slices.Clone(m.manifest.Dropped[n:])
		m.dropsDeleted += n
	}
}

// sweep searches once for objects that former leaders uploaded but never added to the manifest. If the stored manifest
// has a lower epoch, sweep first forces a write. That fences the former leaders, so an object that is unreferenced in
// the listing cannot become referenced later.
func (m *Machine) sweep(now kafkaproto.Timestamp) {
	due := after(m.startedAt, sweepAfter)
	switch {
	case m.swept || m.listing:
	case now < due:
		m.wakeAt(due)
	case m.epoch != m.cfg.Epoch:
		m.dirty = m.dirty || m.writing == nil
	default:
		m.listing = true
		m.emit(List{})
	}
}

// listed marks the unreferenced objects of former leaders as orphans. It skips objects of this leader's epoch, which
// may be about to enter the manifest. It checks the view as well as the working copy, because the machine kept running
// during the listing, and in.Pages are the pages of the view.
func (m *Machine) listed(in Listed) {
	if !m.listing {
		return
	}
	m.listing, m.swept = false, true
	referenced := map[Name]bool{}
	markReferenced := func(objects []Object) {
		for i := range objects {
			referenced[objects[i].Name] = true
		}
	}
	for _, man := range []*Manifest{m.manifest, in.View} {
		markReferenced(man.Old)
		markReferenced(man.Objects)
		for i := range man.Pages {
			referenced[man.Pages[i].Name] = true
		}
		for i := range man.Dropped {
			referenced[man.Dropped[i].Name] = true
		}
	}
	for _, p := range in.Pages {
		markReferenced(p.Objects)
	}
	for _, n := range in.Names {
		if n.Epoch < m.cfg.Epoch && !referenced[n] {
			m.orphans = append(m.orphans, n)
		}
	}
}
