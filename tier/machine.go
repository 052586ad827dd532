package tier

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

var (
	// ErrFenced: a later leader has written the manifest.
	ErrFenced = errors.New("fenced by a later leader")
	// ErrForeign: another cluster has written it.
	ErrForeign = errors.New("belongs to another cluster")
)

// Machine decides for the leader of one log what is uploaded, named, dropped and deleted. The order makes it safe to stop at any point:
//
//  1. an object is put, under a name that was never used;
//  2. the manifest that names it is put, if the manifest is still the version that was read;
//  3. Tiered says so, and only then may a disk drop the range;
//  4. what is dropped is no longer named by a manifest that was written, before it is deleted.
//
// A new leader reads the manifest first. What the tier has beyond its own log in the same history was committed: it is taken back. What contradicts the
// log, after an unclean election, is cut. The leader's epoch goes into the manifest with its first write, and a former leader that meets it stops.
//
// When a write is refused, or its answer lost, the manifest is read again. If it has this leader's epoch, one of its own writes was carried out, and
// as each contains the ones before, it goes on. If it has an older one, a former leader has written meanwhile: its objects are as good, so the
// machine begins anew with them, and adds the objects of its own that still fit.
type Machine struct {
	cfg   Config
	began kafkaproto.Timestamp
	state state
	led   bool // may append, and has perhaps appended
	out   []Action
	wake  kafkaproto.Timestamp

	m       *Manifest              // what the next write has
	dirty   bool                   // m says more than the store's
	version string                 // of the manifest in the store, as last read or written
	epoch   kafkaproto.LeaderEpoch // of that one
	view    *Manifest              // for readers; it never changes
	attempt *Manifest              // is being written
	wroteAt kafkaproto.Timestamp
	folding *PageRef // is being written, while its objects are still in m
	opening *PageRef // is being read

	local   Local             // the log, when the manifest was read
	start   kafkaproto.Offset // the log start offset, as last told
	offered Offer
	uploads []upload // on their way or waiting to be named, side by side
	fresh   []upload // in m, but in no manifest that was written
	names   uint64   // how many were made
	retain  *Retain  // not answered yet

	// The entries of m.Dropped are counted as they come: those from gone on are there, and those below durable are in a manifest that was written.
	gone, durable, attempted int
	orphans                  []Name // own objects that no manifest names or will name
	deleting                 bool
	swept, listing           bool
}

type state int8

const (
	reading    state = iota // the manifest
	comparing               // waits for a page to be cut
	takingBack              // the log gets what it lacks
	leading
	stopped
)

type upload struct {
	PutObject
	done   *Object
	epochs []EpochStart
}

// New returns the machine of a leader. Its first action is to read the manifest.
func New(now kafkaproto.Timestamp, cfg Config) (*Machine, []Action) {
	return &Machine{cfg: cfg, began: now, wroteAt: after(now, -minWriteInterval), epoch: kafkaproto.NoLeaderEpoch}, []Action{ReadManifest{}}
}

// Ready tells whether the leader may append records.
func (m *Machine) Ready() bool { return m.led || m.state == stopped }

// View returns the manifest as it is in the store, without what this log contradicts. It is nil before Ready, and never changes, so readers may keep it.
func (m *Machine) View() *Manifest { return m.view }

// Next is where the next Offer begins.
func (m *Machine) Next() kafkaproto.Offset {
	next := m.start
	if n := len(m.uploads); n > 0 {
		next = max(next, m.uploads[n-1].Next)
	} else if m.m != nil {
		next = max(next, m.m.Next())
	}
	return next
}

// Wake is when a Tick is due, 0: never.
func (m *Machine) Wake() kafkaproto.Timestamp { return m.wake }

// Step takes an input and returns what is to be done. Actions of one step may be carried out at the same time.
func (m *Machine) Step(now kafkaproto.Timestamp, in Input) []Action {
	m.out, m.wake = nil, 0
	if m.state == stopped {
		return nil
	}
	switch in := in.(type) {
	case ManifestRead:
		if m.state == reading {
			m.manifestRead(now, in)
		}
	case PageRead:
		m.pageRead(now, in)
	case TakenBack:
		if m.state == takingBack {
			m.lead()
		}
	case Offer:
		m.offered = in
	case ObjectPut:
		m.objectPut(in)
	case PagePut:
		m.pagePut(in.Name)
	case ManifestWritten:
		m.manifestWritten(now, in.Version)
	case ManifestRefused:
		if m.attempt != nil {
			m.state = reading
			m.do(ReadManifest{})
		}
	case StartMoved:
		m.start = max(m.start, in.Start)
	case Retain:
		m.retain = &in
	case Deleted:
		m.deleted(in.Names)
	case Listed:
		m.listed(in)
	}
	if m.state == leading {
		m.advance(now)
	}
	return m.out
}

func (m *Machine) do(a Action) { m.out = append(m.out, a) }

func (m *Machine) stop(err error) {
	m.state, m.out = stopped, append(m.out, Stop{err})
}

func (m *Machine) wakeAt(t kafkaproto.Timestamp) {
	if m.wake == 0 || t < m.wake {
		m.wake = t
	}
}

func after(t kafkaproto.Timestamp, d time.Duration) kafkaproto.Timestamp {
	return t + kafkaproto.Timestamp(d.Milliseconds())
}

func (m *Machine) name(first kafkaproto.Offset) Name {
	m.names++
	return Name{First: first, Epoch: m.cfg.Epoch, Random: m.cfg.Random + m.names}
}

func (m *Machine) manifestRead(now kafkaproto.Timestamp, in ManifestRead) {
	found, err := m.decode(in)
	if err != nil {
		m.stop(fmt.Errorf("manifest of %v: %w", m.cfg.Log, err))
		return
	}
	attempt, same := m.attempt, in.Version == m.version
	m.attempt, m.version, m.epoch, m.local, m.start = nil, in.Version, found.Epoch, in.Local, max(m.start, in.Local.Start)
	switch {
	case attempt != nil && found.Epoch == m.cfg.Epoch:
		// This or an earlier write was carried out. m has all that it says, and more.
		if m.state = leading; found.Counter == attempt.Counter {
			m.dropsAreWritten(now)
		} else {
			m.dirty = true
		}
		m.named(found)
	case attempt != nil && (same || in.Data == nil):
		// The write was not carried out, but it may be still. m has all that it says, so that would do no harm. Where somebody has deleted the
		// manifest, m has what it said.
		m.dirty, m.state = true, leading
	default:
		counter := uint64(0)
		if m.m != nil {
			counter = m.m.Counter
		}
		m.m, m.dirty, m.folding, m.opening = found.clone(), false, nil, nil
		m.m.Counter = max(counter, found.Counter)
		m.gone, m.durable = 0, len(found.Dropped)
		m.compare(now)
	}
}

func (m *Machine) decode(in ManifestRead) (*Manifest, error) {
	if in.Data == nil {
		return &Manifest{Log: m.cfg.Log, Incarnation: m.cfg.Incarnation, Epoch: kafkaproto.NoLeaderEpoch, Start: in.Local.Start}, nil
	}
	found, err := DecodeManifest(in.Data)
	switch {
	case err != nil:
		return nil, err
	case found.Log != m.cfg.Log:
		return nil, fmt.Errorf("%w: it belongs to %v", ErrDamaged, found.Log)
	case found.Incarnation != m.cfg.Incarnation:
		return nil, fmt.Errorf("the log %w: its incarnation is %v, this cluster's is %v", ErrForeign, found.Incarnation, m.cfg.Incarnation)
	case found.Epoch > m.cfg.Epoch:
		return nil, fmt.Errorf("%w: it has leader epoch %d, this leader has %d", ErrFenced, found.Epoch, m.cfg.Epoch)
	}
	return found, nil
}

// compare holds a former leader's manifest against the log. What has left the disk is never cut, whatever the leader epochs say: nobody could upload it again.
func (m *Machine) compare(now kafkaproto.Timestamp) {
	agreed, next := max(m.m.Agrees(m.local), m.local.OnDisk), m.m.Next()
	switch {
	case next <= agreed:
	case agreed == m.local.End && !m.led:
		m.state = takingBack
		m.do(TakeBack{max(agreed, m.m.Start), next, m.m.clone()})
		return
	case !m.m.canCut(agreed):
		m.state = comparing
		m.open(&m.m.Pages[len(m.m.Pages)-1])
		return
	default:
		m.m.cut(agreed, now)
		m.dirty = true
	}
	m.lead()
}

// lead begins to upload, or goes on after a former leader's manifest was met: own objects that still fit behind its last one are named next.
func (m *Machine) lead() {
	m.state, m.led = leading, true
	if m.m.Start > m.start {
		m.do(MoveStart{m.m.Start})
	}
	mine := append(m.fresh, m.uploads...)
	m.fresh, m.uploads = nil, nil
	for _, u := range mine {
		if u.Name.First == m.Next() {
			m.uploads = append(m.uploads, u)
		} else if u.done != nil {
			m.orphans = append(m.orphans, u.Name)
		}
	}
	m.show(m.m.clone())
}

// show gives readers another manifest, and tells how far the store has the log.
func (m *Machine) show(view *Manifest) {
	if m.view = view; view.Next() > 0 {
		m.do(Tiered{view.Next()})
	}
}

// named notes that a manifest of this leader is in the store.
func (m *Machine) named(written *Manifest) {
	m.fresh = slices.DeleteFunc(m.fresh, func(u upload) bool { return u.Name.First < written.Next() })
	m.epoch = written.Epoch
	m.show(written)
}

func (m *Machine) manifestWritten(now kafkaproto.Timestamp, version string) {
	if m.attempt == nil {
		return
	}
	written := m.attempt
	m.attempt, m.version = nil, version
	m.dropsAreWritten(now)
	m.named(written)
}

// dropsAreWritten begins the time after which the objects are deleted that the manifest names no more. Until now another leader may have read the one
// before, however long ago they were dropped here.
func (m *Machine) dropsAreWritten(now kafkaproto.Timestamp) {
	for i := max(m.durable-m.gone, 0); i < m.attempted-m.gone; i++ {
		m.m.Dropped[i].At = now
	}
	m.durable = m.attempted
}

func (m *Machine) open(ref *PageRef) {
	if m.opening == nil {
		page := *ref
		m.opening = &page
		m.do(ReadPage{page.Name, page.Size})
	}
}

func (m *Machine) pageRead(now kafkaproto.Timestamp, in PageRead) {
	if m.opening == nil || in.Name != m.opening.Name {
		return
	}
	page, err := DecodePage(in.Data, m.opening)
	if err != nil {
		m.stop(fmt.Errorf("manifest of %v: %w", m.cfg.Log, err))
		return
	}
	m.m.unfold(page, in.Name, now)
	m.opening, m.dirty = nil, true
	if m.state == comparing {
		m.compare(now)
	}
}

func (m *Machine) objectPut(in ObjectPut) {
	i := slices.IndexFunc(m.uploads, func(u upload) bool { return u.Name == in.Object.Name })
	if i < 0 {
		m.orphans = append(m.orphans, in.Object.Name) // a former leader's object has its range
		return
	}
	m.uploads[i].done, m.uploads[i].epochs = &in.Object, in.Epochs
}

func (m *Machine) pagePut(name Name) {
	if m.folding == nil || name != m.folding.Name {
		m.orphans = append(m.orphans, name)
		return
	}
	m.m.folded(*m.folding)
	m.folding, m.dirty = nil, true
}

// advance does what can be done now, and notes when there is more to do.
func (m *Machine) advance(now kafkaproto.Timestamp) {
	for len(m.uploads) > 0 && m.uploads[0].done != nil {
		u := m.uploads[0]
		m.m.add(*u.done, u.epochs)
		m.fresh, m.uploads, m.dirty = append(m.fresh, u), m.uploads[1:], true
	}
	if m.folding == nil {
		m.drop(now)
		m.fold()
	}
	m.upload(now)
	m.sweep(now)
	m.write(now)
	m.delete(now)
}

// drop removes from m what lies below the log start offset, after retention was asked where that should be.
func (m *Machine) drop(now kafkaproto.Timestamp) {
	if m.start > m.m.Start {
		m.m.Start = m.start
		m.dirty = m.dirty || m.version != "" || m.m.Next() > 0
	}
	before := len(m.m.Dropped)
	page := m.m.trim(now)
	m.dirty = m.dirty || len(m.m.Dropped) > before
	if page == nil && m.retain != nil && m.opening == nil {
		var to kafkaproto.Offset
		if to, page = m.m.expired(now, m.retain.Retention, m.retain.Untiered); to > m.m.Start {
			m.do(MoveStart{to})
		}
		if page == nil || to > m.m.Start {
			m.retain = nil // the next Retain finds the rest
			return
		}
	}
	if page != nil {
		m.open(page)
	}
}

// fold begins a page if there are too many objects.
func (m *Machine) fold() {
	if len(m.m.Objects) > m.cfg.Objects && m.opening == nil {
		page, ref := m.m.fold(m.name(0), m.cfg.Objects/2)
		data := page.Encode()
		ref.Size = uint32(len(data))
		m.folding = &ref
		m.do(PutPage{ref.Name, data})
	}
}

// upload begins an upload if the offered range is due.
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
	put := PutObject{m.name(o.First), o.Next}
	m.uploads = append(m.uploads, upload{PutObject: put})
	m.do(put)
}

func (m *Machine) write(now kafkaproto.Timestamp) {
	if !m.dirty || m.attempt != nil {
		return
	}
	if due := after(m.wroteAt, minWriteInterval); now < due {
		m.wakeAt(due)
		return
	}
	for i := max(m.durable-m.gone, 0); i < len(m.m.Dropped); i++ {
		m.m.Dropped[i].At = now
	}
	if !planted.Is(planted.NoCounter) {
		m.m.Counter++
	}
	m.m.Epoch = m.cfg.Epoch
	m.attempt, m.attempted, m.dirty, m.wroteAt = m.m.clone(), m.gone+len(m.m.Dropped), false, now
	m.do(WriteManifest{m.attempt.Encode(), m.version})
}

// delete deletes what no manifest names, and what was dropped long enough ago.
func (m *Machine) delete(now kafkaproto.Timestamp) {
	if m.deleting {
		return
	}
	n := min(len(m.orphans), maxDeleteBatch)
	names := slices.Clone(m.orphans[:n])
	for i := 0; i < m.durable-m.gone && len(names) < maxDeleteBatch; i++ {
		if due := max(after(m.m.Dropped[i].At, m.cfg.DeleteDelay), m.cfg.DeleteFrom); now < due {
			m.wakeAt(due)
			break
		}
		names = append(names, m.m.Dropped[i].Name)
	}
	if len(names) > 0 {
		m.deleting = true
		m.do(Delete{names})
	}
}

// deleted forgets them. The manifest does with its next write, whatever that is for.
func (m *Machine) deleted(names []Name) {
	m.deleting = false
	gone := make(map[Name]bool, len(names))
	for _, n := range names {
		gone[n] = true
	}
	m.orphans = slices.DeleteFunc(m.orphans, func(n Name) bool { return gone[n] })
	n := 0
	for m.m != nil && n < len(m.m.Dropped) && gone[m.m.Dropped[n].Name] {
		n++
	}
	if n > 0 {
		m.m.Dropped = slices.Clone(m.m.Dropped[n:])
		m.gone += n
	}
}

// sweep looks once for objects that former leaders put and did not name. It writes a manifest first if this leader has written none: after that
// no former one can name anything.
func (m *Machine) sweep(now kafkaproto.Timestamp) {
	due := after(m.began, sweepAfter)
	switch {
	case m.swept || m.listing:
	case now < due:
		m.wakeAt(due)
	case m.epoch != m.cfg.Epoch:
		m.dirty = m.dirty || m.attempt == nil
	default:
		m.listing = true
		m.do(List{})
	}
}

func (m *Machine) listed(in Listed) {
	if !m.listing {
		return
	}
	m.listing, m.swept = false, true
	named := map[Name]bool{}
	note := func(objects []Object) {
		for i := range objects {
			named[objects[i].Name] = true
		}
	}
	for _, man := range []*Manifest{m.m, in.View} {
		note(man.Old)
		note(man.Objects)
		for i := range man.Pages {
			named[man.Pages[i].Name] = true
		}
		for i := range man.Dropped {
			named[man.Dropped[i].Name] = true
		}
	}
	for _, p := range in.Pages {
		note(p.Objects)
	}
	for _, n := range in.Names {
		if n.Epoch < m.cfg.Epoch && !named[n] {
			m.orphans = append(m.orphans, n)
		}
	}
}
