package tier

// With backups, an object stays in Manifest.Dropped for days. A busy log would rewrite megabytes of such entries with each upload, so runs
// of them move to pages. Such a page is encoded as a manifest that has only dropped objects, and one entry takes the place of the run.

import (
	"fmt"
	"slices"
	"time"
)

// maxDroppedPageSpan limits how much later an object is deleted because it shares a page with younger ones.
const maxDroppedPageSpan = time.Hour

// ListsDropped reports whether the entry is that of a page of dropped objects. Its Footer is then their number.
func (d Dropped) ListsDropped() bool { return d.Page && d.Footer > 0 }

// CountDropped returns the number of entries in Dropped and in its pages.
func (m *Manifest) CountDropped() int {
	n := len(m.Dropped)
	for _, d := range m.Dropped {
		if d.ListsDropped() {
			n += int(d.Footer)
		}
	}
	return n
}

// DecodeDroppedPage decodes a page of dropped objects, and checks that it matches its entry.
func DecodeDroppedPage(b []byte, entry Dropped) ([]Dropped, error) {
	page, err := DecodeManifest(b)
	if err != nil {
		return nil, err
	}
	if len(page.Dropped) != int(entry.Footer) || page.Counter != entry.Random {
		return nil, fmt.Errorf("%w: the page is not the one that the manifest names", ErrCorrupt)
	}
	return page.Dropped, nil
}

// droppedPaging is the page of dropped objects that a Machine is uploading.
type droppedPaging struct {
	enabled bool
	entry   Dropped
	run     []Dropped // nil unless a page is being uploaded
}

// storedDrops returns the dropped objects that a stored manifest has listed, and whose delete delay has therefore begun.
func (m *Machine) storedDrops() []Dropped {
	return m.manifest.Dropped[:max(m.dropsWritten-m.dropsDeleted, 0)]
}

// startDroppedPage starts to upload a page if the manifest lists too many dropped objects. The pages precede all other entries.
func (m *Machine) startDroppedPage() {
	drops := m.storedDrops()
	if !m.paging.enabled || m.paging.run != nil || len(drops) <= m.cfg.Objects {
		return
	}
	for len(drops) > 0 && drops[0].ListsDropped() {
		drops = drops[1:]
	}
	if len(drops) <= m.cfg.Objects {
		return
	}
	entry := Dropped{Object: Object{Name: m.newName(drops[0].First)}}
	entry.Page = true
	for _, d := range drops[:m.cfg.Objects] {
		if d.At > after(drops[0].At, maxDroppedPageSpan) {
			break
		}
		entry.Footer++
		entry.At = max(entry.At, d.At)
	}
	m.paging.run = slices.Clone(drops[:entry.Footer])
	data := (&Manifest{Log: m.cfg.Log, Incarnation: m.cfg.Incarnation, Epoch: m.cfg.Epoch, Counter: entry.Random, Dropped: m.paging.run}).Encode()
	entry.Size = uint32(len(data))
	m.paging.entry = entry
	m.emit(PutPage{entry.Name, data})
}

// droppedPagePut replaces a run of entries with their uploaded page. It returns false if that is another page, or if the run has changed
// meanwhile, which makes the page an orphan.
func (m *Machine) droppedPagePut(name Name) bool {
	run := m.paging.run
	if run == nil || name != m.paging.entry.Name {
		return false
	}
	m.paging.run = nil
	drops := m.storedDrops()
	i := slices.Index(drops, run[0])
	if i < 0 || !slices.Equal(drops[i:min(i+len(run), len(drops))], run) {
		return false
	}
	m.manifest.Dropped = slices.Replace(m.manifest.Dropped, i, i+len(run), m.paging.entry)
	m.dropsWritten -= len(run) - 1
	m.dropsAttempted -= len(run) - 1
	m.dirty = true
	return true
}
