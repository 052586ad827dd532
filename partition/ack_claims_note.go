package partition

// A leader that cannot get its claim stored must not stop serving acks=1, because there may be no controller for hours.
// It notes the claim in its log directories instead. No election waits for such a claim. But it survives a restart, so the replica
// still reports the records that it has to truncate.

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	// noteClaims, in meta.properties, lists the partitions with such claims. The list must be exact: a replica that takes itself for a
	// former leader reports its routine truncation as a loss.
	noteClaims = "streambus.claims"
	// allClaims is what release 0.9.0 writes in place of more than 1,000 partitions.
	allClaims = "*"
)

// claimNote keeps that note equal to the partitions whose ackclaim.State is Noted.
type claimNote struct {
	m       *Manager
	atStart map[string]bool // the words of the note; never modified

	mu    sync.Mutex // held while the note is written
	exist bool       // a directory may have a note
}

func (n *claimNote) open(m *Manager) {
	n.m = m
	n.atStart = map[string]bool{}
	for _, d := range m.dirs {
		if d.Directory == nil {
			continue
		}
		for word := range strings.FieldsFuncSeq(d.Directory.Note(noteClaims), func(r rune) bool { return r == ',' }) {
			n.atStart[word] = true
			n.exist = true
		}
	}
}

func claimWord(id kafkaproto.TopicPartition) string {
	return id.Topic.String() + "-" + strconv.Itoa(int(id.Partition))
}

// hadAtStart reports whether the previous process has left a claim of the partition.
func (n *claimNote) hadAtStart(id kafkaproto.TopicPartition) bool {
	return len(n.atStart) > 0 && (n.atStart[allClaims] || n.atStart[claimWord(id)])
}

// update notes the claims of these leaders if they are still opening them, and lets them go ahead. It removes the claims that the controller
// has learned of. It returns the leaders whose claims it could not write, and whether a note remains.
func (n *claimNote) update(opening []*Partition) (failed []*Partition, remain bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	opening = slices.DeleteFunc(opening, func(p *Partition) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return !p.claim.BeginNote()
	})
	if len(opening) == 0 && !n.exist {
		return nil, false
	}
	var words []string
	for _, p := range n.m.Partitions() {
		p.mu.Lock()
		if p.claim.Noted() {
			words = append(words, claimWord(p.id))
		}
		p.mu.Unlock()
	}
	text := strings.Join(words, ",")
	var err error
	unwritten := map[*Dir]bool{}
	for _, d := range n.m.dirs {
		if d.Failed() == nil && d.Directory != nil && d.Directory.Note(noteClaims) != text {
			writeErr := d.Directory.SetNote(noteClaims, text)
			unwritten[d] = writeErr != nil
			err = errors.Join(err, writeErr)
		}
	}
	n.m.reportRetry("note_claims", err)
	n.exist = text != "" || err != nil
	for _, p := range opening {
		if unwritten[p.Dir()] { // a start reads the notes of all directories, so one that is full delays only its own partitions
			failed = append(failed, p)
		} else {
			p.mu.Lock()
			p.claim.NoteWritten()
			p.unlockAndNotify(false)
		}
	}
	return failed, n.exist
}
